package powerfs

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

const streamName = "powerless"

// dev is a run of `shardstream dev`.
type dev struct {
	*proctest.Process
	client *kinesis.Client
}

// launchDev starts a process, and does not wait until it serves.
func launchDev(t *testing.T, program, dir string) *dev {
	t.Helper()
	cmd := exec.Command(program, "dev", "--data-dir", dir, "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0",
		// With a delay of 0, calls would answer after their transitions, and faults would miss those.
		"--transition-delay", "1ns", "--journal-budget", strconv.Itoa(16<<20), "--tail-cache", strconv.Itoa(1<<20))
	return &dev{Process: proctest.Start(t, "dev", filepath.Join(t.TempDir(), "log"), cmd)}
}

func startDev(t *testing.T, program, dir string) *dev {
	t.Helper()
	d := launchDev(t, program, dir)
	d.client = proctest.Client(d.Banner(t, "endpoint"), &http.Client{Timeout: proctest.MaxWait})
	return d
}

func (d *dev) kill() {
	_ = d.Cmd.Process.Kill() // fails if a disk error has ended the process already
	<-d.Exited
}

// put puts batches until a record fails. Each writer has its own keys. A batch whose outcome is
// unknown is not retried.
func (d *dev) put(ctx context.Context, h *history.History, writer string, source *rand.Rand, acknowledged func(int)) {
	for n := 0; ; n++ {
		var entries []types.PutRecordsRequestEntry
		for i := range 1 + source.IntN(20) {
			entries = append(entries, types.PutRecordsRequestEntry{
				PartitionKey: aws.String(fmt.Sprintf("%s-key-%d", writer, i%3)),
				Data:         fmt.Appendf(nil, "%s-%d-%d-%s%0*d", writer, n, i, pack.Noise(source.IntN(4000)), n%2*1000, 0),
			})
		}
		stored := 0
		for _, err := range h.PutRecords(ctx, d.client, streamName, entries) {
			if err == nil {
				stored++
			}
		}
		acknowledged(stored)
		if stored < len(entries) {
			return
		}
	}
}

// streams records the calls that created and deleted streams.
type streams struct {
	next    int
	created map[string]bool // CreateStream succeeded
	deleted map[string]bool // true: DeleteStream succeeded; false: its outcome is unknown
}

func newStreams() *streams { return &streams{created: map[string]bool{}, deleted: map[string]bool{}} }

// comeAndGo creates streams, and deletes most of them, until a call fails, so that the power loss
// also affects the metadata.
func (d *dev) comeAndGo(ctx context.Context, s *streams) {
	for ; ; s.next++ {
		name := aws.String(fmt.Sprintf("stream-%d", s.next))
		if _, err := d.client.CreateStream(ctx, &kinesis.CreateStreamInput{StreamName: name, ShardCount: aws.Int32(1)}); err != nil {
			s.next++ // the stream may exist
			return
		}
		s.created[*name] = true
		w := kinesis.NewStreamExistsWaiter(d.client, func(o *kinesis.StreamExistsWaiterOptions) {
			o.MinDelay, o.MaxDelay = time.Millisecond, 10*time.Millisecond
		})
		if w.Wait(ctx, &kinesis.DescribeStreamInput{StreamName: name}, proctest.MaxWait) != nil {
			return
		}
		if s.next%10 == 0 {
			continue
		}
		s.deleted[*name] = false
		if _, err := d.client.DeleteStream(ctx, &kinesis.DeleteStreamInput{StreamName: name}); err != nil {
			return
		}
		s.deleted[*name] = true
	}
}

// violations returns the streams whose state does not fit the answers of the calls.
func (d *dev) violations(t *testing.T, s *streams) (bad []string) {
	t.Helper()
	exists := map[string]bool{}
	for list := kinesis.NewListStreamsPaginator(d.client, &kinesis.ListStreamsInput{}); list.HasMorePages(); {
		page, err := list.NextPage(t.Context())
		must(t, err)
		for _, summary := range page.StreamSummaries {
			exists[*summary.StreamName] = summary.StreamStatus != types.StreamStatusDeleting
		}
	}
	for name := range s.created {
		deleted, attempted := s.deleted[name]
		if exists[name] && deleted {
			bad = append(bad, name+" was deleted, but exists")
		}
		if !exists[name] && !attempted {
			bad = append(bad, name+" was created, but does not exist")
		}
	}
	return bad
}

