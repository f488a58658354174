//go:build linux

// Package run runs episodes. An episode has a new cluster, clients, and one nemesis that
// causes faults again and again. Then everything is healed, and the judge checks what the
// clients got.
package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/load"
	"shardstream/test/harness/datadir"
	"shardstream/test/harness/verdict"
)

// DefaultHealing is the default of Config.Healing.
const DefaultHealing = 90 * time.Second

type Config struct {
	Dir     string // gets one directory per episode, kept only after a failure or a long stall
	Program string // the binary to test
	Clocks  string // the binary with SetClocks; "" if there is none
	Before  string // the binary of the previous release; "" if there is none
	PowerFS string // the binary of powerfs; "" for disks without faults
	Brokers int
	Shards  int32
	Writers int
	Length  time.Duration  // how long the nemesis causes faults
	Healing time.Duration  // how long the cluster may take to become healthy afterwards
	Probe   time.Duration  // see load.Config
	Tell    func(string)   // gets a line for each event; may be nil
	Rules   *verdict.Rules // nil: alerts are not checked

	Insecure bool // turns off TLS between the nodes
	Aim      bool // faults prefer the leader of the queue, the lease store or the stream to a random broker

	// Acknowledge and Leaders are the values of the brokers' flags. If one is empty, the seed chooses it.
	Acknowledge, Leaders string

	// Episodes that start with the previous release ignore these options.
	Queues bool // adds a queue and its workers
	Leases bool // adds clients of the lease store
	Auto   bool // see load.Style
	// Mappings adds event source mappings, except with wrong clocks: a window could then stay open for days.
	Mappings bool
}

type Result struct {
	Nemesis, What string
	Seed          uint64
	Load          string    // the load.Style
	Settings      string    // the values of --acknowledge and --leaders at the start
	TLS           string    // between the nodes: "on" or "off"
	Started       time.Time // time 0 of the events
	Took          time.Duration
	Strikes       int // number of faults
	Outages       int // clients that failed for so long that the cluster had to report it
	Put           int // records
	Acknowledged  int
	Unknown       int
	Read          int                // records, by all readers
	StreamCalls   int                // calls that create, delete and describe streams
	Queue         *judge.QueueTotals // nil without a queue
	QueueStall    time.Duration      // longest time without deliveries while a majority of the brokers could serve
	Leases        LeaseTotals
	Mappings      MappingTotals
	Counts        map[string]int
	Violations    []judge.Violation
	Complaints    []string // errors that no client should get
	Problems      []string // such as: the cluster did not heal, or a process ended by itself
	LongestGap    time.Duration
	LongestStall  time.Duration   // longest time without writes while a majority of the brokers could serve
	Pace          float64         // share of the pace clock's beats that were on time
	Failovers     []time.Duration // for each shard of a killed or paused leader: the time until it accepted writes again
	Events        []Event
	Timeline      []Second
	Dir           string // has the logs, and the data if the episode failed; "" if nothing was kept
}

// Second is what happened in one second of an episode.
type Second struct {
	Acknowledged, Unknown int           // records
	Median, Longest       time.Duration // of requests that ended in this second
}

// Playable reports whether the configuration has what a nemesis needs.
func (c Config) Playable(n Nemesis) bool {
	switch n.Needs {
	case Disks:
		return c.PowerFS != ""
	case Clocks:
		return c.Clocks != ""
	case Previous:
		return c.Before != ""
	case TLS:
		return !c.Insecure
	}
	return true
}

// OK reports whether the episode found no fault in the program.
func (r *Result) OK() bool {
	return len(r.Violations) == 0 && len(r.Complaints) == 0 && len(r.Problems) == 0
}

const stream = "chaos"

