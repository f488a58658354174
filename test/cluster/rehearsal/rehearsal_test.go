//go:build linux

package rehearsal

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/load"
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
	plan, only := newSchedule(seed), os.Getenv("SHARDSTREAM_INCIDENTS")
	if only != "" {
		plan.order = strings.Split(only, ",")
	}
	for _, name := range plan.order {
		if !slices.Contains(incidentNames, name) {
			t.Fatalf("SHARDSTREAM_INCIDENTS: there is no incident %q", name)
		}
	}
	t.Logf("seed %d: %+v", seed, plan)
	s, log := startDeployment(t, plan.slowDisk), newLogbook()
	w := week{deployment: s, schedule: plan, log: log, ads: openAds(s, log), shop: openShop(s, log)}
	views, watcher := openViews(s, log, w.shop.key), s.watch()
	events := startApplication(s, watcher, load.Config{
		Stream: "shop-events", Key: w.shop.key, Seed: seed, Style: load.Style{Queue: true, Leases: true, Mappings: true},
	})
	clicks := startApplication(s, watcher, load.Config{Stream: "ads-clicks", Key: keyOf("ADS"), Seed: seed + 1})
	stopOperator := background(t, (&operator{deployment: s, log: log}).work)
	stopTraffic := background(t, w.shop.takeOrders, w.shop.watchMirror, w.ads.shipLogs, views.write,
		views.keepResharding, events.keepResharding, clicks.keepResharding)

	_ = wait.For(t.Context(), shift/2) // brokers measure their usual latencies
	times := w.play()
	if _, err := s.AwaitStatus(t.Context(), healthyAndAllInUse); err != nil {
		t.Errorf("the cluster does not recover under load: %v", err)
	}
	tell(t, "the traffic stops")
	stopTraffic()
	events.StopWriting()
	clicks.StopWriting()

	w.ads.checkRecords()
	w.shop.checkRecords()
	trimmedPastReshard := views.checkRecords()
	if !trimmedPastReshard && only == "" { // a few incidents take too little time
		t.Error("the size limit has deleted no records past a reshard")
	}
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

// withoutSpace returns the times in which a full disk may leave a shard with only one writable replica: while a zone is down,
// and while the bucket can't take the runaway producer's records. At other times, puts must survive a full disk.
func withoutSpace(reports []report, times map[string]span) (excused []span) {
	var outages []span
	meet := func(a, b string, shifts time.Duration) bool {
		return times[a].from.Sub(times[b].from).Abs() < shifts*shift+shift/2
	}
	if meet("bucket", "runaway", 1) {
		outages = append(outages, times["bucket"])
	}
	if meet("zone", "full-disk", 2) { // the disk can fill just as the zone returns
		outages = append(outages, times["zone"])
	}
	for i := range outages {
		outages[i].to = outages[i].to.Add(verdict.MaxSilence) // uploads and replicas need time to catch up
	}
	for _, r := range reports {
		if slices.ContainsFunc(outages, r.overlaps) && fullDisk.MatchString(r.findings) {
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
