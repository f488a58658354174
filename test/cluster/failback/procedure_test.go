package failback

import (
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// TestProcedure requires each command to succeed at the first attempt and without an override, and a second attempt to change no
// saved file.
func TestProcedure(t *testing.T) {
	t.Parallel()
	w := newWorld(t, form.Size(1, 3), form.Size(len(consumers), 50))
	w.outgrowsLimit = true
	w.followPage(func(line string) {
		if strings.Contains(line, "--accept-loss") {
			t.Errorf("the page accepts a loss: %s", line)
		}
		began := time.Now()
		out := w.run(line + " 2>&1")
		t.Logf("%v: %s", time.Since(began).Round(100*time.Millisecond), line)
		warnings := strings.Count(out, "may have processed some that count as diverged")
		if strings.Contains(line, "diverged-a") && warnings != 1 {
			t.Errorf("want a warning for the one stream whose copied records site B has deleted:\n%s", out)
		}
		saved := readFiles(w.workDir)
		w.rerun(line)
		if !maps.Equal(saved, readFiles(w.workDir)) {
			t.Errorf("a second run has changed the saved files: %s", line)
		}
	})
	w.checkOnce(switching, byMapping, byChannel)
	w.run(strings.ReplaceAll(w.page.commands(t, "Standby consumers", 1)[0], "orders", springOutput)) // which has no mapping yet
}

// TestUnfinishedFailovers abandons one failover, and loses site B during the failback of the next one.
func TestUnfinishedFailovers(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, 2)
	a, b, idle, busy := w.a, w.b, w.streams[0], w.streams[1]
	failOver := func() {
		w.awaitStored(b, w.stored(a, w.streams...), w.streams...)
		w.run(w.page.commands(t, "Fail over", 1)[0] + " --accept-loss unfenced") // site A keeps running
	}
	w.putToEach(a, early)
	w.run(w.page.commands(t, "Protect the primary site", 1)[0])
	failOver()
	w.putToEach(b, outage)
	want := w.stored(b, w.streams...)
	for _, line := range w.page.commands(t, "Abandon a failover", 2) {
		w.run(line)
	}
	got := w.exported("abandoned-b/*.jsonl")
	maps.Copy(got, w.stored(a, w.streams...))
	if !maps.Equal(got, want) {
		t.Errorf("site A and the exports have %v, want %v", got, want)
	}

	failOver()
	must(t, w.put(a, idle, protected, paid))
	proctest.Eventually(t, func() error { return w.put(b, busy, outage, paid) })
	want = w.stored(a, idle)
	maps.Copy(want, w.stored(b, busy))
	w.loseSiteBDuringFailback()
	undo := w.page.commands(t, "Undo a replacement", 3)
	w.run(undo[0])
	if _, err := w.shell(t.Context(), strings.ReplaceAll(undo[0], idle.name, busy.name)); !strings.Contains(fmt.Sprint(err), "hides 1 record ") {
		t.Errorf("the undo of a mirror with a record of the outage has returned %v", err)
	}
	w.run(undo[1])
	w.run(undo[2])
	w.awaitStored(a, want, w.streams...)
	w.putToEach(a, switching)
}

// loseSiteBDuringFailback runs the first two steps of a failback, and kills site B once site A has its records.
func (w *world) loseSiteBDuringFailback() {
	for _, line := range w.page.commands(w.t, "Fail back", 6)[:2] {
		w.run(line)
	}
	w.awaitStored(w.a, w.stored(w.b, w.streams...), w.streams...)
	w.b.kill()
}

