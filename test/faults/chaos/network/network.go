//go:build linux

// Package network is a network that tests can break. Each host is a network namespace. A switch in
// this process connects the hosts, and can cut, delay, lose and reorder frames, with one rule for
// each direction between two hosts. The package needs root and /dev/net/tun. It leaves nothing
// behind when the process ends.
package network

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Rule describes what the switch does with frames from one host to another. The zero value
// forwards them all.
type Rule struct {
	Cut    bool          // silently drop all frames
	Delay  time.Duration // of each frame
	Jitter time.Duration // maximum additional delay; frames keep their order unless Reorder is set
	Loss   float64       // share of frames to drop
	// Reorder is the share of frames that get no Delay and no Jitter, so that they
	// overtake earlier frames.
	Reorder float64
	Rate    int    // bytes per second; 0: no limit
	MTU     int    // silently drop larger IP packets; 0: no limit
	CutPort uint16 // silently drop TCP segments to this port; 0: none
}

// Network is a set of hosts and the switch that connects them.
type Network struct {
	subnet byte // hosts are 10.231.subnet.1 and so on

	mu    sync.Mutex
	hosts []*Host
	rules map[pair]Rule
	noise *rand.Rand // for loss, jitter and reordering

	traffic Traffic

	Dropped int64 // number of dropped frames; guarded by mu
}

type pair struct{ from, to int } // indexes of hosts

// mtu is large, so that the switch has fewer frames to handle and needs less processor time.
const mtu = 9000

// New returns a network without hosts. seed determines which frames are lost, and the
// delays.
func New(seed uint64) *Network {
	return &Network{
		subnet: byte(os.Getpid()), rules: make(map[pair]Rule),
		noise: rand.New(rand.NewPCG(seed, 0)),
	}
}

// Host is a network namespace with one address.
type Host struct {
	Name    string
	Address string // IPv4

	network *Network
	index   int
	ns      *os.File // the namespace
	tap     *os.File // the switch's end of the connection
	queue   *queue   // frames on their way to this host
	ports   sync.WaitGroup
	in, out wire // guarded by network.mu
}

// AddHost creates a host and connects it to the switch.
func (n *Network) AddHost(name string) (*Host, error) {
	n.mu.Lock()
	index := len(n.hosts)
	n.mu.Unlock()
	if index > 200 {
		return nil, errors.New("network: too many hosts")
	}
	h := &Host{Name: name, Address: fmt.Sprintf("10.231.%d.%d", n.subnet, index+1), network: n, index: index, queue: newQueue()}
	if err := inOwnThread(func() error { return h.build() }); err != nil {
		h.close()
		return nil, fmt.Errorf("network: %s: %w", name, err)
	}
	n.mu.Lock()
	n.hosts = append(n.hosts, h)
	n.mu.Unlock()
	h.ports.Go(h.receive)
	h.ports.Go(h.deliver)
	return h, nil
}

// inOwnThread runs f in a new thread that ends afterwards, because f changes the thread's
// namespace.
func inOwnThread(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends here
		result <- f()
	}()
	return <-result
}

// build creates a namespace for the calling thread, and starts its interfaces.
func (h *Host) build() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("a network namespace: %w", err)
	}
	ns, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	h.ns = ns
	tap, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("/dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq("eth0")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(tap, unix.TUNSETIFF, request); err != nil {
		return errors.Join(fmt.Errorf("a tap: %w", err), unix.Close(tap))
	}
	// os.NewFile comes after the ioctl, because the poller can't wait for an unattached tap.
	h.tap = os.NewFile(uintptr(tap), "tap of "+h.Name)
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(s)
	return errors.Join(
		setHardware(s, h.index),
		setUint32(s, unix.SIOCSIFMTU, mtu),
		setAddress(s, unix.SIOCSIFADDR, net.ParseIP(h.Address)),
		setAddress(s, unix.SIOCSIFNETMASK, net.IPv4(255, 255, 255, 0)),
		up(s, "eth0"), up(s, "lo"),
	)
}

func setAddress(s int, what uint, ip net.IP) error {
	r, err := unix.NewIfreq("eth0")
	if err != nil {
		return err
	}
	if err := r.SetInet4Addr(ip.To4()); err != nil {
		return err
	}
	return unix.IoctlIfreq(s, what, r)
}

func setUint32(s int, what uint, v uint32) error {
	r, err := unix.NewIfreq("eth0")
	if err != nil {
		return err
	}
	r.SetUint32(v)
	return unix.IoctlIfreq(s, what, r)
}

func up(s int, name string) error {
	r, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}
	if err := unix.IoctlIfreq(s, unix.SIOCGIFFLAGS, r); err != nil {
		return err
	}
	r.SetUint16(r.Uint16() | unix.IFF_UP)
	return unix.IoctlIfreq(s, unix.SIOCSIFFLAGS, r)
}

// Inside runs f in a thread of the host's namespace. Sockets that f opens and processes that
// f starts belong to the host.
func (h *Host) Inside(f func() error) error {
	return inOwnThread(func() error {
		if err := unix.Setns(int(h.ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		return f()
	})
}

func (h *Host) Start(c *exec.Cmd) error { return h.Inside(c.Start) }

// Dial connects from the host to an address of the network. The address must be numeric, so
// that the dialer opens the socket in the calling thread.
func (h *Host) Dial(ctx context.Context, network, address string) (c net.Conn, err error) {
	err = h.Inside(func() (err error) {
		c, err = (&net.Dialer{}).DialContext(ctx, network, address)
		return err
	})
	return c, err
}

func (n *Network) Set(from, to *Host, r Rule) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r == (Rule{}) {
		delete(n.rules, pair{from.index, to.index})
		return
	}
	n.rules[pair{from.index, to.index}] = r
}

// Both sets the rule for both directions.
func (n *Network) Both(a, b *Host, r Rule) {
	n.Set(a, b, r)
	n.Set(b, a, r)
}

// Narrow limits all traffic of a host to some bytes per second in each direction, as its own link would.
func (n *Network) Narrow(h *Host, rate int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h.in.rate, h.out.rate = rate, rate
}

// Connected reports whether the link between two hosts is uncut in both directions.
func (n *Network) Connected(a, b *Host) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.rules[pair{a.index, b.index}].Cut && !n.rules[pair{b.index, a.index}].Cut
}

// Heal removes all rules.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.rules)
	for _, h := range n.hosts {
		h.in, h.out = wire{}, wire{}
	}
}

// Close disconnects all hosts. Their processes must have ended.
func (n *Network) Close() {
	n.mu.Lock()
	hosts := n.hosts
	n.hosts = nil
	n.mu.Unlock()
	for _, h := range hosts {
		h.close()
	}
	for _, h := range hosts {
		h.ports.Wait()
	}
}

func (h *Host) close() {
	h.queue.close()
	if h.tap != nil {
		_ = h.tap.Close()
	}
	if h.ns != nil {
		_ = h.ns.Close()
	}
}
