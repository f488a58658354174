// Package advertise chooses the address at which other nodes reach a broker.
package advertise

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"

	"shardstream/internal/dns"
	"shardstream/stream"
)

// Config has the settings and the stored state on which the choice depends.
type Config struct {
	Host       string   // the value of --advertise; may be empty
	GRPCBind   string   // HOST:PORT
	GossipBind string   // HOST:PORT
	Seeds      []string // HOST:PORT
	Registered string   // the gRPC address that this data directory last registered; may be empty
	Logger     *slog.Logger
}

// Address is what a broker advertises.
type Address struct {
	Host string     // for gRPC and Raft
	IP   netip.Addr // for gossip, which cannot use names. If it is zero, gossip uses the address that it listens on
}

// Choose returns the address to advertise. It may wait for DNS.
func Choose(ctx context.Context, cfg Config) (Address, error) {
	return chooser{cfg, thisMachine{}, dns.System}.choose(ctx)
}

type chooser struct {
	Config
	machine  machine
	resolver *dns.Resolver
}

func (c chooser) choose(ctx context.Context) (Address, error) {
	if _, _, err := net.SplitHostPort(c.Host); err == nil {
		return Address{}, stream.Errorf(stream.Invalid, "broker.Open", "--advertise %s: want a host without a port; the ports are those that the node listens on", c.Host)
	}
	switch bound := parseIP(dns.Host(c.GRPCBind)); {
	case dns.IsName(c.Host):
		ip, err := c.gossipIP(ctx)
		return Address{c.Host, ip}, err
	case c.Host != "":
		return Address{c.Host, parseIP(c.Host)}, nil
	case bound.IsValid() && !bound.IsUnspecified():
		return Address{bound.String(), bound}, nil
	}
	ip, err := c.defaultIP(ctx)
	return Address{ip.String(), ip}, err
}

// gossipIP returns Address.IP for a broker that advertises a name.
func (c chooser) gossipIP(ctx context.Context) (netip.Addr, error) {
	c.resolver.Prefetch(c.Seeds...) // with slow DNS, the start then waits only once
	ips, err := c.resolver.Lookup(ctx, c.Host)
	if err == nil {
		firstV4 := slices.IndexFunc(ips, func(ip string) bool { return parseIP(ip).Is4() })
		ip := parseIP(ips[max(firstV4, 0)])
		// Debian's /etc/hosts maps the machine's own name to 127.0.1.1.
		if !ip.IsLoopback() || len(c.routeSeeds(ctx).remote) == 0 {
			return ip, nil
		}
	} else { // a pod's name may appear in DNS only when the pod runs
		c.Logger.Warn("DNS does not know this node's own name yet; gossip uses its address instead", "advertise", c.Host, "error", err)
	}
	if host := dns.Host(c.GossipBind); host != "" && !parseIP(host).IsUnspecified() {
		return netip.Addr{}, nil
	}
	return c.defaultIP(ctx)
}

// defaultIP returns one of the machine's addresses, and logs the choice.
func (c chooser) defaultIP(ctx context.Context) (netip.Addr, error) {
	ip, reason := c.pick(ctx)
	switch device := c.machine.interfaceOf(ip); {
	case !ip.IsValid():
		return ip, stream.Errorf(stream.Invalid, "broker.Open",
			"this machine has no private address, and no route to a node in --join: set --advertise to an address at which other nodes reach this one")
	case isLocalBridge(device):
		c.Logger.Warn("advertising the address of a local bridge; if other machines must reach this broker, set --advertise", "address", ip, "interface", device, "reason", reason)
	default:
		c.Logger.Info("advertising this address; --advertise sets another", "address", ip, "interface", device, "reason", reason)
	}
	return ip, nil
}

// pick returns the address that routes to the seeds, unless the registered or the first private address may
// work. A broker keeps such an address, because gateways or firewalls may depend on it.
func (c chooser) pick(ctx context.Context) (_ netip.Addr, reason string) {
	const unchanged, routed = "the broker had it before", "it routes to the nodes in --join"
	private, registered := c.machine.privateIP(), parseIP(dns.Host(c.Registered))
	if private.IsValid() && private == registered {
		return private, unchanged // the usual restart does not wait for DNS
	}
	if private.IsValid() && private == parseIP(dns.Host(c.GossipBind)) {
		return private, "gossip listens only there"
	}
	routes := c.routeSeeds(ctx)
	switch {
	case slices.Contains(routes.sources, private):
		return private, routed
	case registered.IsGlobalUnicast() && c.machine.interfaceOf(registered) != "":
		return registered, unchanged
	case len(routes.sources) == 0 || !c.isUnreachable(ctx, private, routes):
		return private, "it is the machine's first private address"
	}
	return routes.sources[0], routed
}

// isUnreachable reports whether the seeds can't send packets to a local address. Seeds that respond to no address prove
// nothing, because they may still be booting.
func (c chooser) isUnreachable(ctx context.Context, ip netip.Addr, routes seedRoutes) bool {
	if !ip.IsValid() || isLocalBridge(c.machine.interfaceOf(ip)) { // a bridge's NAT would let the probe succeed
		return true
	}
	return len(routes.remote) > 0 && c.machine.probe(ctx, routes.sources[0], routes.remote) && !c.machine.probe(ctx, ip, routes.remote)
}

// seedRoutes describes how this machine reaches the seeds, except those on loopback.
type seedRoutes struct {
	sources []netip.Addr // local addresses; those that are seeds themselves come first
	remote  []string     // seeds on other machines, IP:PORT
}

func (c chooser) routeSeeds(ctx context.Context) (routes seedRoutes) {
	c.resolver.Prefetch(c.Seeds...)
	var listed []netip.Addr
	for _, seed := range c.Seeds {
		host, port, _ := net.SplitHostPort(seed)
		ips, _ := c.resolver.Lookup(ctx, host) // gossip reports seeds that are malformed or do not resolve
		for _, text := range ips {
			ip := parseIP(text)
			if !ip.IsGlobalUnicast() {
				continue
			}
			if c.machine.interfaceOf(ip) != "" {
				listed = append(listed, ip)
			} else if source := c.machine.sourceFor(ip); source.IsGlobalUnicast() {
				routes.sources = append(routes.sources, source)
				routes.remote = append(routes.remote, net.JoinHostPort(text, port))
			}
		}
	}
	routes.sources = append(listed, routes.sources...)
	return routes
}

// parseIP returns the zero address if the text is not an IP address.
func parseIP(text string) netip.Addr {
	ip, _ := netip.ParseAddr(text)
	return ip.Unmap()
}
