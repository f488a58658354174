package rpc

import (
	"context"

	"google.golang.org/grpc"
)

// NodeHeader carries the id of the node that a call is meant for. Any other broker refuses the call with Kind Unavailable
// and closes the connection, so that the caller resolves the address again. Releases up to 1.3.0 neither send nor check it.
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

// NewClient returns a connection to the target, which dials when it is first used.
func NewClient(to Target, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	if to.Node != AnyNode {
		options = append([]grpc.DialOption{grpc.WithPerRPCCredentials(fixedHeaders{NodeHeader: to.Node})}, options...)
	}
	// With passthrough, each dial resolves the name again.
	return grpc.NewClient("passthrough:///"+to.Address, options...)
}

// fixedHeaders adds the same headers to each call of a connection.
type fixedHeaders map[string]string

func (h fixedHeaders) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return h, nil
}

func (fixedHeaders) RequireTransportSecurity() bool { return false }
