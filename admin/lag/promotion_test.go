package lag

import (
	"strings"
	"testing"
)

func TestPromotionWarnsOfAllButTheUsualLag(t *testing.T) {
	for want, change := range map[string]func(*Mirror){
		"":                           func(*Mirror) {},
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
		"queue jobs in the last 10m": func(m *Mirror) { m.Standbys[0].AgeSeconds = 600 },
		"stays paused":               func(m *Mirror) { m.Standbys[0].Paused = true },
		"source's policy":            func(m *Mirror) { m.Lacks = []MirrorLack{{Kind: "policy"}} },
		"denied":                     func(m *Mirror) { m.LacksUnknown, m.CoversRole = "denied", true },
	} {
		m := &Mirror{
			State: MirrorCopying, PollMs: 1000, LagSeconds: 1,
			Tables:   []MirrorTable{{Name: "billing", ScannedMs: 9, AgeSeconds: 5}, {Name: "moved", Released: true}},
			Standbys: []MirrorStandby{{Kind: "queue", Name: "jobs", FollowedMs: 9, AgeSeconds: 5}},
		}
		change(m)
		got := m.PromotionWarnings()
		if len(got) != min(1, len(want)) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
