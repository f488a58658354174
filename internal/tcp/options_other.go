//go:build !linux

package tcp

import (
	"context"
	"net"
	"syscall"
)

// limitUnacknowledged does nothing, because there is no portable socket option.
func limitUnacknowledged(context.Context, string, string, syscall.RawConn) error { return nil }

// LimitUnsent does nothing, for the same reason.
func LimitUnsent(net.Conn) {}
