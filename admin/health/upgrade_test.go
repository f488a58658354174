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
		b.FeatureLevel = metadata.MinLevel
		s := v.Nodes[b.NodeId].Status
		s.FeatureLevel, s.HeldSinceMs = metadata.FeatureLevel, time.Now().UnixMilli()
		switch brokers[i] {
		case 'o':
			s.FeatureLevel = metadata.MinLevel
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
		"nnd": {health.UpgradeRolling, "node-3 does not respond", "node-3"},
		"hho": {health.UpgradeHeld, "node-3 runs an older release", ""},
		"hhh": {health.UpgradeHeld, "", ""},
		"hhr": {health.UpgradeHeld, "node-3 does not respond", ""},
		"hnh": {health.UpgradeHeld, "", "held, but not by node-2"},
	} {
		v := updating(brokers)
		u, findings := health.UpgradeOf(v), health.Examine(v).Findings
		if u.State != want.state || (u.State == health.UpgradeFinished && len(u.Waiting) > 0) ||
			(len(u.Blockers) == 0) != (want.blocker == "") || !strings.Contains(fmt.Sprint(u.Blockers), want.blocker) {
			t.Errorf("%s: got %+v", brokers, u)
		}
		if (len(findings) == 0) != (want.finding == "") || !strings.Contains(fmt.Sprint(findings), want.finding) {
			t.Errorf("%s: the findings are %+v", brokers, findings)
		}
	}
}

func TestUpgradeNamesTheReleasesForARollback(t *testing.T) {
	for level, want := range map[uint32]string{
		11: "[2.0.0]", metadata.MinLevel: "[2.0.0]", metadata.FeatureLevel: "[]",
	} {
		v := updating("hhh")
		for _, b := range v.Meta.Brokers {
			b.FeatureLevel = level
		}
		if u := health.UpgradeOf(v); fmt.Sprint(u.RollbackTo) != want || strings.Contains(u.Summary(), "needs level 16") != (level == 11) {
			t.Errorf("level %d: got %+v", level, u)
		}
	}
}

func TestRemovalThatEndsAHold(t *testing.T) {
	for brokers, want := range map[string]bool{"hnn": true, "hhn": false, "hno": false, "hnd": false, "nhn": false, "onn": false, "nnn": false} {
		if got := health.UpgradeOf(updating(brokers)).RemovalEndsHold("node-1"); got != want {
			t.Errorf("%s: got %t", brokers, got)
		}
	}
}

func TestNoRollbackIsPromisedWithoutAQuorum(t *testing.T) {
	for brokers, want := range map[string]bool{"hhd": true, "nnd": true, "hdd": false, "ddh": false, "ndd": false, "dhh": false} {
		u := health.UpgradeOf(updating(brokers)) // the first broker is the Raft leader
		if (len(u.RollbackTo) > 0) != want || strings.Contains(u.Summary(), "unknown") == want {
			t.Errorf("%s: rollback to %v, summary %q", brokers, u.RollbackTo, u.Summary())
		}
	}
}
