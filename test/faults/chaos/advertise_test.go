//go:build linux

package chaos

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// TestDefaultAdvertisedAddress forms a cluster without --advertise. Each host has a second, larger private network,
// whose address is therefore the host's first private address.
func TestDefaultAdvertisedAddress(t *testing.T) {
	form.Slow(t)
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip(err)
	}
	hosts := []struct {
		device, address string
		reachable       bool
	}{{"docker0", "172.17.0.1", false}, {"isolated", "172.18.0.1", false}, {"routed", "172.19.0.1", true}}
	lan := network.New(1)
	defer lan.Close()
	client, err := lan.AddHost("client")
	if err != nil {
		t.Skip("needs root for network namespaces: ", err)
	}
	c := &cluster.Cluster{
		Dir: t.TempDir(), Program: proctest.Build(t), BrokerFlags: cluster.SmallDisk,
		HTTP: &http.Client{Transport: &http.Transport{DialContext: client.Dial}},
	}
	defer c.Close()
	var seeds []*cluster.Node
	var want []string
	for _, h := range hosts {
		host, err := lan.AddHost(h.device)
		testkit.Must(t, err)
		script := fmt.Sprintf("ip tuntap add %[1]s mode tap; ip addr add %[2]s/16 dev %[1]s; ip link set %[1]s up", h.device, h.address)
		if h.reachable {
			want = append(want, h.address)
		} else {
			want = append(want, host.Address)
			script += "; ip route add " + hosts[2].address + " dev eth0"
		}
		testkit.Must(t, host.Inside(exec.Command("sh", "-ec", script).Run))
		n := c.Add(cluster.Broker, h.device, "--insecure")
		n.Listen("", 7070)
		n.Spawn, n.Admin = host.Start, host.Address+n.Admin
		seeds = append(seeds, &cluster.Node{Gossip: host.Address + n.Gossip})
	}
	for _, n := range c.Brokers {
		n.Join(seeds, len(seeds))
	}
	testkit.Must(t, cluster.Up(t.Context(), c.Brokers...))
	for i, n := range c.Brokers {
		if !strings.Contains(n.Output(), "address="+want[i]+" interface=") {
			t.Errorf("%s does not advertise %s:\n%s", n.Name, want[i], n.Output())
		}
	}
}
