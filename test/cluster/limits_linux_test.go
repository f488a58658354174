package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"shardstream/test/faults/chaos/network"
	harness "shardstream/test/harness/cluster"
)

func TestHarnessLimitsMemory(t *testing.T) {
	t.Parallel()
	c := harness.New(t, program)
	ample, tight := c.Add(harness.Dev, "ample"), c.Add(harness.Dev, "tight")
	ample.LimitMemory(t, 512<<20)
	tight.LimitMemory(t, 2<<20)
	harness.Serve(t, ample)
	if err := harness.Up(t.Context(), tight); !errors.Is(err, harness.ErrFinal) || !strings.Contains(err.Error(), "killed") {
		t.Errorf("with 2 MiB: %v", err)
	}
}

func TestHarnessShapesLinksBetweenZones(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.Brokers[0].Zone, c.Brokers[1].Zone, c.Brokers[2].Zone = "near", "near", "far"
	links := c.UseLinks(t)
	slow := network.Rule{Delay: 5 * time.Millisecond, Rate: 1 << 20}
	links.BetweenZones("near", "far", slow)
	harness.Serve(t, c.Nodes()...)
	c.awaitHealthy(t)
	links.BetweenZones("near", "far", network.Rule{Cut: true})
	c.awaitFinding(t, "node-3", "")
	links.BetweenZones("near", "far", slow)
	c.awaitHealthy(t)
}
