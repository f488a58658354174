// Command commands times put, tail and search on a single node, and prints ratios that hold within one run.
//
// Each round starts a new node of each release, so that a release's commands run against its own server.
package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"shardstream/test/harness/proctest"
)

var (
	current = flag.String("shardstream", "bin/shardstream", "the program to measure")
	before  = flag.String("before", "", "the release to compare put with")
	records = flag.Int("records", 500_000, "the number of records")
	rounds  = flag.Int("rounds", 3, "the number of runs of each command; the median counts")
)

// The names of the timed commands. Those of the earlier release have the suffix ofBefore.
const (
	putRandom  = "put, random keys"
	putHashed  = "put, no key option"
	putOneKey  = "put, one key"
	putExport  = "put --format export"
	countBy    = "search --count-by"
	countMany  = "search --count-by, 50,000 values"
	where      = "search --where"
	searchJSON = "search --json"
	tailJSON   = "tail --json"

	ofBefore = " (before)"
)

// comparisons lists the rows of the result. A target is the highest ratio of the two times.
var comparisons = []struct {
	command, baseline string
	target            float64
}{
	{countBy, where, 2},
	{countMany, where, 2},
	{searchJSON, tailJSON, 1.2},
	{putRandom, putRandom + ofBefore, 0.5},
	{putHashed, putHashed + ofBefore, 0.5},
	{putExport, putExport + ofBefore, 0.5},
	{putOneKey, putOneKey + ofBefore, 1},
}

// A timing has a command's elapsed time, and the CPU time of the command and the node.
type timing struct{ elapsed, cpu time.Duration }

type bench struct {
	dir, lines, export string
	timings            map[string][]timing
}

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	if *before == "" {
		return errors.New("-before must name the program of an earlier release")
	}
	dir, err := os.MkdirTemp("", "bench-commands")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	b := &bench{dir: dir, lines: filepath.Join(dir, "lines"), export: filepath.Join(dir, "export"), timings: map[string][]timing{}}
	size, err := writeLines(b.lines)
	if err != nil {
		return err
	}
	for range *rounds {
		if err := b.round(ctx, *current, ""); err != nil {
			return err
		}
		if err := b.round(ctx, *before, ofBefore); err != nil {
			return err
		}
	}
	fmt.Printf("%d records (%d MiB), 4 shards, median of %d rounds\n\n", *records, size>>20, *rounds)
	return b.print()
}

// writeLines writes orders as JSON lines of about 185 bytes, and returns their size.
func writeLines(path string) (int, error) {
	random := rand.New(rand.NewPCG(1, 1))
	var lines []byte
	for i := range *records {
		lines = fmt.Appendf(lines, `{"id":%d,"user":"user-%d","status":%q,"total":%.2f,"page":"/shop/items/%d","note":"%016x%016x%016x%016x%016x"}`+"\n",
			i, random.IntN(1000), []string{"new", "paid", "sent"}[random.IntN(3)], 100*random.Float64(), random.IntN(50_000),
			random.Uint64(), random.Uint64(), random.Uint64(), random.Uint64(), random.Uint64())
	}
	return len(lines), os.WriteFile(path, lines, 0o600)
}