// followPage protects site A, loses it under load, and fails back under load. step runs each command that changes a site.
func (w *world) followPage(step func(line string)) {
	t, a, b := w.t, w.a, w.b
	stopApplications := w.startApplications(a)
	w.putToEach(a, early)
	w.awaitProcessed(a)
	step(w.page.commands(t, "Protect the primary site", 1)[0])
	stopProducers := w.startProducers(a, protected)
	w.retry(w.page.commands(t, "Run a failover drill", 1)[0])
	w.checkSettings(b)
	w.checkIdle(b)

	if _, err := w.shell(t.Context(), w.page.commands(t, "Fail over", 1)[0]); !strings.Contains(fmt.Sprint(err), "--accept-loss unfenced") {
		t.Fatalf("a failover while site A runs has returned %v", err)
	}

	w.makeDeadLetters()
	w.loseSiteA()
	stopProducers()
	stopApplications()
	w.acceptsPoison.Store(true)
	step(w.page.commands(t, "Fail over", 1)[0])
	stopApplications = w.startApplications(b)
	w.changeStreams(b)
	w.putToEach(b, outage)
	w.awaitProcessed(b)
	w.awaitMappingCheckpoints(b, outage)
	if w.outgrowsLimit {
		w.exceedSizeLimit(b, w.streams[0])
	}

	failback := w.page.commands(t, "Fail back", 6)
	stopProducers = w.startProducers(b, switching)
	cluster.Serve(t, a.Brokers...)
	step(failback[0])
	cluster.Serve(t, a.Gateway)
	w.checkRejectsPuts(a)
	step(failback[1])
	w.retry(failback[2])
	w.checkIdle(a)
	stopApplications()
	step(failback[3])
	w.checkRejectsPuts(b)
	stopProducers()
	step(failback[4])
	w.startApplications(a)
	w.putToEach(a, switching)
	step(failback[5])

	w.awaitProcessed(a)
	w.checkLedger()
	w.checkOnce(early, byMapping, byChannel, byKCL, bySpring)
	w.checkOnce(outage, byMapping, byChannel, byKCL, bySpring)
	w.retry(w.page.commands(t, "Run a failover drill", 1)[0])
	for _, s := range []*securedSite{a, b} {
		w.checkSettings(s)
		w.checkAuditLog(s)
	}
	w.loadExports()
	w.awaitProcessed(a)
}

// rerun runs a command line that may have done all its work already.
func (w *world) rerun(line string) {
	w.t.Helper()
	_, err := w.shell(w.t.Context(), line)
	must(w.t, unlessAllPromoted(err))
}

// unlessAllPromoted drops the error with which `mirror promote --all` reports that no mirror is left.
func unlessAllPromoted(err error) error {
	if strings.Contains(fmt.Sprint(err), "has no such mirror") {
		return nil
	}
	return err
}

// makeDeadLetters gives each queue of site A a dead letter, and makes each mapping write a failure record.
func (w *world) makeDeadLetters() {
	for _, st := range w.streams {
		must(w.t, w.put(w.a, st, protected, poison))
	}
	for _, st := range w.streams {
		if st.consumer == byQueue {
			w.retry("shardstream queue dead-letters --json " + st.name + " --profile site-a | grep -q poison")
		}
	}
}

// loseSiteA kills site A while each stream has records that site B has not copied, and each mapping has a backlog.
func (w *world) loseSiteA() {
	function := w.handlers[w.a]
	must(w.t, w.b.Gateway.Terminate(w.t.Context()))
	function.unavailable.Store(true)
	w.putToEach(w.a, protected)
	w.a.kill()
	cluster.Serve(w.t, w.b.Gateway)
	function.batches.Store(0)
	function.unavailable.Store(false)
}

// changeStreams makes the changes that a failback must carry to the other site: new shards, and a new setting.
func (w *world) changeStreams(s *securedSite) {
	for _, st := range w.streams[:3] {
		w.runAt(s, "stream split "+st.name+" 0")
	}
	w.streams[2].limited = true
	w.runAt(s, "stream retention "+w.streams[2].name+" --max-size 4MiB --yes")
}

// exceedSizeLimit makes a site delete the oldest records of a stream, which the other site still has.
func (w *world) exceedSizeLimit(s *securedSite, st stream) {
	filler := make([]byte, 256<<10)
	proctest.Eventually(w.t, func() error {
		if stored := w.stored(s, st); len(stored) == 0 {
			return nil
		}
		rand.Read(filler)
		_, err := s.Client().PutRecord(w.t.Context(), &kinesis.PutRecordInput{StreamName: &st.name, PartitionKey: new(rand.Text()), Data: filler})
		must(w.t, err)
		return fmt.Errorf("%s still has its old records", st.name)
	})
}

// loadExports puts the saved records back, with the page's command.
func (w *world) loadExports() {
	example := w.page.commands(w.t, "Load the saved records", 1)[0]
	for _, st := range w.streams {
		w.run(strings.ReplaceAll(example, "orders", st.name))
		stored := w.stored(w.a, st)
		for r := range w.exported(filepath.Join("diverged-a", st.name+".jsonl")) {
			if stored[r] != 1 {
				w.t.Fatalf("after the export was loaded, the stream has %+v %d times", r, stored[r])
			}
		}
	}
}