// Episode runs one nemesis. It returns an error if the episode could not run.
func Episode(ctx context.Context, cfg Config, n Nemesis, seed uint64) (*Result, error) {
	started := time.Now()
	cfg.Shards, cfg.Healing = cmp.Or(n.Shards, cfg.Shards), cmp.Or(cfg.Healing, DefaultHealing)
	cfg.Brokers = cmp.Or(n.Brokers, cfg.Brokers)
	style, settings := drawStyle(cfg, n, seed), drawSettings(cfg, n, seed)
	r := &Result{Nemesis: n.Name, What: n.What, Seed: seed, Load: style.String(), Settings: settings.String(), TLS: "off"}
	dir := filepath.Join(cfg.Dir, fmt.Sprintf("%s-%d", n.Name, seed))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	starting, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	l, err := lab.New(starting, labConfig(cfg, n, seed, dir, style, settings))
	if err != nil {
		return nil, fmt.Errorf("starting the cluster (see %s): %w", dir, err)
	}
	defer l.Close()
	if l.TLS {
		r.TLS = "on"
	}
	condition, err := newCondition(l, dir)
	if err != nil {
		return nil, err
	}
	defer condition.pace.Stop()
	events := &Events{started: started, tell: cfg.Tell}
	w := &World{Lab: l, Rand: rand.New(rand.NewPCG(seed, 1)), Events: events, condition: condition, cfg: cfg, dir: dir}
	w.watcher = watch(ctx, l, cfg.Rules)
	defer w.watcher.Stop()

	clients, err := load.New(starting, w.loadConfig(n, seed, style))
	if err != nil {
		return nil, err
	}
	w.attachClients(clients, seed)
	if style.Mappings {
		stop, err := w.serveFunctions(clients.Functions())
		if err != nil {
			return nil, err
		}
		defer stop()
	}
	if settings.acknowledge == "two" && n.Needs != Previous { // a program ignores variables that it does not know
		if err := l.AwaitTwo(starting, stream); err != nil {
			return nil, err
		}
	}
	if err := w.chooseTargets(starting, clients, style); err != nil {
		return nil, err
	}
	if settings.compression != "" {
		if err := l.SetCompression(starting, stream, settings.compression); err != nil {
			return nil, err
		}
	}

	clients.Start(ctx)
	w.strike(ctx, cfg, n, r)
	uncured := w.settle(ctx, clients, n, r)
	_ = condition.pace.Stop() // an error from closing the clock's file does not matter

	if settings.compression != "" && !w.hasCompressedBatch() {
		r.Problems = append(r.Problems, "no broker has a compressed batch")
	}
	r.addEvents(events, started, clients.Started())
	history := clients.History()
	if condition.clocksLost {
		history.StartedMs = 0
	}
	r.judgeSafety(w, n, clients, history, uncured)
	r.judgeAvailability(w, n, clients, history)
	if style.Leases {
		r.judgeLeases(clients.LeaseOps(), condition.writable, maxStall+n.Stall)
	}
	return r, r.keepOrRemove(l, dir)
}

func (w *World) hasCompressedBatch() bool {
	return slices.ContainsFunc(w.Brokers, func(b *lab.Broker) bool { return datadir.HasCompressed(b.Disk.Path()) })
}

// addEvents adds the events of an episode that began at started. Their times then count from the start of the
// clients, like those of the history.
func (r *Result) addEvents(events *Events, started, clientsStarted time.Time) {
	r.Events, r.Took, r.Started = events.All(), time.Since(started), clientsStarted
	for i := range r.Events {
		r.Events[i].At -= clientsStarted.Sub(started)
	}
}

// judgeSafety checks what the clients got, and what the cluster reported. uncured is the result of settle.
func (r *Result) judgeSafety(w *World, n Nemesis, clients *load.Load, h *judge.History, uncured error) {
	r.Put, r.Acknowledged, r.Unknown = clients.Counts()
	r.Complaints = clients.Complaints()
	r.addMappings(h, n, w.finished)
	r.Violations, r.Counts = h.Check()
	r.wrongVerdict(uncured)
	r.wrongVerdict(w.unreported)
	r.judgeVerdict(w.watcher)
	ops := clients.StreamOps()
	r.StreamCalls = len(ops)
	if text := judge.CheckStreams(ops, time.Minute); text != "" {
		r.Counts[judge.Linearizable]++
		r.Violations = append(r.Violations, judge.Violation{Check: judge.Linearizable, Text: text})
	}
}

