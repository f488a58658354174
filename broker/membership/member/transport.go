package member

import (
	"context"
	"log"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"shardstream/internal/mtls"
	"shardstream/internal/tcp"
)

// transport is memberlist's NetTransport with TLS on its connections. Its dials and connections end
// with ctx, so Close does not wait for an address that does not answer.
type transport struct {
	*memberlist.NetTransport
	ctx    context.Context
	bind   net.IP // nil: all addresses
	tls    *mtls.Identity
	keys   *Keys
	shaper *tcp.Shaper

	streams chan net.Conn
	packets chan *memberlist.Packet
	stop    func() // ends the goroutines that fill streams and packets, and waits for them
}

var _ memberlist.NodeAwareTransport = transport{}

func listen(ctx context.Context, bind string, tls *mtls.Identity, keys *Keys, shaper *tcp.Shaper, logger *log.Logger) (transport, error) {
	address, err := net.ResolveTCPAddr("tcp", bind) // memberlist would listen on all addresses if it got a name
	if err != nil {
		return transport{}, err
	}
	t := transport{ctx: ctx, bind: address.IP, tls: tls, keys: keys, shaper: shaper, streams: make(chan net.Conn), packets: make(chan *memberlist.Packet)}
	host, _, _ := net.SplitHostPort(address.String())
	// Retry if port is 0, because the free TCP port that the kernel chose may be in use
	// for UDP.
	for range 10 {
		t.NetTransport, err = memberlist.NewNetTransport(&memberlist.NetTransportConfig{
			BindAddrs: []string{host}, BindPort: address.Port, Logger: logger,
		})
		if err == nil || address.Port != 0 {
			break
		}
	}
	if err != nil {
		return transport{}, err
	}
	var forwarding sync.WaitGroup
	stopped := make(chan struct{})
	t.stop = sync.OnceFunc(func() { close(stopped); forwarding.Wait() })
	forwarding.Go(func() { forward(t.NetTransport.StreamCh(), t.streams, stopped, t.checkStream) })
	forwarding.Go(func() { forward(t.NetTransport.PacketCh(), t.packets, stopped, t.checkPacket) })
	return t, nil
}

// forward passes on the values that check accepts, until stopped is closed.
func forward[T any](from <-chan T, to chan<- T, stopped <-chan struct{}, check func(T) (T, bool)) {
	for {
		select {
		case v := <-from:
			if v, ok := check(v); ok {
				select {
				case to <- v:
				case <-stopped:
				}
			}
		case <-stopped:
			return
		}
	}
}

func (t transport) checkStream(c net.Conn) (net.Conn, bool) {
	return t.tls.Server(t.shaper.Conn(c), mtls.Broker), true
}

// checkPacket drops packets of encryption version 0, which no node sends. memberlist 0.7.0 does not
// authenticate the version byte, and panics if someone resends a recorded packet with version 0.
func (t transport) checkPacket(p *memberlist.Packet) (*memberlist.Packet, bool) {
	if t.shaper.IsCut() {
		return nil, false
	}
	return p, t.keys == nil || t.keys.mode != mtls.Require || p.Buf[0] != 0 // NetTransport drops empty packets
}

// WriteToAddress sends a packet. memberlist sends all packets through this method.
func (t transport) WriteToAddress(packet []byte, to memberlist.Address) (time.Time, error) {
	if t.shaper.IsCut() {
		return time.Now(), nil
	}
	return t.NetTransport.WriteToAddress(packet, to)
}

func (t transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

func (t transport) StreamCh() <-chan net.Conn { return t.streams }

func (t transport) Shutdown() error {
	defer t.stop() // NetTransport waits until forward has taken its last connection
	return t.NetTransport.Shutdown()
}

func (t transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	c, err := t.tls.Dialer(t.shaper.Dial)(ctx, address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(t.ctx, func() { c.Close() })
	return &dialled{Conn: c, stop: stop}, nil
}

func (t transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// dialled is a connection that closes when transport.ctx ends.
type dialled struct {
	net.Conn
	stop func() bool // detaches the connection from the context
}

func (c *dialled) Close() error {
	c.stop()
	return c.Conn.Close()
}
