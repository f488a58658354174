package advertise

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"

	"shardstream/internal/dns"
)

const lan, second, public, bridge = "10.0.0.1", "192.168.0.1", "203.0.113.1", "172.17.0.1"

// fakeMachine has four interfaces, each in a /24 network, and no default route.
type fakeMachine struct {
	private   string
	reachable string // the address to which the seeds respond
}

var interfaces = map[string]string{lan: "eth0", second: "eth1", public: "eth2", bridge: "docker0", "127.0.0.1": "lo"}

func (m fakeMachine) privateIP() netip.Addr { return parseIP(m.private) }

func (fakeMachine) interfaceOf(ip netip.Addr) string { return interfaces[ip.String()] }

func (fakeMachine) sourceFor(ip netip.Addr) netip.Addr {
	for local := range interfaces {
		if netip.PrefixFrom(parseIP(local), 24).Contains(ip) {
			return parseIP(local)
		}
	}
	return netip.Addr{}
}

func (m fakeMachine) probe(_ context.Context, from netip.Addr, _ []string) bool {
	return from.String() == m.reachable
}

func lookupHost(_ context.Context, host string) ([]string, error) {
	if ips := map[string][]string{"seeds": {"10.0.0.2"}, "dual": {"fd00::1", second}, "debian": {"127.0.1.1"}}[host]; ips != nil {
		return ips, nil
	}
	return nil, &net.DNSError{Err: "no such host", IsNotFound: true}
}

func TestChoose(t *testing.T) {
	docker, twoNetworks, isolated := fakeMachine{bridge, bridge}, fakeMachine{second, second}, fakeMachine{second, lan}
	seeds := []string{"seeds:7072"}
	for _, c := range []struct {
		name    string
		machine fakeMachine
		cfg     Config
		want    string
	}{
		{"flag", docker, Config{Host: "10.9.9.9", GRPCBind: lan + ":1", Seeds: seeds}, "10.9.9.9"},
		{"listener", docker, Config{GRPCBind: second + ":1", Seeds: seeds}, second},
		{"new broker beside Docker", docker, Config{GRPCBind: "[::]:1", Seeds: seeds}, lan},
		{"listed as a seed", docker, Config{Seeds: []string{"10.0.0.2:1", second + ":1"}}, second},
		{"seeds are containers", docker, Config{Seeds: []string{"172.17.0.2:1"}}, bridge},
		{"Docker installed later", docker, Config{Registered: second + ":1", Seeds: seeds}, second},
		{"Docker installed later, no seeds", docker, Config{Registered: lan + ":1"}, lan},
		{"disk moved to another machine", docker, Config{Registered: "10.0.0.9:1", Seeds: seeds}, lan},
		{"seeds reach the private address", twoNetworks, Config{Seeds: seeds}, second},
		{"seeds cannot reach the private address", isolated, Config{Seeds: seeds}, lan},
		{"seeds are still booting", fakeMachine{private: second}, Config{Seeds: seeds}, second},
		{"gossip listens only on the private address", isolated, Config{GossipBind: second + ":1", Seeds: seeds}, second},
		{"upgrade while seeds are down", isolated, Config{Registered: second + ":1", Seeds: seeds}, second},
		{"all seeds on this machine", isolated, Config{Seeds: []string{lan + ":1"}}, second},
		{"no usable seed", isolated, Config{Seeds: []string{"127.0.0.1:1", "unknown:1", "10.9.9.9:1", "malformed"}}, second},
		{"listened on loopback before", isolated, Config{Registered: "127.0.0.1:1"}, second},
		{"flag removed", fakeMachine{private: lan}, Config{Registered: public + ":1", Seeds: seeds}, lan},
		{"only public addresses", fakeMachine{}, Config{Seeds: []string{"203.0.113.2:1"}}, public},
		{"name", docker, Config{Host: "dual", Seeds: seeds}, second},
		{"unknown name", docker, Config{Host: "unknown", GossipBind: ":1", Seeds: seeds}, lan},
		{"unknown name, gossip on one address", docker, Config{Host: "unknown", GossipBind: second + ":1", Seeds: seeds}, ""},
		{"name on loopback", docker, Config{Host: "debian", Seeds: seeds}, lan},
		{"name and seeds on loopback", docker, Config{Host: "debian", Seeds: []string{"debian:1"}}, "127.0.1.1"},
	} {
		c.cfg.Logger = slog.New(slog.DiscardHandler)
		want := Address{c.want, parseIP(c.want)}
		if c.cfg.Host != "" {
			want.Host = c.cfg.Host
		}
		got, err := chooser{c.cfg, c.machine, dns.NewResolver(lookupHost)}.choose(t.Context())
		if got != want || err != nil {
			t.Errorf("%s: got %v, %v, want %v", c.name, got, err, want)
		}
	}
}

func TestDoubtfulChoiceNamesTheFlag(t *testing.T) {
	var log strings.Builder
	c := chooser{Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, fakeMachine{}, dns.NewResolver(lookupHost)}
	if _, err := c.choose(t.Context()); err == nil || !strings.Contains(err.Error(), "set --advertise") {
		t.Errorf("without an address: %v", err)
	}
	c.machine = fakeMachine{private: bridge}
	if _, err := c.choose(t.Context()); err != nil || !strings.Contains(log.String(), "set --advertise") {
		t.Errorf("with only a bridge: %v, log: %s", err, &log)
	}
}
