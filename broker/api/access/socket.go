package access

import (
	"context"
	"net"

	"google.golang.org/grpc/peer"
)

// Socket returns the TCP connection of a gRPC call, for setting socket options. It returns nil for an in-process call.
func Socket(ctx context.Context) net.Conn {
	from, isRemote := peer.FromContext(ctx)
	if !isRemote {
		return nil
	}
	caller, _ := from.AuthInfo.(Caller)
	return caller.socket
}
