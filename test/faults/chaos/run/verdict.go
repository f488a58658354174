//go:build linux

package run

import (
	"context"
	"fmt"
	"time"

	"shardstream/test/faults/chaos/judge"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/harness/verdict"
)

// Verdict is the check that `cluster status` and the alerts tell the truth.
const Verdict = "verdict"

func watch(ctx context.Context, l *lab.Lab, rules *verdict.Rules) *verdict.Watcher {
	return verdict.Watch(ctx, verdict.Cluster{
		Rules: rules, HTTP: l.HTTP(30 * time.Second),
		Status: func(ctx context.Context) (string, error) { return l.Cluster(ctx, "status", "--json") },
		Targets: func() (targets []verdict.Target) {
			all := l.Processes()
			for i, p := range all {
				job := verdict.BrokerJob
				if i >= len(all)-len(l.Gateways) {
					job = verdict.GatewayJob
				}
				targets = append(targets, verdict.Target{Job: job, Name: p.Name, URL: p.MetricsURL()})
			}
			return targets
		},
	})
}

// wrongVerdict reports a violation, unless err is nil.
func (r *Result) wrongVerdict(err error) {
	if err != nil {
		r.Counts[Verdict]++
		r.Violations = append([]judge.Violation{{Check: Verdict, Text: err.Error()}}, r.Violations...) // reports show only the first few
	}
}

// judgeVerdict checks that the cluster has reported the long outages, and at its end the lost records.
func (r *Result) judgeVerdict(watcher *verdict.Watcher) {
	var wrong []error
	r.Outages, wrong = watcher.Outages()
	for _, err := range wrong {
		r.wrongVerdict(err)
	}
	if lost := r.Counts[judge.Lost]; lost > 0 {
		if err := watcher.Reported(stream + "/"); err != nil {
			r.wrongVerdict(fmt.Errorf("%d records are lost, but %w", lost, err))
		}
	}
}

// holdOutage waits until clients have failed for so long that the cluster must report it, even if ctx ends.
func (w *World) holdOutage(ctx context.Context) error {
	ctx, cancel := w.within(ctx, 3*verdict.MaxSilence)
	defer cancel()
	return w.watcher.AwaitOutage(ctx)
}