// round times the commands of one program against a new node. It times the reads, and writes the export, only for this build.
func (b *bench) round(ctx context.Context, program, suffix string) error {
	data := filepath.Join(b.dir, "data")
	defer os.RemoveAll(data)
	n, err := startNode(ctx, program, data)
	if err != nil {
		return err
	}
	defer n.stop()
	type step struct {
		name, output string
		args         []string
	}
	steps := []step{
		{putRandom, os.DevNull, []string{"put", "random", b.lines, "--key-random"}},
		{putHashed, os.DevNull, []string{"put", "hashed", b.lines}},
		{putOneKey, os.DevNull, []string{"put", "one", b.lines, "--partition-key", "k"}},
	}
	if suffix == "" {
		steps = append(steps,
			step{where, os.DevNull, []string{"search", "random", "--where", "user = user-7"}},
			step{countBy, os.DevNull, []string{"search", "random", "--count-by", "user"}},
			step{countMany, os.DevNull, []string{"search", "random", "--count-by", "page"}},
			step{searchJSON, b.export, []string{"search", "random", "--json"}},
			step{tailJSON, b.export, []string{"tail", "random", "--from", "trim-horizon", "--no-follow", "--json"}})
	}
	for _, s := range append(steps, step{putExport, os.DevNull, []string{"put", "copy", b.export, "--format", "export"}}) {
		t, err := n.time(ctx, s.output, s.args)
		if err != nil {
			return fmt.Errorf("%s%s: %w", s.name, suffix, err)
		}
		b.timings[s.name+suffix] = append(b.timings[s.name+suffix], t)
	}
	return nil
}

func (b *bench) print() error {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "COMMAND\tTIME\tBASELINE\tTIME\tRATIO\tTARGET\tCPU RATIO")
	for _, c := range comparisons {
		t, base := b.median(c.command), b.median(c.baseline)
		ratio, verdict := t.elapsed.Seconds()/base.elapsed.Seconds(), "met"
		if ratio > c.target {
			verdict = "MISSED"
		}
		fmt.Fprintf(w, "%s\t%.2f s\t%s\t%.2f s\t%.2f\tat most %.1f: %s\t%.2f\n",
			c.command, t.elapsed.Seconds(), c.baseline, base.elapsed.Seconds(), ratio, c.target, verdict, t.cpu.Seconds()/base.cpu.Seconds())
	}
	return w.Flush()
}

func (b *bench) median(name string) timing {
	all := slices.SortedFunc(slices.Values(b.timings[name]), func(x, y timing) int { return cmp.Compare(x.elapsed, y.elapsed) })
	return all[len(all)/2]
}

// A node is a running `shardstream dev`.
type node struct {
	cmd      *exec.Cmd
	endpoint string
}

func startNode(ctx context.Context, program, data string) (*node, error) {
	n := &node{cmd: exec.CommandContext(ctx, program, "dev", "--data-dir", data, "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0",
		"--transition-delay", "0s", "--stream", "random:4,hashed:4,one:4,copy:4")}
	stdout, err := n.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := n.cmd.Start(); err != nil {
		return nil, err
	}
	for banner := bufio.NewScanner(stdout); banner.Scan(); {
		if endpoint, ok := strings.CutPrefix(banner.Text(), "endpoint: "); ok {
			n.endpoint = endpoint
			return n, nil
		}
	}
	return nil, fmt.Errorf("%s dev has ended without an endpoint: %v", program, n.cmd.Wait())
}

func (n *node) stop() {
	_ = n.cmd.Process.Kill() // fails only if the node has ended
	_ = n.cmd.Wait()
}

// time runs a client command of the node's program, and writes its output to a file.
func (n *node) time(ctx context.Context, output string, args []string) (timing, error) {
	stdout, err := os.Create(output)
	if err != nil {
		return timing{}, err
	}
	defer stdout.Close()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, n.cmd.Path, append(args, "--endpoint", n.endpoint)...)
	cmd.Stdout, cmd.Stderr, cmd.Env = stdout, &stderr, proctest.ClientEnv("bench", "bench")
	syscall.Sync()                                        // earlier commands must not cost this one disk time
	nodeBefore, _, _ := proctest.Usage(n.cmd.Process.Pid) // 0 except on Linux
	began := time.Now()
	if err := cmd.Run(); err != nil {
		return timing{}, fmt.Errorf("%w: %s", err, &stderr)
	}
	elapsed := time.Since(began)
	nodeAfter, _, _ := proctest.Usage(n.cmd.Process.Pid)
	return timing{elapsed, cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime() + nodeAfter - nodeBefore}, nil
}