// judgeAvailability measures the progress of the stream and the queue, and looks for stalls.
func (r *Result) judgeAvailability(w *World, n Nemesis, clients *load.Load, h *judge.History) {
	r.measure(h)
	r.Pace = w.pace.Share()
	r.findStall(h, w.writable, clients.Started(), maxStall+n.Stall)
	if h.Queue != nil {
		r.Queue = new(h.QueueTotals())
		r.findQueueStall(h, w.writable, clients.Started(), maxQueueStall+n.Stall)
	}
	for _, reading := range h.Readings {
		r.Read += len(reading.Records)
	}
}

// keepOrRemove keeps the episode's directory after a failure, keeps only its logs after a long stall, and
// otherwise removes it.
func (r *Result) keepOrRemove(l *lab.Lab, dir string) error {
	if !r.OK() {
		r.Dir = dir
		return r.writeEvidence()
	}
	l.Close()
	if r.LongestStall < longStall && r.QueueStall < maxStall && r.Leases.Stall < longStall {
		return os.RemoveAll(dir)
	}
	r.Dir = dir
	return errors.Join(removeData(dir), r.writeEvidence())
}

// removeData removes the brokers' data and keeps the logs.
func removeData(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// writeEvidence writes episode.txt, which has the events and the findings.
func (r *Result) writeEvidence() error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, seed %d, %s, TLS %s, load: %s\nstarted %s\n\n", r.Nemesis, r.Seed, r.Settings, r.TLS, r.Load, r.Started.UTC().Format(time.RFC3339Nano))
	for _, e := range r.Events {
		fmt.Fprintf(&b, "%8.2fs  %s: %s %s\n", e.At.Seconds(), e.What, e.Whom, strings.Join(e.Led, " "))
	}
	for _, text := range append(r.Problems, r.Complaints...) {
		fmt.Fprintf(&b, "\n%s", text)
	}
	for _, v := range r.Violations {
		fmt.Fprintf(&b, "\n%s: %s", v.Check, v.Text)
	}
	fmt.Fprintf(&b, "\nlongest time without writes: %s, while a majority could serve: %s\n", r.LongestGap, r.LongestStall)
	return os.WriteFile(filepath.Join(r.Dir, "episode.txt"), []byte(b.String()), 0o644)
}

// strike causes faults until the time is over.
func (w *World) strike(ctx context.Context, cfg Config, n Nemesis, r *Result) {
	over, cancel := context.WithTimeout(ctx, cfg.Length)
	defer cancel()
	wait.For(over, time.Second) // the time line begins with a second without faults
	for w.aim(over); over.Err() == nil; w.aim(over) {
		if err := n.Strike(over, w); err != nil {
			w.Events.Add("failed", err.Error())
			r.Problems = append(r.Problems, fmt.Sprintf("%s could not be healed: %v", n.Name, err))
			return
		}
		w.recovered()
		r.Strikes++
		wait.For(over, w.span(200*time.Millisecond, 2*time.Second))
	}
}

