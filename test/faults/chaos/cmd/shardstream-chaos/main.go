//go:build linux

// Command shardstream-chaos breaks clusters of real processes and checks what their clients
// saw.
//
//	go run ./test/faults/chaos/cmd/shardstream-chaos --hours 0.5 --report chaos.html
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"shardstream/test/faults/chaos/report"
	"shardstream/test/faults/chaos/run"
	"shardstream/test/harness/mutants"
	"shardstream/test/harness/verdict"
)

func main() { os.Exit(command(os.Args[1:])) }

type options struct {
	hours, length    float64
	seed             uint64
	nemeses, program string
	report, dir      string
	brokers, writers int
	shards           int
	once, verbose    bool
	insecure         bool
	leases, mappings bool
	queues, aim      bool
	auto             bool
	acknowledge      string
	leaders          string
	saboteurs        string
	before           string
	probe, healing   time.Duration
	root             string // of the repository
}

func command(args []string) int {
	var o options
	f := flag.NewFlagSet("shardstream-chaos", flag.ContinueOnError)
	f.Float64Var(&o.hours, "hours", 0.5, "how long to run")
	f.Float64Var(&o.length, "length", 40, "how long a nemesis causes faults in an episode, in seconds")
	f.Uint64Var(&o.seed, "seed", 0, "seed of all random choices; 0 chooses one and prints it")
	f.StringVar(&o.nemeses, "nemesis", "", "use only these nemeses, separated by commas; \"list\" prints all")
	f.StringVar(&o.program, "program", "", "binary to test; built from this repository if empty")
	f.StringVar(&o.report, "report", "chaos.html", "file for the page with all time lines")
	f.StringVar(&o.dir, "dir", "", "directory for logs and data of failed episodes; a temporary one if empty")
	f.IntVar(&o.brokers, "brokers", 3, "number of brokers")
	f.IntVar(&o.shards, "shards", 4, "number of shards that the stream has at first")
	f.IntVar(&o.writers, "writers", 4, "number of writers")
	f.BoolVar(&o.once, "once", false, "run each nemesis once, whatever --hours is")
	f.StringVar(&o.saboteurs, "saboteurs", "", "check that the run detects builds that lack one protection each: \"all\", or names separated by commas; \"list\" prints all")
	f.DurationVar(&o.probe, "probe", 500*time.Millisecond, "time between two puts to each shard through each gateway, which measure how long shards accept no writes")
	f.DurationVar(&o.healing, "healing", run.DefaultHealing, "time limit for the cluster to become healthy, and for each step of the nemeses lasting-*")
	f.StringVar(&o.before, "before", "", "binary of the previous release, for nemeses that update the cluster")
	f.BoolVar(&o.insecure, "insecure", false, "run without TLS between the nodes")
	f.BoolVar(&o.queues, "queues", false, "add a queue and its workers")
	f.BoolVar(&o.leases, "leases", false, "add clients of the lease store")
	f.BoolVar(&o.mappings, "mappings", false, "add event source mappings; the nemeses mapping-* always have them")
	f.BoolVar(&o.aim, "aim", true, "faults prefer the leader of the queue, the lease store or the stream to a random broker")
	f.StringVar(&o.acknowledge, "acknowledge", cmp.Or(os.Getenv("SHARDSTREAM_ACKNOWLEDGE"), "all"), "the brokers' --acknowledge: all or two; if empty, each episode's seed chooses ($SHARDSTREAM_ACKNOWLEDGE)")
	f.StringVar(&o.leaders, "leaders", os.Getenv("SHARDSTREAM_LEADERS"), "the brokers' --leaders: by-load or spread; if empty, each episode's seed chooses ($SHARDSTREAM_LEADERS)")
	f.BoolVar(&o.auto, "auto", false, "use an on-demand stream with the RecordDistributionStrategy AUTO")
	f.BoolVar(&o.verbose, "v", false, "print each event")
	if err := f.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return 0
		}
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	failed, err := o.run(ctx)
	switch {
	case err != nil:
		fmt.Fprintln(os.Stderr, "shardstream-chaos:", err)
		return 2
	case failed:
		return 1
	}
	return 0
}

