package cluster

import (
	"net/http"
	"os"
	"testing"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/proctest"
)

// Links is a private network with a host for each node, and one for the clients and commands.
type Links struct {
	*network.Network
	Clients *network.Host
	Hosts   map[*Node]*network.Host
}

// CanUseLinks reports whether this process may create a private network.
func CanUseLinks() bool {
	_, err := os.Stat("/dev/net/tun")
	return err == nil && os.Geteuid() == 0
}

// UseLinks is MoveToLinks for a test, which it skips without root.
func (c *Cluster) UseLinks(t *testing.T) *Links {
	t.Helper()
	if !CanUseLinks() {
		t.Skip("needs root and /dev/net/tun for network namespaces")
	}
	l, err := c.MoveToLinks()
	must(t, err)
	return l
}

// MoveToLinks moves the nodes of a cluster that has never run to a private network. Clients must then use c.HTTP, and commands
// must go through c.Run.
func (c *Cluster) MoveToLinks() (_ *Links, err error) {
	l := &Links{Network: network.New(1), Hosts: make(map[*Node]*network.Host)}
	c.Cleanup(l.Close)
	if l.Clients, err = l.AddHost("clients"); err != nil {
		return nil, err
	}
	c.Spawn, c.HTTP = l.Clients.Start, &http.Client{Timeout: proctest.MaxWait, Transport: &http.Transport{DialContext: l.Clients.Dial}}
	for _, n := range c.nodes {
		host, err := l.AddHost(n.Name)
		if err != nil {
			return nil, err
		}
		l.Hosts[n], n.Spawn, n.Flags = host, host.Start, append(n.Flags, "--insecure")
		n.Listen(host.Address, 7070)
	}
	for _, n := range c.Brokers {
		n.Join(c.Brokers, n.expect)
	}
	return l, nil
}

// BetweenZones sets the bandwidth, latency and loss of each link between a node of one zone and a node of another, both ways.
func (l *Links) BetweenZones(x, y string, rule network.Rule) {
	for a, from := range l.Hosts {
		for b, to := range l.Hosts {
			if a != b && a.Zone == x && b.Zone == y {
				l.Both(from, to, rule)
			}
		}
	}
}
