package rpc

import (
	"context"
	"net"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"shardstream/internal/operatortoken"
)

// NodeHeader carries the id of the node that a call is meant for. Any other broker refuses the call with Kind Unavailable
// and closes the connection, so that the caller resolves the address again.
// The header is binary, because a node id need not be ASCII.
const NodeHeader = "shardstream-node-bin"

// AnyNode replaces the node id if any broker may respond, as at a seed address.
const AnyNode = ""

// A Target is the broker that a connection is meant for. An address alone does not identify a broker, because brokers
// can take over each other's IP addresses, and a DNS result can be outdated.
type Target struct {
	Node    string
	Address string // HOST:PORT
}

// NewClient returns a connection to the target, which dials when it is first used. TLS is the task of the options' dialer.
func NewClient(to Target, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	c := &connection{TransportCredentials: insecure.NewCredentials(), node: to.Node}
	options = append(slices.Clip(options), grpc.WithTransportCredentials(c), grpc.WithPerRPCCredentials(c))
	// With passthrough, each dial resolves the name again.
	return grpc.NewClient("passthrough:///"+to.Address, options...)
}

// connection adds the target's node id and operator token to each call.
type connection struct {
	credentials.TransportCredentials
	node    string
	headers atomic.Pointer[map[string]string] // nil before the first handshake
}

// ClientHandshake looks for the token at each dial, because a restarted server has a new one.
func (c *connection) ClientHandshake(ctx context.Context, authority string, socket net.Conn) (net.Conn, credentials.AuthInfo, error) {
	headers := make(map[string]string)
	if c.node != AnyNode {
		headers[NodeHeader] = c.node
	}
	if token := operatortoken.Find(socket.RemoteAddr()); token != "" {
		headers[operatortoken.Header] = token
	}
	c.headers.Store(&headers)
	return c.TransportCredentials.ClientHandshake(ctx, authority, socket)
}

func (c *connection) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return *c.headers.Load(), nil
}

func (*connection) RequireTransportSecurity() bool { return false }
