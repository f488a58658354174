package health_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	"shardstream/metadata"
)

// updating returns a cluster with a broker for each letter: o runs the old release, n the new one, h holds
// the update, d is down, and r has restarted since the metadata was read.
func updating(brokers string) *health.View {
	v := healthtest.ThreeNodes(3)
	for i, b := range v.Meta.Brokers {
		b.FeatureLevel = metadata.PreviousLevel
		s := v.Nodes[b.NodeId].Status
		s.FeatureLevel, s.HeldSinceMs = metadata.FeatureLevel, time.Now().UnixMilli()
		switch brokers[i] {
		case 'o':
			s.FeatureLevel = 0
		case 'n':
			b.FeatureLevel = metadata.FeatureLevel
		case 'd':
			healthtest.Silence(v, i+1)
		case 'r':
			s.Incarnation++
		}
	}
	return v
}

func TestUpgrade(t *testing.T) {
	for brokers, want := range map[string]struct {
		state            health.UpgradeState
		blocker, finding string
	}{
		"ood": {health.UpgradePending, "node-1 runs an older release", "node-3"},
		"nnn": {health.UpgradeFinished, "", ""},
		"nno": {health.UpgradeRolling, "node-3 runs an older release", ""},
		"nnd": {health.UpgradeRolling, "node-3 does not answer", "node-3"},
		"hho": {health.UpgradeHeld, "node-3 runs an older release", ""},
		"hhh": {health.UpgradeHeld, "", ""},
		"hhr": {health.UpgradeHeld, "node-3 does not answer", ""},
		"hnh": {health.UpgradeHeld, "", "held, but not by node-2"},
	} {
		v := updating(brokers)
		u, findings := health.UpgradeOf(v), health.Examine(v).Findings
		if u.State != want.state || (len(u.Waiting) == 0) != (u.State == health.UpgradeFinished) ||
			(len(u.Blockers) == 0) != (want.blocker == "") || !strings.Contains(fmt.Sprint(u.Blockers), want.blocker) {
			t.Errorf("%s: got %+v", brokers, u)
		}
		if (len(findings) == 0) != (want.finding == "") || !strings.Contains(fmt.Sprint(findings), want.finding) {
			t.Errorf("%s: the findings are %+v", brokers, findings)
		}
	}
}
