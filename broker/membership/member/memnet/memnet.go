// Package memnet is an in-memory network for gossip, for tests. Groups of members can
// use it in a testing/synctest bubble, and tests can cut its links.
//
// It has no delays. If a packet cannot be delivered at once, it is lost, so a sender
// never waits for a dead peer.
package memnet

import (
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

// Network connects transports. The zero value is an empty network, ready to use.
type Network struct {
	mu  sync.Mutex
	at  map[string]*Transport // by address
	cut map[[2]string]bool    // by sender and receiver
}

// Transport returns a new transport that occupies address (IP:PORT) until Shutdown.
func (n *Network) Transport(address string) *Transport {
	host, _, err := net.SplitHostPort(address)
	if err != nil || net.ParseIP(host) == nil {
		panic("memnet: not IP:PORT: " + address)
	}
	t := &Transport{net: n, address: address, packets: make(chan *memberlist.Packet, 256), streams: make(chan net.Conn, 64)}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.at == nil {
		n.at = make(map[string]*Transport)
	}
	if n.at[address] != nil {
		panic("memnet: in use: " + address)
	}
	n.at[address] = t
	return t
}

// Cut breaks or restores the link from one address to another. The opposite direction
// does not change.
func (n *Network) Cut(from, to string, broken bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cut == nil {
		n.cut = make(map[[2]string]bool)
	}
	n.cut[[2]string{from, to}] = broken
}

// route returns the transport at an address, nil if there is none. reached reports whether the link
// to that address works, in both directions if both is set.
func (n *Network) route(from, to string, both bool) (t *Transport, reached bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.at[to], !n.cut[[2]string{from, to}] && !(both && n.cut[[2]string{to, from}])
}

// Transport is one node's connection to a Network.
type Transport struct {
	net     *Network
	address string
	packets chan *memberlist.Packet
	streams chan net.Conn
}

var _ memberlist.NodeAwareTransport = (*Transport)(nil)

type addr string

func (addr) Network() string { return "memnet" }

func (a addr) String() string { return string(a) }

func (t *Transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	a, err := net.ResolveTCPAddr("tcp", t.address)
	if err != nil {
		return nil, 0, err
	}
	return a.IP, a.Port, nil
}

// WriteTo sends a packet. The packet is lost if the link is cut, or if the receiver is
// missing or has a full queue.
func (t *Transport) WriteTo(b []byte, to string) (time.Time, error) {
	now := time.Now()
	if dest, reached := t.net.route(t.address, to, false); dest != nil && reached {
		select {
		case dest.packets <- &memberlist.Packet{Buf: append([]byte(nil), b...), From: addr(t.address), Timestamp: now}:
		default:
		}
	}
	return now, nil
}

func (t *Transport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, to.Addr)
}

func (t *Transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// DialTimeout connects to an address. If nobody listens there, it fails at once. If the
// link is cut, it fails after the timeout.
func (t *Transport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	dest, reached := t.net.route(t.address, to, true)
	switch {
	case !reached:
		time.Sleep(timeout)
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ETIMEDOUT)
	case dest == nil:
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
	}
	ours, theirs := net.Pipe()
	select {
	case dest.streams <- theirs:
		return ours, nil
	default:
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
	}
}

func (t *Transport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(to.Addr, timeout)
}

func (t *Transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown releases the address.
func (t *Transport) Shutdown() error {
	t.net.mu.Lock()
	defer t.net.mu.Unlock()
	if t.net.at[t.address] == t {
		delete(t.net.at, t.address)
	}
	return nil
}