func (o options) run(ctx context.Context) (failed bool, err error) {
	if o.saboteurs == "list" {
		return false, listSaboteurs(ctx)
	}
	chosen, err := o.choose()
	if err != nil || chosen == nil {
		return false, err
	}
	if os.Getuid() != 0 {
		return false, errors.New("it needs root for network namespaces and mounts")
	}
	if o.seed == 0 {
		o.seed = rand.Uint64N(1_000_000)
	}
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "shardstream-chaos-"); err != nil {
			return false, err
		}
	}
	cfg := o.config()
	if err := o.buildPrograms(ctx, &cfg); err != nil {
		return false, err
	}
	o.root, err = repositoryRoot(ctx)
	if err != nil {
		return false, err
	}
	cfg.Rules, err = verdict.LoadRules(o.root)
	if errors.Is(err, exec.ErrNotFound) {
		fmt.Println("NOTE: the alerts are not checked:", err)
	} else if err != nil {
		return false, err
	}
	if o.saboteurs != "" {
		return o.sabotage(ctx, cfg)
	}
	if slices.ContainsFunc(chosen, func(n run.Nemesis) bool { return n.Needs == run.Clocks }) {
		cfg.Clocks, err = o.buildMutant(ctx, run.SetClocks)
		if err != nil {
			return false, err
		}
	}
	results, failed, err := o.runEpisodes(ctx, cfg, playable(cfg, chosen))
	if err != nil {
		return failed, err
	}
	return failed, o.summarize(results, failed)
}

// config returns the configuration of the episodes, as far as the flags give it.
func (o options) config() run.Config {
	cfg := run.Config{
		Dir: o.dir, Program: o.program, Before: o.before,
		Brokers: o.brokers, Shards: int32(o.shards), Writers: o.writers,
		Length: time.Duration(o.length * float64(time.Second)), Probe: o.probe, Healing: o.healing,
		Insecure: o.insecure, Aim: o.aim, Acknowledge: o.acknowledge, Leaders: o.leaders,
		Queues: o.queues, Leases: o.leases, Auto: o.auto, Mappings: o.mappings,
	}
	if o.verbose {
		cfg.Tell = func(s string) { fmt.Println("  ", s) }
	}
	return cfg
}

// buildPrograms builds powerfs, and the program to test unless --program or --saboteurs provides it.
func (o options) buildPrograms(ctx context.Context, cfg *run.Config) (err error) {
	if o.program == "" && o.saboteurs == "" {
		cfg.Program, err = build(ctx, o.dir, "shardstream/cmd/shardstream")
		if err != nil {
			return err
		}
	}
	cfg.PowerFS, err = build(ctx, o.dir, "shardstream/test/faults/chaos/powerfs/cmd/powerfs")
	return err
}

func repositoryRoot(ctx context.Context) (string, error) {
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("start it in the repository, because it builds from there: %w", err)
	}
	return strings.TrimSpace(string(root)), nil
}

// playable returns the nemeses that can run with cfg, and prints why the others are skipped.
func playable(cfg run.Config, chosen []run.Nemesis) (nemeses []run.Nemesis) {
	for _, n := range chosen {
		if cfg.Playable(n) {
			nemeses = append(nemeses, n)
		} else {
			fmt.Printf("%s is skipped: it needs %s\n", n.Name, n.Needs)
		}
	}
	return nemeses
}

// runEpisodes runs the nemeses in turn until the time is over, or each of them once. It writes the report after
// each episode.
func (o options) runEpisodes(ctx context.Context, cfg run.Config, chosen []run.Nemesis) (results []*run.Result, failed bool, err error) {
	fmt.Printf("seed %d, %d nemeses\n", o.seed, len(chosen))
	end := time.Now().Add(time.Duration(o.hours * float64(time.Hour)))
	unplayed := 0 // episodes in a row that could not run
	for i := 0; ctx.Err() == nil && (o.once && i < len(chosen) || !o.once && time.Now().Before(end)); i++ {
		n, seed := chosen[i%len(chosen)], o.seed+uint64(i)
		r, err := run.Episode(ctx, cfg, n, seed)
		if ctx.Err() != nil {
			break // the result of an interrupted episode means nothing
		}
		if err != nil {
			failed = true
			fmt.Printf("%-20s seed %-8d could not run: %v\n", n.Name, seed, err)
			unplayed++
			if unplayed > 3 {
				return results, true, errors.New("no episode can run")
			}
			continue
		}
		unplayed = 0
		results = append(results, r)
		failed = failed || !r.OK()
		printResult(r)
		if err := o.write(results); err != nil {
			return results, failed, err
		}
	}
	return results, failed, nil
}

