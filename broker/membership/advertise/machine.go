package advertise

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-sockaddr"

	"shardstream/internal/parallel"
)

// probeTimeout leaves time for one retransmission.
const probeTimeout = 1500 * time.Millisecond

// machine is a machine's view of the network. Its methods return the zero value for whatever they cannot find.
type machine interface {
	// privateIP returns the private address of the default route's interface, or else that of the largest network.
	privateIP() netip.Addr
	// interfaceOf returns the name of the interface that is up and has this address.
	interfaceOf(ip netip.Addr) string
	// sourceFor returns the local address that routes to an IP address.
	sourceFor(ip netip.Addr) netip.Addr
	// probe reports whether any seed accepts or refuses a connection from a local address.
	probe(ctx context.Context, from netip.Addr, seeds []string) bool
}

// isLocalBridge reports whether an interface is named like the bridge of a container runtime or a hypervisor.
func isLocalBridge(name string) bool {
	const composeBridge = "br-0123456789ab" // a shorter name, such as br-lan, usually includes a physical port
	if strings.HasPrefix(name, "br-") {
		return len(name) == len(composeBridge)
	}
	prefixes := []string{"docker", "podman", "nerdctl", "cni", "virbr", "lxcbr", "lxdbr", "incusbr"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

type thisMachine struct{}

func (thisMachine) privateIP() netip.Addr {
	text, _ := sockaddr.GetPrivateIP()
	return parseIP(text)
}

func (thisMachine) interfaceOf(ip netip.Addr) string {
	devices, _ := net.Interfaces()
	for _, device := range devices {
		addresses, _ := device.Addrs()
		for _, address := range addresses {
			if network, ok := address.(*net.IPNet); ok && device.Flags&net.FlagUp != 0 && network.IP.Equal(ip.AsSlice()) {
				return device.Name
			}
		}
	}
	return ""
}

func (thisMachine) sourceFor(ip netip.Addr) netip.Addr {
	conn, err := net.DialUDP("udp", nil, &net.UDPAddr{IP: ip.AsSlice(), Port: 1}) // selects a route, and sends nothing
	if err != nil {
		return netip.Addr{}
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}

func (thisMachine) probe(ctx context.Context, from netip.Addr, seeds []string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: from.AsSlice()}}
	var responded atomic.Bool
	parallel.Each(seeds, len(seeds), func(_ int, seed string) {
		conn, err := dialer.DialContext(ctx, "tcp", seed)
		if err == nil {
			_ = conn.Close()
		}
		if err == nil || errors.Is(err, syscall.ECONNREFUSED) {
			responded.Store(true)
			cancel()
		}
	})
	return responded.Load()
}
