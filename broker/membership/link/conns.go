package link

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"

	"shardstream/internal/rpc"
	"shardstream/stream"
)

const dialTimeout = time.Second

// Dialer opens a connection to another broker. Tests replace it.
type Dialer func(ctx context.Context, address string) (net.Conn, error)

// Conns holds this node's connections to other brokers. For commands and metadata queries, it keeps
// one connection to each broker. Beats and records use separate connections.
type Conns struct {
	dial Dialer

	mu     sync.Mutex
	byNode map[string]*nodeConn
	closed bool
}

type nodeConn struct {
	address string
	conn    *grpc.ClientConn
}

func NewConns(dial Dialer) *Conns {
	return &Conns{dial: dial, byNode: make(map[string]*nodeConn)}
}

// To returns the connection to a node when it is ready for calls. An error has Kind Unavailable,
// which tells the caller that nothing was sent. To waits at most dialTimeout, so that the caller
// has time to try another node.
func (c *Conns) To(ctx context.Context, node, address string) (*grpc.ClientConn, error) {
	const op = "broker.connect"
	if address == "" {
		return nil, stream.Errorf(stream.Unavailable, op, "the address of node %s is not known yet", node)
	}
	conn, err := c.conn(node, address)
	if err != nil {
		return nil, stream.Errorf(stream.Unavailable, op, "node %s at %s: %w", node, address, err)
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	for {
		state := conn.GetState()
		switch state {
		case connectivity.Ready:
			return conn, nil
		case connectivity.Idle:
			conn.Connect()
		case connectivity.TransientFailure, connectivity.Shutdown:
			return nil, stream.Errorf(stream.Unavailable, op, "node %s at %s can't be reached", node, address)
		}
		if !conn.WaitForStateChange(ctx, state) {
			return nil, stream.Errorf(stream.Unavailable, op, "node %s at %s: %w", node, address, context.Cause(ctx))
		}
	}
}

// conn returns the connection to a node. If the node has a new address, conn connects
// again.
func (c *Conns) conn(node, address string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, net.ErrClosed
	}
	if n := c.byNode[node]; n != nil {
		if n.address == address {
			return n.conn, nil
		}
		_ = n.conn.Close()
		delete(c.byNode, node)
	}
	conn, err := c.Open(node, address)
	if err != nil {
		return nil, err
	}
	c.byNode[node] = &nodeConn{address, conn}
	return conn, nil
}

func (c *Conns) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, n := range c.byNode {
		_ = n.conn.Close()
	}
	clear(c.byNode)
}

// Open returns a new connection to a node, which dials when it is first used. The caller closes it.
//
// Open sets both window sizes, because gRPC would leave an unset window at 64 KiB. The connection
// redials quickly, because a broker that restarts is back within a second.
func (c *Conns) Open(node, address string) (*grpc.ClientConn, error) {
	return rpc.NewClient(rpc.Target{Node: node, Address: address}, rpc.DialOptions(
		grpc.WithContextDialer(c.dial),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 25 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 250 * time.Millisecond},
			MinConnectTimeout: time.Second,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(rpc.MaxMessage), grpc.MaxCallSendMsgSize(rpc.MaxMessage)),
		grpc.WithInitialWindowSize(4<<20), grpc.WithInitialConnWindowSize(16<<20),
	)...)
}

// DialOnce connects once. The connection never redials, so the caller learns the result of this
// attempt. The caller must call end.
func (c *Conns) DialOnce(ctx context.Context, node, address string) (conn *grpc.ClientConn, end func(), err error) {
	raw, err := c.dial(ctx, address)
	if err != nil {
		return nil, nil, err
	}
	var taken atomic.Bool
	conn, err = NewConns(func(context.Context, string) (net.Conn, error) {
		if taken.Swap(true) {
			return nil, net.ErrClosed
		}
		return raw, nil
	}).Open(node, address)
	if err != nil {
		_ = raw.Close()
		return nil, nil, err
	}
	return conn, func() {
		_ = conn.Close()
		_ = raw.Close() // in case gRPC never used raw
	}, nil
}
