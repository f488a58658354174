package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// awaitLeaders waits until n brokers lead shards, and returns them.
func (c *cluster) awaitLeaders(t *testing.T, n int) (leaders []*broker) {
	t.Helper()
	c.awaitStatus(t, func(s status) error {
		leaders = nil
		for _, node := range s.Nodes {
			if node.Leads > 0 {
				leaders = append(leaders, c.Named(node.Node))
			}
		}
		if len(leaders) != n {
			return fmt.Errorf("%d brokers lead, want %d: %+v", len(leaders), n, s.Nodes)
		}
		return nil
	})
	return leaders
}

// TestOneBrokerLeadsALightCluster checks the default of --leaders: the status explains the one leader and finds
// no fault, and a rebalance spreads the leaders.
func TestOneBrokerLeadsALightCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, patientGateway...)
	c.createStream(t, stream, 6)
	c.awaitLeaders(t, 1)
	c.awaitStatus(t, func(s status) error {
		complains := slices.ContainsFunc(s.Findings, func(f struct{ Severity, What, Do string }) bool { return strings.Contains(f.What, "lead") })
		if !s.Healthy || complains {
			return fmt.Errorf("the status has the findings %+v", s.Findings)
		}
		if out := c.operate(t, "status"); !strings.Contains(out, "\nleaders:  in 1 group of brokers, shard leaders are on one broker") {
			return fmt.Errorf("the status does not explain the leader:\n%s", out)
		}
		return nil
	})
	c.operate(t, "rebalance", "--wait", "--interval", "50ms")
	c.awaitEven(t, "node-1", "node-2", "node-3")
	if out := c.operate(t, "status", "--json"); !strings.Contains(out, `"spreadGroups": 1`) {
		t.Errorf("after the rebalance, the status is %s", out)
	}
}
