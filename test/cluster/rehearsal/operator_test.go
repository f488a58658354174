//go:build linux

package rehearsal

import (
	"context"
	"encoding/json"
	"regexp"
	"strings"
	"time"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/verdict"
)

const (
	lookEvery = 3 * time.Second
	// reaction is how long a finding must last before the operator acts on it.
	reaction = 15 * time.Second
)

var (
	fullDisk     = regexp.MustCompile(`the disk of broker (\w+) is almost full`)
	needsRoom    = regexp.MustCompile(`(?:the disk of|for disk space on) broker (\w+)(?: is almost full|, where)`)
	plainCommand = regexp.MustCompile(`^shardstream ([a-z0-9 -]+)$`)
	figures      = regexp.MustCompile(`\b\d[\d.,]*( ?[KMG]i?B| B|[mµn]?s\b|m\d+s)?`)
)

// The operator knows only what `cluster status` says at the two sites.
type operator struct {
	*deployment
	log      *logbook
	since    map[string]time.Time // of each current finding, by its text without figures
	enlarged map[string]int64     // additional bytes, by broker
}

func (o *operator) work(ctx context.Context) {
	o.enlarged = make(map[string]int64)
	every(ctx, lookEvery, func(int) { o.look(ctx) })
}

func (o *operator) look(ctx context.Context) {
	r := report{span: span{from: time.Now()}}
	status, err := o.Status(ctx)
	if ctx.Err() != nil {
		return
	} else if err != nil {
		o.t.Errorf("the operator gets no status: %v", err)
	}
	var second cluster.Status
	out, err := o.Run(ctx, "cluster", "status", "--json", "--broker", o.mirror.GRPC, "--certs", "")
	if json.Unmarshal([]byte(out), &second) != nil && ctx.Err() == nil {
		o.t.Errorf("the operator gets no status of the second site: %v", err)
	}
	r.to = time.Now()
	for _, f := range second.Findings {
		r.findings += "second site: " + f.What + "\n"
	}

	current := make(map[string]time.Time)
	for _, f := range status.Findings {
		r.findings += f.Severity + " " + f.What + "\n"
		headline, _, _ := strings.Cut(figures.ReplaceAllString(f.What, "N"), ": ")
		since, known := o.since[headline]
		if !known {
			tell(o.t, "  %s: %s -> %s", f.Severity, f.What, f.Do)
		}
		if !known || time.Since(since) > reaction && o.follow(ctx, f.What, f.Do) {
			since = time.Now()
		}
		current[headline] = since
	}
	o.since = current
	o.log.add(r)
}

// follow reports whether it has acted. It can't repair hardware, and never chooses advice that deletes records.
func (o *operator) follow(ctx context.Context, what, advice string) bool {
	if m := plainCommand.FindStringSubmatch(advice); m != nil {
		args := strings.Fields(strings.TrimSuffix(m[1], " --wait")) // the operator keeps looking instead
		_, err := o.Operate(ctx, args...)
		tell(o.t, "the operator runs %v: error %v", args, err)
		return true
	}
	if m := needsRoom.FindStringSubmatch(what); m != nil {
		return o.enlarge(m[1])
	}
	return false
}

func (o *operator) enlarge(broker string) bool {
	for n := range o.running() {
		if n.Name == broker && diskSize+o.enlarged[broker] < largestDisk {
			o.enlarged[broker] += diskSize / 2
			tell(o.t, "the operator enlarges the disk of %s", broker)
			if err := o.resizeDisk(n, diskSize+o.enlarged[broker]); err != nil {
				o.t.Error(err)
			}
			return true
		}
	}
	return false
}

// watch starts the checker of outages and alerts.
func (s *deployment) watch() *verdict.Watcher {
	jobs := map[cluster.Role]string{cluster.Broker: verdict.BrokerJob, cluster.Gateway: verdict.GatewayJob}
	w := verdict.Watch(s.t.Context(), verdict.Cluster{
		Rules: verdict.RulesFor(s.t, "../../.."), HTTP: s.HTTP,
		Status: func(ctx context.Context) (string, error) { return s.Operate(ctx, "cluster", "status", "--json") },
		Targets: func() (targets []verdict.Target) {
			for n := range s.running() {
				if n != s.mirror {
					targets = append(targets, verdict.Target{Job: jobs[n.Role], Name: n.Name, URL: "http://" + n.Admin + "/metrics"})
				}
			}
			return targets
		},
	})
	s.t.Cleanup(w.Stop)
	return w
}
