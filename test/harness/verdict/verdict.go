// Package verdict checks that a cluster tells the truth about its health. It compares what clients
// experience with the findings of `cluster status` and with the shipped alerts:
//
//   - If clients have lost records, or have failed for MaxSilence, a critical finding names the shard
//     or a broker, and the condition of an alert that pages holds (Reported, Outages).
//   - If a consumer loses records or stands still, a finding names it, and an alert's condition holds (AwaitTrouble).
//   - A finding that promises a repair ends without an operator (Follow, Cured).
//   - The command that a finding advises ends that finding (Follow).
//   - After the cure, no finding and no alert remains (Cured).
//
// The package sees only what an operator sees: the command's output and the metrics.
package verdict

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"time"

	"shardstream/internal/wait"
)

// These errors are the ways in which a verdict can be wrong.
var (
	ErrNoFinding = errors.New("no critical finding names the shard or a broker")
	ErrNoAlert   = errors.New("no alert pages")
	ErrSilent    = errors.New("a consumer loses records or stands still in silence")
	ErrPromise   = errors.New("a promised repair does not happen")
	ErrAdvice    = errors.New("the advice does not work")
	ErrRemains   = errors.New("a finding or an alert remains after the cure")
)

// circumstances matches the findings and alerts that depend on the test's machine, on a balance that
// takes minutes, or on readers without checkpoints. They may remain after a cure.
var circumstances = regexp.MustCompile(`an fsync takes|^Shardstream(DiskSlow|DisksSaturated|DiskFillsUp|PutsSlow|LeadsNothing|ConsumerLagUnknown)$`)

// reminders matches the note and the alert about a disk that has lost writes. They stay for 15 minutes on purpose.
var reminders = regexp.MustCompile(`^in the last 15 minutes|^ShardstreamCopyLackedRecords$`)

// Cluster is the way to a cluster. Several goroutines call its functions.
type Cluster struct {
	// Status runs `cluster status --json`.
	Status func(context.Context) (stdout string, err error)
	// Targets returns the processes that should run now.
	Targets func() []Target
	HTTP    *http.Client // can reach the targets
	Rules   *Rules       // nil: alerts are not checked
}

// look is what the cluster said about itself at one time.
type look struct {
	began, ended time.Time
	findings     []finding
	brokers      []string
	series       map[string]string // values by name and labels
}

// Watcher checks one cluster. It is safe for concurrent use.
type Watcher struct {
	cluster Cluster
	stop    context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	looks   []look // the newest maxLooks, oldest first
	clients map[string]*client
	ended   []outage // only those that lasted for MaxSilence
}

const maxLooks = 4096

// Watch returns a watcher. The caller must stop it.
func Watch(ctx context.Context, c Cluster) *Watcher {
	w := &Watcher{cluster: c, clients: make(map[string]*client)}
	ctx, w.stop = context.WithCancel(ctx)
	w.running.Go(func() { w.watchOutages(ctx) })
	return w
}

// Stop ends the looks at the cluster. Outages and Reported still work afterwards.
func (w *Watcher) Stop() {
	w.stop()
	w.running.Wait()
}

// look asks the cluster. It finishes even if ctx ends, because an interrupted command would look like a
// cluster that does not answer.
func (w *Watcher) look(ctx context.Context) look {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Minute)
	defer cancel()
	l := look{began: time.Now(), series: make(map[string]string)}
	for _, t := range w.cluster.Targets() {
		if t.Job == BrokerJob {
			l.brokers = append(l.brokers, t.Name)
		}
		w.cluster.Rules.scrape(ctx, w.cluster.HTTP, t, l.series)
	}
	l.findings = parseStatus(w.cluster.Status(ctx))
	w.mu.Lock()
	defer w.mu.Unlock()
	l.ended = time.Now()
	w.looks = append(w.looks[max(0, len(w.looks)+1-maxLooks):], l)
	return l
}

// await looks at the cluster until check returns nil or ctx ends, and returns the last result.
func (w *Watcher) await(ctx context.Context, check func(look) error) error {
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		if err := check(w.look(ctx)); err == nil || wait.For(ctx, pause) != nil {
			return err
		}
	}
}

// newest returns the last two looks, which are enough for a rate.
func (w *Watcher) newest() []look {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.looks[max(0, len(w.looks)-2):])
}

// Reported checks that the cluster reported harm to a subject when the watcher last looked. The subject
// is the text by which findings name it, such as "orders/shardId-000000000001", or "orders/" for any shard.
func (w *Watcher) Reported(subject string) error {
	looks := w.newest()
	if len(looks) == 0 {
		return errors.New("the watcher has not looked at the cluster")
	}
	if err := looks[len(looks)-1].names(subject); err != nil {
		return err
	}
	return w.cluster.Rules.page(looks)
}

// AwaitReport waits until the cluster reports harm to a subject, as for Reported.
func (w *Watcher) AwaitReport(ctx context.Context, subject string) error {
	w.look(ctx) // rates must not include earlier faults
	return w.await(ctx, func(look) error { return w.Reported(subject) })
}

// Follow waits until a finding advises a command, such as "cluster recover". It passes the advised
// arguments to run, which adds what an operator would confirm. Then it waits until no finding advises
// the command. Follow first lets all promised repairs happen, so that the command can't do their work.
func (w *Watcher) Follow(ctx context.Context, command string, run func(args []string) error) error {
	var args []string
	if err := w.await(ctx, func(l look) error {
		if args = l.advised(command); args == nil {
			return fmt.Errorf("%w: no finding advises %q: %v", ErrAdvice, command, l.findings)
		}
		return l.promised()
	}); err != nil {
		return err
	}
	if err := run(args); err != nil {
		return fmt.Errorf("%w: %q: %w", ErrAdvice, args, err)
	}
	return w.await(ctx, func(l look) error {
		if l.advised(command) != nil {
			return fmt.Errorf("%w: after %q: %v", ErrAdvice, args, l.findings)
		}
		return nil
	})
}

// Cured waits until the cluster has no finding, not even a note, and no alert's condition holds. The
// caller has ended all faults. A finding or an alert may remain if its text or name matches one of the
// regular expressions in except.
//
// Alerts get only metrics from after the cure. So an alert about the last minutes, such as for restarts,
// remains only if its cause goes on.
func (w *Watcher) Cured(ctx context.Context, except ...string) error {
	mayRemain := func(text string) bool {
		return circumstances.MatchString(text) || reminders.MatchString(text) ||
			slices.ContainsFunc(except, func(e string) bool { return regexp.MustCompile(e).MatchString(text) })
	}
	w.look(ctx)
	return w.await(ctx, func(l look) error {
		l.findings = slices.DeleteFunc(slices.Clone(l.findings), func(f finding) bool {
			return mayRemain(f.What) || mayRemain(f.Consumer.String())
		})
		if err := l.promised(); err != nil {
			return err
		}
		if len(l.findings) > 0 {
			return fmt.Errorf("%w: %v", ErrRemains, l.findings)
		}
		alerts, err := w.cluster.Rules.holding(w.newest())
		if alerts = slices.DeleteFunc(alerts, func(a alert) bool { return mayRemain(a.name) }); len(alerts) > 0 {
			return fmt.Errorf("%w: %v", ErrRemains, alerts)
		}
		return err
	})
}
