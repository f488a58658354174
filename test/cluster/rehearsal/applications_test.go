//go:build linux

package rehearsal

import (
	"context"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	"shardstream/test/faults/chaos/judge"
	"shardstream/test/faults/chaos/load"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
	"shardstream/test/harness/verdict"
)

// An application is a stream with the writers and consumers of the chaos test.
type application struct {
	*load.Load
	deployment *deployment
	cfg        load.Config
}

func startApplication(s *deployment, watcher *verdict.Watcher, cfg load.Config) *application {
	cfg.Endpoints, cfg.HTTP = []string{s.Endpoint()}, s.https(s.links.Clients)
	cfg.HTTP.Timeout = 30 * time.Second
	cfg.Shards, cfg.Writers = 3, 2
	cfg.Slowdown, cfg.Probe = 25, 2*time.Second
	cfg.Quiet, cfg.Observe = true, watcher.Observe
	ctx, cancel := context.WithTimeout(s.t.Context(), proctest.MaxWait)
	defer cancel()
	l, err := load.New(ctx, cfg)
	testkit.Must(s.t, err)
	if cfg.Mappings {
		server := &httptest.Server{Config: &http.Server{Handler: l.Functions()}}
		testkit.Must(s.t, s.links.Clients.Inside(func() (err error) {
			server.Listener, err = net.Listen("tcp", s.functionAddress())
			return err
		}))
		server.Start()
		s.t.Cleanup(server.Close)
	}
	l.Start(s.t.Context())
	s.t.Cleanup(l.Stop)
	return &application{l, s, cfg}
}

func (a *application) keepResharding(ctx context.Context) {
	rnd := rand.New(rand.NewPCG(a.cfg.Seed, 0))
	every(ctx, 70*time.Second, func(int) {
		if err := a.Reshard(ctx, rnd, 2, 5); err != nil && ctx.Err() == nil {
			a.deployment.t.Logf("a reshard of %s failed: %v", a.cfg.Stream, err)
		}
	})
}

// finish lets all consumers reach the end, and returns what they got.
func (a *application) finish() *judge.History {
	t := a.deployment.t
	ctx, cancel := context.WithTimeout(t.Context(), proctest.MaxWait)
	defer cancel()
	testkit.Must(t, a.Finish(ctx))
	testkit.Must(t, a.FinishLeases(ctx))
	testkit.Must(t, a.Drain(ctx))
	a.Stop()
	h := a.History()
	for _, m := range a.Mappings {
		seen, err := m.Finish(ctx, func() (string, error) { return a.deployment.Operate(ctx, "consumers", "describe", m.UUID, "--json") })
		testkit.Must(t, err)
		seen.Unsafe = []judge.Span{{To: math.MaxInt64}} // unplanned faults may repeat calls
		h.Mappings = append(h.Mappings, seen)
	}
	return h
}

func (a *application) checkRecords() {
	violations, _ := a.finish().Check()
	// A gateway rightly ends the subscriptions of a deleted access key.
	wrong := slices.DeleteFunc(a.Complaints(), func(text string) bool {
		return strings.HasPrefix(text, "SubscribeToShard") && strings.Contains(text, "SHOP1")
	})
	for _, v := range violations {
		wrong = append(wrong, v.Check+": "+v.Text)
	}
	if text := judge.CheckLeases(a.LeaseOps(), time.Minute); text != "" {
		wrong = append(wrong, text)
	}
	history.Report(a.deployment.t, a.cfg.Stream, wrong)
	_, acknowledged, _ := a.Counts()
	a.deployment.t.Logf("%s: %d records acknowledged, %d violations", a.cfg.Stream, acknowledged, len(wrong))
}
