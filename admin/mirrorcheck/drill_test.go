package mirrorcheck

import (
	"strings"
	"testing"

	"shardstream/admin/lag"
)

func TestPromotionWarnsOfAllButTheUsualLag(t *testing.T) {
	for want, change := range map[string]func(*Mirror){
		"":                           func(m *Mirror) { m.Standbys[0].Paused, m.Standbys[0].CounterpartPaused = true, true },
		"unknown: the mirror's lag":  func(m *Mirror) { m.Problem = "no lease store" },
		"an unknown number":          func(m *Mirror) { m.LagIsUnknown = true },
		"records of the last 5m0s":   func(m *Mirror) { m.LagSeconds = 300 },
		"records of the last 1s":     func(m *Mirror) { m.State = MirrorBroken },
		"a mirror itself":            func(m *Mirror) { m.SourceIsMirror = true },
		"2 gaps":                     func(m *Mirror) { m.Gaps = 2 },
		"never copied":               func(m *Mirror) { m.Tables[0].ScannedMs = 0 },
		"billing in the last 10m0s":  func(m *Mirror) { m.Tables[0].AgeSeconds = 600 },
		"have no mirror: clicks":     func(m *Mirror) { m.Tables[0].Unmirrored = []string{"clicks"} },
		"no position from":           func(m *Mirror) { m.Standbys[0].FollowedMs = 0 },
		"queue jobs in the last 10m": func(m *Mirror) { m.Standbys[0].AgeSeconds, m.Standbys[0].OutOfOrder.Records = 600, 0 },
		"cluster resume-deliveries":  func(m *Mirror) { m.WaitsAfterRestore = true },
		"stays paused":               func(m *Mirror) { m.Standbys[0].Paused = true },
		"source's policy":            func(m *Mirror) { m.Lacks = []MissingResource{{Kind: "policy"}} },
		"denied":                     func(m *Mirror) { m.LacksUnknown, m.CoversRole = "denied", true },
		"a stalled mirror":           func(m *Mirror) { m.SourceIsMirror, m.SourceIsStalled = true, true },
		"after a dead letter":        func(m *Mirror) { m.Standbys[0].OutOfOrder.Failed = true },
		"finished in the last 45s":   func(m *Mirror) { m.Standbys[0].OutOfOrder.AgeMs = 40_000 },
		"how many acknowledged":      func(m *Mirror) { m.Standbys[0].OutOfOrder, m.CoversRole = nil, true },
		"in child shards":            func(m *Mirror) { m.Standbys[0].AheadOfParents = 3 },
		"jobs has not finished":      func(m *Mirror) { m.Standbys[0].BeforeStart = true },
		"billing has not finished":   func(m *Mirror) { m.Tables[0].BeforeStart = true },
		"jobs in the last 5s":        func(m *Mirror) { m.Standbys[0].Counterpart = CounterpartMissing },
		"not a standby":              func(m *Mirror) { m.NonStandbys[0].Paused = true },
	} {
		m := &Mirror{
			State: MirrorCopying, PollMs: 1000, LagSeconds: 1,
			Tables:   []MirrorTable{{Name: "billing", ScannedMs: 9, AgeSeconds: 5}, {Name: "moved", Released: true}},
			Standbys: []MirrorStandby{{Kind: "queue", Name: "jobs", FollowedMs: 9, AgeSeconds: 5}},
		}
		m.Standbys[0].OutOfOrder = &lag.OutOfOrder{Records: 7, AgeMs: 2000}
		m.NonStandbys = []NonStandby{{Kind: "mapping", Name: "charge"}}
		change(m)
		got := m.PromotionWarnings()
		if len(got) != min(1, len(want)) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestChecksThatCannotRunOnlyWarn(t *testing.T) {
	m := &Mirror{
		State: MirrorCopying, CoversRole: true, SourceIsMirror: true, SettingsUnknown: "no permission",
		Standbys: []MirrorStandby{{Kind: "queue", Name: "jobs", FollowedMs: 9}},
	}
	for _, r := range m.Risks() {
		if !r.Routine {
			t.Errorf("the drill fails: %s", r)
		}
	}
	if got := m.PromotionWarnings(); len(got) != 3 {
		t.Errorf("got %q, want 3 warnings", got)
	}
}
