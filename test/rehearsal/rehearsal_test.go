//go:build linux

package rehearsal

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/chaos/load"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/verdict"
)

func TestRehearsal(t *testing.T) {
	seed := uint64(proctest.Count(t, "SHARDSTREAM_REHEARSAL", 0))
	if seed == 0 {
		t.Skip("make test-long ONLY=rehearsal runs it")
	}
	s, log := startSite(t), newLogbook()
	w := week{site: s, log: log, ads: openAds(s, log), shop: openShop(s, log)}
	plan, watcher := w.plan(seed), s.watch()
	events := startApplication(s, watcher, load.Config{
		Stream: "shop-events", Key: w.shop.key, Seed: seed, Style: load.Style{Queue: true, Leases: true, Mappings: true},
	})
	clicks := startApplication(s, watcher, load.Config{Stream: "ads-clicks", Key: keyOf("ADS"), Seed: seed + 1})
	stopOperator := background(t, (&operator{site: s, log: log}).work)
	stopTraffic := background(t, w.shop.takeOrders, w.shop.watchMirror, w.ads.shipLogs, events.keepResharding, clicks.keepResharding)

	_ = wait.For(t.Context(), shift/2) // brokers measure their usual latencies
	times := w.play(plan)
	if _, err := s.AwaitStatus(t.Context(), healthyAndAllInUse); err != nil {
		t.Errorf("the cluster does not recover under load: %v", err)
	}
	tell(t, "the traffic stops")
	stopTraffic()
	events.StopWriting()
	clicks.StopWriting()

	w.ads.checkRecords()
	w.shop.checkRecords()
	events.checkRecords()
	clicks.checkRecords()
	checkCure(t, watcher)
	stopOperator()
	w.shop.checkAvailability(withoutSpace(log.reports, times))
	checkReports(t, log, watcher)
	s.checkMemory()
}

func healthyAndAllInUse(s cluster.Status) error {
	for _, n := range s.Nodes {
		if n.InSync == 0 {
			return fmt.Errorf("broker %s has no in-sync replica", n.Node)
		}
	}
	return cluster.Healthy(s)
}

// withoutSpace returns the times in which a disk was full because the bucket could not take the runaway producer's records.
// No other pair of incidents leaves the cluster without space, and none leaves it without a quorum.
func withoutSpace(reports []report, times map[string]span) (excused []span) {
	outage, runaway := times["bucket"], times["runaway"]
	if outage.from.Sub(runaway.from).Abs() > 3*shift/2 {
		return nil
	}
	outage.to = outage.to.Add(verdict.MaxSilence) // uploads need time to catch up
	for _, r := range reports {
		if r.overlaps(outage) && fullDisk.MatchString(r.findings) {
			excused = append(excused, span{r.from.Add(-lookEvery), r.to.Add(lookEvery)})
		}
	}
	return excused
}

// checkCure accepts only the findings and alerts that small disks and the function's poison records cause.
func checkCure(t *testing.T, watcher *verdict.Watcher) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := watcher.Cured(ctx, verdict.Discarded.Pattern(".*"), "is filling up"); err != nil {
		t.Error(err)
	}
}

func checkReports(t *testing.T, log *logbook, watcher *verdict.Watcher) {
	shown, hidden := log.judge()
	for _, text := range shown {
		t.Log(text)
	}
	history.Report(t, "missing from the status", hidden)
	_, wrong := watcher.Outages()
	for _, err := range wrong {
		t.Error(err)
	}
}

// background runs jobs until stop is called or the test ends.
func background(t *testing.T, jobs ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, job := range jobs {
		running.Go(func() { job(ctx) })
	}
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// every calls f with 0, 1, 2 and so on, at most once in each interval, until ctx ends.
func every(ctx context.Context, interval time.Duration, f func(n int)) {
	ticks := time.Tick(interval)
	for n := 0; ctx.Err() == nil; n++ {
		select {
		case <-ctx.Done():
		case <-ticks:
			f(n)
		}
	}
}

// tell adds a line to the timeline, with the time that the servers' logs use.
func tell(t *testing.T, format string, args ...any) {
	fmt.Fprintln(t.Output(), time.Now().UTC().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
