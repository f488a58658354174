package gateway

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"shardstream/gateway/access/audit"
)

func TestOnlyUnrestrictedKeysReset(t *testing.T) {
	var resets atomic.Int32
	out := &logText{}
	e := newSignedEnv(t, func(c *Config, _ *fakeBroker) {
		c.Audit, c.CORSOrigins = audit.Writer(out), []string{"*"}
		c.Reset = func(*Config) error { resets.Add(1); return nil }
	})
	e.ok("ListStreams", m{})
	e.as("ORDERS").expectStatus(403, "POST reset", "")
	e.as("OTHER").expectStatus(403, "POST reset", "")
	e.as("UNKNOWN").expectStatus(401, "POST reset", "")
	e.expectStatus(403, "POST reset", "", "Origin", "https://other.example")
	e.expectStatus(404, "GET reset", "")
	e.recorded(true, false).expectStatus(200, "POST reset", "")
	e.recorded(true, false).expectStatus(503, "POST reset", "") // a replay
	if n := resets.Load(); n != 1 {
		t.Errorf("%d resets", n)
	}
	e.g.service.Audit.Close(e.g.cfg.RequestTimeout)
	for outcome, want := range map[string]int{"ok": 1, "AccessDeniedException": 2, "Replayed": 1} {
		if got := strings.Count(out.String(), `"operation":"console:Reset","outcome":"`+outcome); got < want {
			t.Errorf("want %d lines with %s:\n%s", want, outcome, out)
		}
	}
}

func TestOtherSitesCannotReset(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) {
		c.CORSOrigins = []string{"*"}
		c.Reset = func(*Config) error { t.Error("the node was reset"); return nil }
	})
	e.expectStatus(403, "POST reset", "", "Origin", "https://other.example")
	e.expectStatus(403, "POST reset", "", "Sec-Fetch-Site", "same-site")
	e.expectStatus(403, "POST reset", "", "Host", "rebound.example")
}

func TestResetEndsLongPolls(t *testing.T) {
	q := newQueueEnv(t, func(c *Config, _ *fakeBroker) { c.Reset = func(*Config) error { return nil } })
	asked, done := q.poll()
	q.expectStatus(200, "POST reset", "")
	q.delivers(<-done, "", "")
	if err := asked.ctx.Err(); err != context.Canceled {
		t.Errorf("the call to the leader: %v", err)
	}
}
