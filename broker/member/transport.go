package member

import (
	"context"
	"fmt"
	"log"
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/go-sockaddr"
	"github.com/hashicorp/memberlist"

	"shardstream/stream"
)

// transport is memberlist's NetTransport, except that its dials and connections end with
// ctx. So Close does not wait for an address that does not answer.
type transport struct {
	*memberlist.NetTransport
	ctx  context.Context
	bind net.IP // nil: all addresses
}

var _ memberlist.NodeAwareTransport = transport{}

func listen(ctx context.Context, bind string, logger *log.Logger) (transport, error) {
	host, portText, err := net.SplitHostPort(bind)
	if err != nil {
		return transport{}, listenError(bind, fmt.Errorf("want HOST:PORT"))
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return transport{}, listenError(bind, fmt.Errorf("port %q is not a number below 65536", portText))
	}
	t := transport{ctx: ctx}
	if host != "" {
		// memberlist would listen on all addresses if it got a name.
		a, err := net.ResolveIPAddr("ip", host)
		if err != nil {
			return transport{}, listenError(bind, err)
		}
		t.bind = a.IP
		host = a.IP.String()
	}
	// Retry if port is 0, because the free TCP port that the kernel chose may be in use
	// for UDP.
	for range 10 {
		t.NetTransport, err = memberlist.NewNetTransport(&memberlist.NetTransportConfig{
			BindAddrs: []string{host}, BindPort: int(port), Logger: logger,
		})
		if err == nil || port != 0 {
			break
		}
	}
	if err != nil {
		return transport{}, listenError(bind, err)
	}
	return t, nil
}

// ip returns the address to advertise: the bound address, or the machine's private address if the
// transport listens on all addresses.
func (t transport) ip() (net.IP, error) {
	if t.bind != nil && !t.bind.IsUnspecified() {
		return t.bind, nil
	}
	return PrivateIP()
}

// PrivateIP returns the machine's private address. A node that listens on all addresses advertises
// this address by default.
func PrivateIP() (net.IP, error) {
	text, err := sockaddr.GetPrivateIP()
	if err == nil && text == "" {
		err = fmt.Errorf("this machine has no private address")
	}
	if err != nil {
		return nil, stream.Errorf(stream.Invalid, "member.Open", "%w: set --advertise to an address at which other nodes reach this one", err)
	}
	return net.ParseIP(text), nil
}

func (t transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout}
	c, err := d.DialContext(t.ctx, "tcp", address)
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
