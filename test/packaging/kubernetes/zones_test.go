//go:build linux

package kubernetes

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/history"
)

// useThreeZones follows "On Kubernetes" in docs/deploy/network.md. Each node is a zone, and the clients are in the zone of node1.
func (in *installation) useThreeZones(t *testing.T) {
	w := newWorkstation(t)
	w.follow("deploy/network.md", "values-three-zones.yaml")
	gateways := awaitGatewayPerZone(t)
	wantOutput(t, w.follow("operate/operations.md", "kubectl exec", "docker", "# docker"), "zone1", "zone2", "zone3")

	for range 20 {
		_, err := in.connect(t, "h2").DescribeLimits(t.Context(), nil)
		must(t, err)
	}
	for _, p := range gateways {
		if called := hasCounted(t, p, `"DescribeLimits"`); called != (p.Spec.NodeName == "node1") {
			t.Errorf("only the gateway on node1 may get calls; called on %s: %t", p.Spec.NodeName, called)
		}
	}

	in.history.AwaitMore(t, 1000) // the leader serves responses below 1 KiB
	localReaders := 0
	for _, p := range gateways {
		history.MustReadAll(t, in.client(in.transportTo(t, p)), stream)
		if hasCounted(t, p, `shardstream_gateway_zone_reads_total{outcome="ok"}`) {
			localReaders++
		}
	}
	if localReaders < 2 { // one zone may have all leaders
		t.Errorf("%d gateways have read from a follower in their zone, want at least 2", localReaders)
	}

	// The clients' zone loses its gateway, and gets one back through the restart.
	run(t, "kubectl drain node1 --pod-selector=app.kubernetes.io/component=gateway")
	run(t, "kubectl rollout status deployment/shardstream-gateway")
	in.history.AwaitMore(t, 200)
	run(t, "kubectl uncordon node1")
	w.follow("deploy/network.md", "kubectl rollout restart")
	run(t, "kubectl rollout status deployment/shardstream-gateway")
	awaitGatewayPerZone(t)

	upgrade(t, "--set gateway.replicas=2")
	in.awaitHealthy(t, 3)
}

func awaitGatewayPerZone(t *testing.T) (gateways []pod) {
	t.Helper()
	await(t, func() error {
		gateways = pods(t, "gateway")
		var nodes []string
		for _, p := range gateways {
			if !p.ready() {
				return fmt.Errorf("%s is not ready", p.Metadata.Name)
			}
			nodes = append(nodes, p.Spec.NodeName)
		}
		slices.Sort(nodes)
		if !slices.Equal(nodes, []string{"node1", "node2", "node3"}) {
			return fmt.Errorf("the gateways are on %v", nodes)
		}
		return nil
	})
	return gateways
}

// transportTo returns a transport that connects to one gateway instead of the Service.
func (c *clients) transportTo(t *testing.T, gateway pod) *http.Transport {
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: c.roots.Load()},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, gateway.Status.PodIP+":4567")
		},
	}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// hasCounted reports whether a gateway has a nonzero metric whose name and labels contain text.
func hasCounted(t *testing.T, gateway pod, text string) bool {
	t.Helper()
	resp, err := http.Get("http://" + gateway.Status.PodIP + ":7083/metrics")
	must(t, err)
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	must(t, err)
	for line := range strings.Lines(string(metrics)) {
		if strings.Contains(line, text) && !strings.HasSuffix(line, " 0\n") {
			return true
		}
	}
	return false
}
