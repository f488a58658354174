//go:build linux

package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"shardstream/test/faults/chaos/judge"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/load"
	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/verdict"
)

// This file adds event source mappings to an episode, and collects what the judge needs of them.

// MappingTotals counts what the mappings of an episode have done.
type MappingTotals struct {
	Calls                        int
	Ordered                      int // calls that were not allowed to overlap another
	Handled, Filtered, Discarded int // as the mappings report them
	Windows, Reopened            int
}

func functionAddress(clients *network.Host) string { return clients.Address + ":9100" }

// nameFunctions gives the gateways a roles file with the functions.
func (n Nemesis) nameFunctions(clients *network.Host, c *lab.Config) {
	file, roles := filepath.Join(c.Dir, "roles.yaml"), "roles:\n- arn: arn:aws:iam::000000000000:role/chaos\n  functions:\n"
	timeout := cmp.Or(n.CallTimeout, 15*time.Minute)
	for _, name := range []string{load.PlainFunction, load.WindowFunction} {
		roles += fmt.Sprintf("  - {name: %s, url: 'http://%s', timeout: %s}\n", name, functionAddress(clients), timeout)
	}
	_ = os.WriteFile(file, []byte(roles), 0o600) // without the file, no gateway starts
	c.GatewayArgs = append(c.GatewayArgs, "--delivery-roles", file)
}

func (w *World) serveFunctions(functions http.Handler) (stop func(), _ error) {
	var listener net.Listener
	if err := w.Clients.Inside(func() (err error) {
		listener, err = net.Listen("tcp", functionAddress(w.Clients))
		return err
	}); err != nil {
		return nil, err
	}
	server := &http.Server{Handler: functions, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // ends with Close
	return func() { _ = server.Close() }, nil
}

// finishMappings waits until the mappings have no lag, and keeps their histories.
func (w *World) finishMappings(ctx context.Context, limit time.Duration) error {
	ctx, cancel := w.pace.WithTimeout(ctx, limit)
	defer cancel()
	for _, m := range w.mappings {
		seen, err := m.Finish(ctx, func() (string, error) { return w.Consumers(ctx, "describe", m.UUID, "--json") })
		if err != nil {
			return err
		}
		w.Events.Add("no lag", m.Name)
		w.finished = append(w.finished, seen)
	}
	return nil
}

// awaitLosses checks that the cluster reports the mappings that have written failure records. It returns the patterns of
// these reports, which outlast the episode.
func (w *World) awaitLosses(ctx context.Context) (reports []string) {
	for i, seen := range w.finished {
		if len(seen.Discarded) > 0 {
			w.awaitTrouble(ctx, w.mappings[i], verdict.Discarded, time.Minute)
			reports = append(reports, verdict.Discarded.Pattern(w.mappings[i].UUID))
		}
	}
	return reports
}

// awaitTrouble notes a wrong verdict unless the cluster reports a mapping's trouble in time.
func (w *World) awaitTrouble(ctx context.Context, m *load.Mapping, t verdict.Trouble, limit time.Duration) {
	ctx, cancel := w.pace.WithTimeout(ctx, limit)
	defer cancel()
	w.unreported = errors.Join(w.unreported, w.watcher.AwaitTrouble(ctx, m.UUID, t))
}

// unsafeTimes returns the times in which calls may overlap. Without a fault, a gateway still loses its assignments if this
// machine delays its beat by 7 s. The probers' puts take the same way, so they show such times.
func unsafeTimes(n Nemesis, puts []judge.Put) (unsafe []judge.Span) {
	if !n.Planned {
		return []judge.Span{{To: math.MaxInt64}}
	}
	for _, p := range puts {
		if _, is := load.ProbedThrough(p.Key); is && p.Returned-p.Called > 3*time.Second {
			unsafe = append(unsafe, judge.Span{From: p.Called, To: p.Returned + slowestCall})
		}
	}
	return unsafe
}

// addMappings adds the mappings to a history, and counts their work.
func (r *Result) addMappings(h *judge.History, n Nemesis, finished []judge.Mapping) {
	t := &r.Mappings
	for _, m := range finished {
		m.Unsafe = unsafeTimes(n, h.Puts)
		h.Mappings = append(h.Mappings, m)
		for _, call := range m.Calls {
			if t.Calls++; !m.MayOverlap(call) {
				t.Ordered++
			}
		}
		ended, reopened := m.Windows()
		t.Windows, t.Reopened = t.Windows+ended, t.Reopened+reopened
		t.Handled, t.Filtered, t.Discarded = t.Handled+m.Reported.Handled, t.Filtered+m.Reported.Filtered, t.Discarded+m.Reported.Discarded
	}
}
