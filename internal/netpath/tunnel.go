package netpath

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
)

// tunnelFrame is the most bytes in one message of a tunnel.
const tunnelFrame = 64 << 10

// A TunnelEnd is either side of a call of Relay.Tunnel.
type TunnelEnd interface {
	Send(*pb.Payload) error
	Recv() (*pb.Payload, error)
}

// CopyIn sends a connection's bytes into a tunnel, until either fails.
func CopyIn(tunnel TunnelEnd, from io.Reader) error {
	buffer := make([]byte, tunnelFrame)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return err
		}
		if err := tunnel.Send(&pb.Payload{Data: buffer[:n]}); err != nil { // the codec copies the bytes
			return err
		}
	}
}

// CopyOut writes a tunnel's bytes to a connection until either fails, and closes the connection.
func CopyOut(to io.WriteCloser, tunnel TunnelEnd) {
	defer to.Close()
	for {
		message, err := tunnel.Recv()
		if err != nil {
			return
		}
		if _, err := to.Write(message.Data); err != nil {
			return
		}
	}
}

// DialThrough connects to a broker's address through another broker. The result owns relay, which is closed after an error too.
//
// The tunnel's first message has the address, and the relay's first response confirms the connection. ctx limits only this setup.
func DialThrough(ctx context.Context, relay *grpc.ClientConn, address string) (net.Conn, error) {
	stop := context.AfterFunc(ctx, func() { _ = relay.Close() })
	defer stop()
	tunnel, err := pb.NewRelayClient(relay).Tunnel(context.Background())
	if err == nil {
		_ = tunnel.Send(&pb.Payload{Data: []byte(address)}) // Recv returns the reason
		_, err = tunnel.Recv()
	}
	if err != nil {
		_ = relay.Close()
		// gRPC would pass a wrapped status on to all calls, as if their own broker had sent it.
		return nil, fmt.Errorf("the relay opens no tunnel: %v", err)
	}
	near, far := net.Pipe()
	c := &tunnelConn{Conn: near, relay: relay}
	c.copying.Go(func() { CopyOut(far, tunnel) })
	c.copying.Go(func() { _ = CopyIn(tunnel, far) }) // CopyOut ends for the same reason
	return c, nil
}

type tunnelConn struct {
	net.Conn
	relay   *grpc.ClientConn
	copying sync.WaitGroup
}

func (c *tunnelConn) Close() error {
	defer c.copying.Wait()
	_ = c.relay.Close() // fails only if it is closed already
	return c.Conn.Close()
}
