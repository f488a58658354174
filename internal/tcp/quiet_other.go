//go:build !linux || portable || race

package tcp

import "net"

// WithRawSyscalls returns conn. Only Linux offers raw system calls, and the race detector needs the ordinary
// calls to see that a write comes before its read.
func WithRawSyscalls(conn net.Conn) net.Conn { return conn }