// settle heals everything, waits until the cluster is healthy, checks that it accepts writes
// and reshards, reads every shard to its end, and drains the queue and the mappings. It returns an error if a finding or
// an alert remains.
func (w *World) settle(ctx context.Context, clients *load.Load, n Nemesis, r *Result) (uncured error) {
	problem := func(format string, args ...any) {
		r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
	}
	w.Events.Add("heal", "everything")
	w.Network.Heal()
	w.Pause(false)
	for _, b := range w.Brokers {
		b.Resume()
		if err := os.RemoveAll(clockFile(w.dir, b.Name)); err != nil {
			problem("%v", err)
		}
		if err := heal(b.Disk); err != nil {
			problem("the disk of %s could not be healed: %v", b.Name, err)
		}
	}
	healing, cancel := w.pace.WithTimeout(ctx, w.cfg.Healing)
	defer cancel()
	limit := 2 * time.Minute
	if err := w.awaitHealthy(healing); err != nil {
		limit = 20 * time.Second // waiting longer would not help now
		problem("the cluster did not become healthy: %v", err)
	}
	w.Events.Add("healthy", "cluster")
	writable, cancelWrites := w.pace.WithTimeout(ctx, min(limit, 30*time.Second))
	defer cancelWrites()
	if err := clients.Writable(writable); err != nil {
		problem("after that, %v", err)
	}
	if err := w.reshardable(writable); err != nil {
		problem("after that, the stream can't be resharded: %v", err)
	}
	clients.StopWriting()
	reading, cancelReads := w.pace.WithTimeout(ctx, limit)
	defer cancelReads()
	if err := clients.Finish(reading); err != nil {
		problem("%v", err)
	}
	served, missed := w.ZoneReads(reading)
	w.Events.Add("zone reads", fmt.Sprintf("%d served by followers, %d fell back to leaders", served, missed))
	if err := clients.FinishLeases(reading); err != nil {
		problem("%v", err)
	}
	draining, cancelDrain := w.pace.WithTimeout(ctx, min(limit, 30*time.Second))
	defer cancelDrain()
	if err := clients.Drain(draining); err != nil {
		problem("%v", err)
	}
	w.Events.Add("read to the end", "clients")
	clients.Stop()
	if err := w.finishMappings(ctx, limit); err != nil {
		problem("%v", err)
	}
	n.Leaves = append(w.awaitLosses(ctx), n.Leaves...)
	curing, cancelCure := w.pace.WithTimeout(ctx, limit)
	defer cancelCure()
	if w.clocksLost { // the records seem to be days old
		n.Leaves = append(n.Leaves, "^Shardstream(ReadersBehind|ConsumerBehind|.*RecordsAboutToExpire)$")
	}
	uncured = w.watcher.Cured(curing, n.Leaves...)
	w.watcher.Stop()
	w.Events.Add("verdict checked", "cluster")
	for _, p := range w.Processes() {
		for _, crash := range p.Crashes() {
			if !w.mayEnd(p) {
				problem("%s: %s", crash, p.LastLines(3))
			}
		}
	}
	if n.Check != nil {
		if text := n.Check(ctx, w); text != "" {
			problem("%s", text)
		}
	}
	if err := w.stopAll(ctx); err != nil {
		problem("%v", err)
	}
	return uncured
}

// reshardable retries a reshard until it succeeds or ctx ends.
func (w *World) reshardable(ctx context.Context) error {
	for {
		err := w.Reshard(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		wait.For(ctx, 200*time.Millisecond)
	}
}

// awaitHealthy starts brokers that are down, and waits until the cluster is healthy. It
// checks repeatedly, because a broker whose disk failed may take a moment to end.
func (w *World) awaitHealthy(ctx context.Context) error {
	var findings []error
	for {
		for _, b := range w.Brokers {
			if b.Running() {
				continue
			}
			w.Events.Add("start", b.Name)
			if err := b.Start(); err != nil {
				return err
			}
		}
		checking, cancel := w.pace.WithTimeout(ctx, 2*time.Second)
		err := w.Healthy(checking)
		cancel()
		if err == nil {
			return nil
		}
		findings = append(findings, err)
		if ctx.Err() != nil {
			return errors.Join(findings[max(0, len(findings)-3):]...)
		}
	}
}

// stopAll ends all processes with SIGTERM.
func (w *World) stopAll(ctx context.Context) error {
	ctx, cancel := w.within(ctx, time.Minute)
	defer cancel()
	var errs []error
	for _, p := range w.Processes() {
		errs = append(errs, p.Stop(ctx))
	}
	if err := errors.Join(errs...); err != nil {
		return errors.New(strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return nil
}
