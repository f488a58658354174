//go:build !linux

package tcp

import "net"

// LimitUnsent does nothing, because there is no portable socket option.
func LimitUnsent(net.Conn) {}
