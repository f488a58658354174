//go:build !linux || portable || race

package tcp

import "net"

// Quiet returns conn. Only Linux offers raw system calls, and the race detector needs the ordinary
// calls to see that a write comes before its read.
func Quiet(conn net.Conn) net.Conn { return conn }
