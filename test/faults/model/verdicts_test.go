package model

import (
	"context"
	"errors"

	"shardstream/test/harness/proctest"
	"shardstream/test/harness/verdict"
)

// verdicts checks that `cluster status` and the alerts tell the truth.
func verdicts(w *world) {
	w.atEnd(func() {
		_, wrong := w.watcher.Outages()
		w.must(errors.Join(wrong...))
		w.cured()
	})
}

func (w *world) watch() *verdict.Watcher {
	var targets []verdict.Target
	for _, n := range w.Nodes() {
		job := verdict.BrokerJob
		if n.Dir == "" {
			job = verdict.GatewayJob
		}
		targets = append(targets, verdict.Target{Job: job, Name: n.Name, URL: "http://" + n.Admin + "/metrics"})
	}
	watcher := verdict.Watch(w.t.Context(), verdict.Cluster{
		Rules: verdict.RulesFor(w.t, "../../.."), HTTP: w.HTTP, Targets: func() []verdict.Target { return targets },
		Status: func(context.Context) (string, error) { return w.operate("cluster", "status", "--json") },
	})
	w.t.Cleanup(watcher.Stop)
	return watcher
}

// patient returns a context for one wait.
func (w *world) patient() context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), proctest.Patience(w.t))
	w.t.Cleanup(cancel)
	return ctx
}

// reported waits for a critical finding and an alert, because clients can't use a stream.
func (w *world) reported(s *stream) {
	w.t.Helper()
	w.must(w.watcher.AwaitReport(w.patient(), s.name+"/"))
}

// follow runs a command that a finding must advise, and waits until that finding ends.
func (w *world) follow(command string, run func(args []string) error) {
	w.t.Helper()
	w.must(w.watcher.Follow(w.patient(), command, run))
}

// cured waits until no finding and no alert remains, except for mistakes that the model's operator leaves.
func (w *world) cured() {
	w.t.Helper()
	left := []string{`(?i)backup|backs up`, `written to the archive's location too`} // of drills and restores
	// A wait for the next measurement would add 10 s to each fault.
	left = append(left, verdict.Unmeasured.Pattern(""))
	for _, q := range w.queues {
		left = append(left, verdict.Unattended.Pattern(q.name)) // its workers run only in some steps
	}
	for _, s := range w.live() {
		if s.stage == broken {
			left = append(left, "^consumer "+s.name+": broken$|^ShardstreamMirrorBroken$")
		}
	}
	if w.returns+w.giveUps > 0 {
		left = append(left, verdict.Expired.Pattern(".*")) // the operator has accepted the loss of records
	}
	if w.trimmedRecords > 0 {
		left = append(left, verdict.Expired.Pattern(".*"))
	}
	if w.returns > 0 {
		left = append(left, `(?i)channel`, "^ShardstreamConsumer(StandsStill|LosesRecords)$") // its bucket is ahead of the cluster
	}
	if w.rollbacks > 0 {
		left = append(left, `(?i)archive`) // see removeNamed
	}
	w.must(w.watcher.Cured(w.patient(), left...))
}