// summarize prints the table of results. It removes the directory unless it has evidence.
func (o options) summarize(results []*run.Result, failed bool) error {
	fmt.Println()
	if err := report.Table(os.Stdout, results); err != nil {
		return err
	}
	fmt.Println("\ntime lines:", o.report)
	if !slices.ContainsFunc(results, func(r *run.Result) bool { return r.Dir != "" }) && !failed {
		return os.RemoveAll(o.dir)
	}
	fmt.Println("logs of long stalls, and logs and data of failures:", o.dir)
	return nil
}

// choose returns the nemeses that --nemesis names. For "list", it prints all nemeses and returns
// nil.
func (o options) choose() ([]run.Nemesis, error) {
	all := run.Nemeses()
	if o.nemeses == "" {
		return all, nil
	}
	if o.nemeses == "list" {
		for _, n := range all {
			fmt.Printf("%-20s %s\n", n.Name, n.What)
		}
		return nil, nil
	}
	var chosen []run.Nemesis
	for name := range strings.SplitSeq(o.nemeses, ",") {
		n, ok := nemesis(name)
		if !ok {
			return nil, fmt.Errorf("there is no nemesis %q; --nemesis list prints all", name)
		}
		chosen = append(chosen, n)
	}
	return chosen, nil
}

func printResult(r *run.Result) {
	outcome := "ok"
	if !r.OK() {
		outcome = "FAILED"
	}
	fmt.Printf("%-20s seed %-8d %-12s TLS %-3s %3d faults %7d put %6d unknown, without writes %8s, of that with a majority %6s, machine %3.0f%%, load %q: %s\n",
		r.Nemesis, r.Seed, r.Settings, r.TLS, r.Strikes, r.Put, r.Unknown, r.LongestGap.Round(time.Millisecond), r.LongestStall, 100*r.Pace, r.Load, outcome)
	if r.Outages > 0 {
		fmt.Printf("    outages that the cluster had to report: %d\n", r.Outages)
	}
	if r.Leases.Calls > 0 {
		fmt.Printf("    leases: %+v\n", r.Leases)
	}
	if r.Mappings.Calls > 0 {
		fmt.Printf("    mappings: %+v\n", r.Mappings)
	}
	if r.Queue != nil {
		fmt.Printf("    queue: %+v, longest stall %s\n", *r.Queue, r.QueueStall)
	}
	for _, p := range r.Problems {
		fmt.Println("    problem:", p)
	}
	for _, c := range r.Complaints {
		fmt.Println("    complaint:", c)
	}
	for i, v := range r.Violations {
		if i < 10 {
			fmt.Printf("    %s: %s\n", v.Check, v.Text)
		}
	}
	if r.Dir != "" {
		fmt.Println("    counts:", r.Counts, "kept:", r.Dir)
	}
}

func (o options) write(results []*run.Result) error {
	f, err := os.Create(o.report)
	if err != nil {
		return err
	}
	return errors.Join(report.HTML(f, fmt.Sprintf("Shardstream under faults, seed %d, --acknowledge %s", o.seed, cmp.Or(o.acknowledge, "all and two")), results), f.Close())
}

func (o options) buildMutant(ctx context.Context, m mutants.Mutant) (string, error) {
	dir := filepath.Join(o.dir, m.Name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	overlay, err := m.Overlay(o.root, dir)
	if err != nil {
		return "", err
	}
	return build(ctx, dir, "shardstream/cmd/shardstream", "-overlay", overlay)
}

func build(ctx context.Context, dir, pkg string, flags ...string) (string, error) {
	to := filepath.Join(dir, filepath.Base(pkg))
	out, err := exec.CommandContext(ctx, "go", append(append([]string{"build"}, flags...), "-o", to, pkg)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", pkg, err, out)
	}
	return to, nil
}
