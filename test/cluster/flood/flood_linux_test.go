package flood

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

var (
	program = os.Getenv("SHARDSTREAM_PROGRAM")
	long    = form.Long()
)

// maxMemory is the limit in MiB for the program's peak resident memory.
const maxMemory = 1024

func TestMain(m *testing.M) {
	var target string
	var index, process, conns int
	if _, err := fmt.Sscan(os.Getenv("SHARDSTREAM_ATTACK"), &target, &index, &process, &conns); err == nil {
		floods[index].run(target, process, conns)
		return
	}
	form.SlowSuite()
	_ = os.Unsetenv("GOGC") // the limit is for the default
	if program != "" {
		os.Exit(m.Run())
	}
	os.Exit(proctest.Run(&program, m.Run))
}

// clients are well-behaved. Each sends one signed put at a time, and retries once.
var clients = []struct {
	name      string
	size      int
	reconnect bool
	pause     time.Duration
}{
	{"32 KiB, one connection", 32 << 10, false, 10 * time.Millisecond},
	{"1 KiB, new connections", 1 << 10, true, 10 * time.Millisecond},
	{"128 KiB, new connections", 128 << 10, true, 20 * time.Millisecond},
}

// TestFloods checks that puts succeed and memory stays limited during each flood. The short form uses
// a twentieth of the connections.
func TestFloods(t *testing.T) {
	table := "| flood | connections | achieved: connects, MiB in finished writes | peak RSS, MiB |"
	for _, c := range clients {
		table += " " + c.name + " |"
	}
	table += "\n|" + strings.Repeat(" --- |", 4+len(clients))
	for i, f := range floods {
		t.Run(f.name, func(t *testing.T) {
			if !long {
				t.Parallel()
			}
			if row := measureFlood(t, i); long {
				table += "\n" + row
			}
		})
	}
	if long {
		fmt.Printf("\nClients: p99 in ms before → in the first 3 s → in the next 7 s (puts during the flood/retried/failed).\n\n%s\n\n", table)
	}
}

// measureFlood runs a flood against a new server, and returns its row of the table.
func measureFlood(t *testing.T, index int) string {
	if long {
		t.Setenv("TMPDIR", "/dev/shm") // keeps the disk's latency out of the figures
	}
	dir := t.TempDir()
	keys := filepath.Join(dir, "keys.yaml")
	must(t, os.WriteFile(keys, []byte("keys: [{access-key: dev, secret-key: s}]"), 0o600))
	server := proctest.Start(t, "dev", filepath.Join(dir, "log"), exec.Command(program, "dev", "--data-dir", filepath.Join(dir, "data"),
		"--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--transition-delay", "0", "--auth", "sigv4", "--credentials", keys))
	endpoint := server.Banner(t, "endpoint")
	var sdks []*kinesis.Client
	for _, c := range clients {
		sdks = append(sdks, proctest.Client(endpoint, &http.Client{Transport: &http.Transport{DisableKeepAlives: c.reconnect}}, func(o *kinesis.Options) {
			o.Retryer = retry.NewStandard(func(r *retry.StandardOptions) {
				r.MaxAttempts, r.MaxBackoff, r.RetryCost = 2, time.Millisecond, 0
			})
		}))
	}
	proctest.CreateStream(t, sdks[0], "s", 32)
	f, calm, onset, steady := floods[index], 2*time.Second, 3*time.Second, 7*time.Second
	if !long {
		f.conns, calm, onset, steady = f.conns/20, 0, 0, 100*time.Millisecond
	}
	before, memoryBefore := putFor(t, sdks, calm), peakMemory(t, server)
	inputs := make(map[*proctest.Process]io.Closer)
	for process := range attackers {
		cmd := exec.Command(os.Args[0])
		if long { // real attackers do not use the server's processors
			cmd = exec.Command("nice", "-n", "10", os.Args[0])
		}
		cmd.Env = append(os.Environ(), fmt.Sprintf("SHARDSTREAM_ATTACK=%s %d %d %d", strings.TrimPrefix(endpoint, "http://"), index, process, f.conns))
		input, err := cmd.StdinPipe() // ends the attacker if this process dies
		must(t, err)
		attacker := proctest.Start(t, "attacker", filepath.Join(dir, fmt.Sprint("attacker", process)), cmd)
		inputs[attacker] = input
		if !long { // the long form also measures the flood's beginning
			proctest.Eventually(t, func() error {
				_, err := fmt.Sscanf(attacker.Output(), "attacking")
				return err
			})
		}
	}
	first, during, memory := putFor(t, sdks, onset), putFor(t, sdks, steady), peakMemory(t, server)
	if memory > maxMemory {
		t.Errorf("the program used %d MiB, want at most %d", memory, maxMemory)
	}
	var connects, bytes int
	for attacker, input := range inputs {
		must(t, attacker.Err())
		must(t, input.Close())
		var c, b int
		proctest.Eventually(t, func() error {
			_, counts, _ := strings.Cut(attacker.Output(), "achieved")
			_, err := fmt.Sscan(counts, &c, &b)
			return err
		})
		connects, bytes = connects+c, bytes+b
	}
	row := fmt.Sprintf("| %s | %d | %d, %d | %d → %d |", f.name, f.conns, connects, bytes>>20, memoryBefore, memory)
	for i, r := range during {
		o := first[i]
		row += fmt.Sprintf(" %.0f → %.0f → %.0f (%d/%d/%d) |", before[i].p99(), o.p99(), r.p99(), len(o.times)+len(r.times), o.retried+r.retried, o.failed+r.failed)
	}
	return row
}

type result struct {
	times           []time.Duration
	retried, failed int
}

// p99 returns milliseconds.
func (r result) p99() float64 {
	slices.Sort(r.times)
	return r.times[len(r.times)*99/100].Seconds() * 1000
}

// putFor lets each client put records for d, and at least once.
func putFor(t *testing.T, sdks []*kinesis.Client, d time.Duration) []result {
	end, grace := time.Now().Add(d), proctest.MaxWait
	if long {
		grace = 8 * time.Second
	}
	ctx, cancel := context.WithDeadline(t.Context(), end.Add(grace))
	defer cancel()
	results := make([]result, len(clients))
	var running sync.WaitGroup
	for i, c := range clients {
		running.Go(func() {
			for r := &results[i]; len(r.times) == 0 || time.Now().Before(end); time.Sleep(c.pause) {
				began := time.Now()
				out, err := sdks[i].PutRecord(ctx, &kinesis.PutRecordInput{StreamName: new("s"), PartitionKey: new(rand.Text()), Data: zeros[:c.size]})
				r.times = append(r.times, time.Since(began))
				if err == nil {
					attempts, _ := retry.GetAttemptResults(out.ResultMetadata)
					r.retried += len(attempts.Results) - 1
				} else if r.failed++; r.failed == 1 {
					t.Errorf("%s: %v", c.name, err)
				}
			}
		})
	}
	running.Wait()
	return results
}

// peakMemory returns the largest resident memory that a process has had, in MiB.
func peakMemory(t *testing.T, p *proctest.Process) (n int) {
	must(t, p.Err())
	n, err := proctest.PeakMemory(p.Cmd.Process.Pid)
	must(t, err)
	return n >> 20
}

var must = testkit.Must