// loadAndLose puts until count records are acknowledged, and then cuts the power.
func (d *dev) loadAndLose(t *testing.T, p *Process, h *history.History, s *streams, round int, count int64, loss Loss) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var stored atomic.Int64
	var lose sync.Once
	var writers sync.WaitGroup
	for w := range 4 {
		source := rand.New(rand.NewPCG(loss.Seed, uint64(w)))
		writers.Go(func() {
			d.put(ctx, h, fmt.Sprintf("r%d-w%d", round, w), source, func(n int) {
				if stored.Add(int64(n)) >= count {
					lose.Do(func() {
						if err := p.PowerLoss(loss); err != nil {
							t.Error(err)
						}
						d.kill()
					})
				}
			})
		})
	}
	writers.Go(func() { d.comeAndGo(ctx, s) })
	writers.Wait()
	lose.Do(func() {
		t.Errorf("puts fail before the power loss:\n%s", d.Dump())
	})
	must(t, p.PowerOn())
}

// TestStartOnFailingDisk fails each sync of a start in turn. Each time, the process must exit and
// name the error (I15). The test ends with the first start that succeeds.
func TestStartOnFailingDisk(t *testing.T) {
	p, program := mounted(t), proctest.Build(t)
	startDev(t, program, p.Path()).kill()
	for skip := 0; ; skip++ {
		must(t, p.Fail(Failure{Op: OpSync, Skip: skip, Count: 1}))
		d := launchDev(t, program, p.Path())
		if d.Serves(t) {
			d.kill()
			t.Logf("%d syncs failed", skip)
			if skip < 3 {
				t.Errorf("only %d syncs failed: this test detects nothing", skip)
			}
			return
		}
		if !strings.Contains(d.Output(), "input/output error") {
			t.Errorf("sync %d failed, but the log has no such error:\n%s", skip, d.Output())
		}
		must(t, p.Heal())
	}
}

// TestDev cuts the power under `shardstream dev` while clients put records and change
// streams. After each restart, the history of the puts must be free of violations, and the
// streams must fit the answers. On a disk that ignores syncs, records must be missing,
// otherwise this test detects nothing.
func TestDev(t *testing.T) {
	rounds := form.Size(2, 4)
	if form.Long() {
		rounds = 40
	}
	p := mounted(t)
	program := proctest.Build(t)
	random := rand.New(rand.NewPCG(proctest.Seed(t), 3))

	h, s := history.New(), newStreams()
	d := startDev(t, program, p.Path())
	proctest.CreateStream(t, d.client, streamName, 4)
	for round := range rounds {
		loss := Loss{Torn: round%4 > 0, Seed: random.Uint64()}
		// In every other round, syncs are slow, so that the power loss often interrupts a sync.
		must(t, p.Slow(time.Duration(round%2)*2*time.Millisecond))
		d.loadAndLose(t, p, h, s, round, 1+random.Int64N(3000), loss)
		d = startDev(t, program, p.Path())
		for _, v := range append(h.Check(history.MustReadAll(t, d.client, streamName)), d.violations(t, s)...) {
			t.Error(v)
		}
		acknowledged, unknown := h.Counts()
		t.Logf("round %d, %+v: %d values acknowledged, %d unknown; %d streams created, %d deleted",
			round, loss, acknowledged, unknown, len(s.created), len(s.deleted))
		if t.Failed() {
			return
		}
	}

	must(t, p.Lie(true))
	d.loadAndLose(t, p, h, s, rounds, 200, Loss{})
	must(t, p.Heal())
	d = startDev(t, program, p.Path())
	if !slices.ContainsFunc(h.Check(history.MustReadAll(t, d.client, streamName)), func(v string) bool { return strings.Contains(v, "acknowledged") }) {
		t.Error("no record is missing although nothing was synced: this test detects nothing")
	}
	d.kill()
}
