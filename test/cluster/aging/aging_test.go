package aging

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

const samplesPerWindow = 30

func TestAging(t *testing.T) {
	setting := os.Getenv("SHARDSTREAM_AGING")
	if setting == "" || runtime.GOOS != "linux" {
		t.Skip("needs Linux, and a duration such as SHARDSTREAM_AGING=1h")
	}
	length, err := time.ParseDuration(setting)
	if err != nil || length < time.Minute {
		t.Fatalf("SHARDSTREAM_AGING=%s: want a duration of at least 1m", setting)
	}
	s := startSite(t, dayOf(length))
	testkit.Must(t, s.visit(t.Context(), "lasting", 0, settle))

	r := run{agingSite: s, began: time.Now(), window: length / windows}
	tallies := make([]tally, len(activities))
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for i, a := range activities {
		clients.Go(func() { tallies[i] = r.repeat(t, a) })
	}
	samples := r.watch(t)
	clients.Wait()

	r.report(t, samples, tallies)
	r.checkBackground(t)
	s.AwaitHealthy()
}

type run struct {
	*agingSite
	began  time.Time
	window time.Duration
}

// repeat runs the rounds of an activity until the last window ends.
func (r run) repeat(t *testing.T, a activity) (rounds tally) {
	ctx, cancel := context.WithDeadline(t.Context(), r.began.Add(windows*r.window))
	defer cancel()
	for round := 0; ctx.Err() == nil; round++ {
		now := time.Now()
		if err := r.visit(t.Context(), a.name, round, a.round); err != nil {
			rounds.failed++
			t.Logf("%v: round %d of %s: %v", now.Sub(r.began).Round(time.Second), round, a.name, err)
		} else {
			rounds.done[min(now.Sub(r.began)/r.window, late)]++
		}
		_ = wait.For(ctx, time.Until(r.began.Add(time.Duration(round+1)*a.every)))
	}
	return rounds
}

// watch samples the processes, and keeps their profiles at the end of each window.
func (r run) watch(t *testing.T) (samples [windows][]sample) {
	dir := proctest.Repository(".cache", "aging", r.began.UTC().Format("20060102T150405"))
	testkit.Must(t, os.MkdirAll(dir, 0o755))
	t.Logf("the profiles go to %s", dir)
	for w := range windows {
		for end := r.began.Add(time.Duration(w+1) * r.window); time.Now().Before(end); {
			for _, n := range r.Nodes() {
				testkit.Must(t, n.Err())
			}
			if s, err := r.sample(t.Context()); err != nil {
				t.Logf("no sample: %v", err)
			} else {
				samples[w] = append(samples[w], s)
			}
			// A fixed pause would always meet the same phase of an activity.
			pause := r.window / samplesPerWindow
			_ = wait.For(t.Context(), min(pause/2+rand.N(pause), time.Until(end)))
		}
		if err := r.keepProfiles(t.Context(), filepath.Join(dir, fmt.Sprint(w+1))); err != nil {
			t.Logf("profiles are missing: %v", err)
		}
		t.Logf("window %d of %d has ended with %d samples; the run has used %.2f cores", w+1, windows, len(samples[w]), r.cores(t))
	}
	return samples
}

// cores returns the mean load of the servers and the clients.
func (r run) cores(t *testing.T) float64 {
	total, _, err := proctest.Usage(os.Getpid())
	testkit.Must(t, err)
	for _, n := range r.Nodes() {
		used, _, err := proctest.Usage(n.Cmd.Process.Pid)
		testkit.Must(t, err)
		total += used
	}
	return total.Seconds() / time.Since(r.began).Seconds()
}

func (r run) report(t *testing.T, samples [windows][]sample, tallies []tally) {
	var out strings.Builder
	table := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "\tuntil\t")
	for w := range windows {
		fmt.Fprintf(table, "%v\t", (time.Duration(w+1) * r.window).Round(time.Second))
	}
	fmt.Fprintln(table, "last/third")
	findings := judgeGrowth(table, samples)
	for i, a := range activities {
		fmt.Fprintf(table, "rounds\t%s\t", a.name)
		for _, done := range tallies[i].done {
			fmt.Fprintf(table, "%d\t", done)
		}
		fmt.Fprintf(table, "%d failed\n", tallies[i].failed)
		if err := tallies[i].judge(int(r.window / a.every)); err != nil {
			findings = append(findings, fmt.Sprintf("%s: %v", a.name, err))
		}
	}
	testkit.Must(t, table.Flush())
	t.Log("\n" + out.String())
	for _, finding := range findings {
		t.Error(finding)
	}
}

// checkBackground checks the work that no client sees.
func (r run) checkBackground(t *testing.T) {
	if r.exports.Load() == 0 {
		t.Error("the collector has got no traces")
	}
	for _, name := range []string{
		"shardstream_archive_uploaded_bytes_total", "shardstream_archive_downloaded_bytes_total", "shardstream_archive_deleted_chunks_total",
		"shardstream_log_checkpoints_total", "shardstream_log_scrubbed_bytes_total",
	} {
		var sum float64
		for _, n := range r.Brokers {
			value, err := n.Metric(t.Context(), name)
			testkit.Must(t, err)
			sum += value
		}
		if sum == 0 {
			t.Errorf("%s is 0 on all brokers", name)
		}
	}
}
