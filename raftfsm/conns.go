package raftfsm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

var errMuted = errors.New("muted: this node's own raft store does not respond")

// layer provides raft's connections. Each connection begins with the id of the intended server,
// because raft's messages lack that id and addresses get reused. Otherwise raft could count one
// server's acknowledgement for another server.
//
// The dialer sends: magic "SHR1" | length u16 big-endian | server id. Raft's own
// messages follow in both directions.
type layer struct {
	id        raft.ServerID
	listener  net.Listener
	advertise string
	dial      func(ctx context.Context, addr string) (net.Conn, error)

	mu     sync.Mutex
	muted  bool
	closed bool
	conns  map[*peerConn]struct{}
}

var _ raft.StreamLayer = (*layer)(nil)

func newLayer(cfg Config) *layer {
	l := &layer{
		id: cfg.serverID(), listener: cfg.Listener, advertise: cfg.Advertise, dial: cfg.Dial,
		conns: make(map[*peerConn]struct{}),
	}
	if l.advertise == "" {
		l.advertise = l.listener.Addr().String()
	}
	if l.dial == nil {
		l.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	}
	return l
}

// peerAddress returns the raft address "id@addr". Raft rejects duplicate
// addresses, and the id lets a node with a new disk join while its previous
// server is still a member.
func peerAddress(id raft.ServerID, addr string) raft.ServerAddress {
	return raft.ServerAddress(string(id) + "@" + addr)
}

// splitPeer splits a result of peerAddress. It returns empty strings for the
// address of a node that had no network.
func splitPeer(a raft.ServerAddress) (id raft.ServerID, addr string) {
	if id, hostPort, found := strings.CutLast(string(a), "@"); found {
		return raft.ServerID(id), hostPort
	}
	return "", ""
}

func (l *layer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, addr := splitPeer(address)
	if addr == "" {
		return nil, fmt.Errorf("no address of raft server %q is known", address)
	}
	if l.isMuted() {
		return nil, errMuted
	}
	ctx, cancel := context.WithTimeout(context.Background(), min(timeout, dialTimeout))
	defer cancel()
	raw, err := l.dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	hello := binary.BigEndian.AppendUint16([]byte(helloMagic), uint16(len(id)))
	hello = append(hello, id...)
	_ = raw.SetDeadline(time.Now().Add(helloTimeout))
	if _, err := raw.Write(hello); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	_ = raw.SetDeadline(time.Time{})
	c := &peerConn{Conn: raw, layer: l}
	return c, l.track(c)
}

// Accept leaves the check of the server id to the first Read, so that a slow peer cannot block other
// connections.
func (l *layer) Accept() (net.Conn, error) {
	for {
		raw, err := l.listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &peerConn{Conn: raw, layer: l}
		if l.track(c) == nil {
			return &inbound{peerConn: c}, nil
		}
	}
}

// Close closes the listener and all connections, which stops raft's handlers.
func (l *layer) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	err := l.listener.Close()
	l.drop()
	return err
}

// Addr returns this node's advertised raft address.
func (l *layer) Addr() net.Addr { return netAddr(peerAddress(l.id, l.advertise)) }

type netAddr string

func (a netAddr) Network() string { return "tcp" }

func (a netAddr) String() string { return string(a) }

// mute sets whether the layer refuses connections. Muting also closes all open connections.
func (l *layer) mute(on bool) {
	l.mu.Lock()
	l.muted = on
	l.mu.Unlock()
	if on {
		l.drop()
	}
}

func (l *layer) isMuted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.muted
}

func (l *layer) track(c *peerConn) error {
	l.mu.Lock()
	refused := l.muted || l.closed
	if !refused {
		l.conns[c] = struct{}{}
	}
	l.mu.Unlock()
	if refused {
		return errors.Join(errMuted, c.Conn.Close())
	}
	return nil
}

func (l *layer) drop() {
	l.mu.Lock()
	all := l.conns
	l.conns = make(map[*peerConn]struct{})
	l.mu.Unlock()
	for c := range all {
		_ = c.Conn.Close()
	}
}

type peerConn struct {
	net.Conn
	layer *layer
}

func (c *peerConn) Close() error {
	c.layer.mu.Lock()
	delete(c.layer.conns, c)
	c.layer.mu.Unlock()
	return c.Conn.Close()
}

// inbound is a connection that a peer has opened. One goroutine at a time uses it.
type inbound struct {
	*peerConn
	greeted bool // Read has checked the server id
	partial bool // a request has begun to arrive and has no reply yet
}

// Read checks the server id on its first call, and enforces gapTimeout within a
// message.
func (c *inbound) Read(p []byte) (n int, err error) {
	var limit time.Time // no deadline between messages
	switch {
	case !c.greeted:
		err = c.hello()
		c.greeted = true
	case c.partial:
		limit = time.Now().Add(gapTimeout)
	}
	if err == nil {
		err = c.SetReadDeadline(limit)
	}
	if err == nil {
		n, err = c.Conn.Read(p)
	}
	c.partial = true
	if err != nil {
		_ = c.Close() // raft tries to read the rest of a snapshot even after an error
	}
	return n, err
}

// Write sends reply bytes and marks the request as complete.
func (c *inbound) Write(p []byte) (int, error) {
	c.partial = false
	return c.Conn.Write(p)
}

func (c *inbound) hello() error {
	_ = c.SetReadDeadline(time.Now().Add(helloTimeout))
	var head [len(helloMagic) + 2]byte
	if _, err := io.ReadFull(c.Conn, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint16(head[len(helloMagic):])
	if string(head[:len(helloMagic)]) != helloMagic || size > maxHello {
		return fmt.Errorf("%v connected to the raft port with another protocol", c.RemoteAddr())
	}
	meant := make([]byte, size)
	if _, err := io.ReadFull(c.Conn, meant); err != nil {
		return err
	}
	if raft.ServerID(meant) != c.layer.id {
		return fmt.Errorf("%v dialed raft server %s, but reached %s: the caller has an outdated address",
			c.RemoteAddr(), meant, c.layer.id)
	}
	return nil
}

// addressBook gives raft the current addresses of servers, which may differ from the addresses in
// raft's log.
type addressBook struct {
	layer  *layer
	lookup func(id string) (string, bool)
}

func (b addressBook) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	if id == b.layer.id {
		return peerAddress(id, b.layer.advertise), nil
	}
	if addr, ok := b.lookup(string(id)); ok {
		return peerAddress(id, addr), nil
	}
	return "", fmt.Errorf("the current address of %s is unknown", id)
}
