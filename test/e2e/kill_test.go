package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/smithy-go"

	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestSmokeKillUnderLoad repeatedly kills the node with kill -9 while writers put, and restarts it. The
// stored records must match the acknowledgements.
func TestSmokeKillUnderLoad(t *testing.T) {
	rounds, seed := proctest.Count(t, "SHARDSTREAM_KILL_ROUNDS", form.Size(3, 100)), proctest.Seed(t)
	random := rand.New(rand.NewPCG(seed, 1))

	// The journal is small, so that kills also hit checkpoints and the reuse of files.
	n := startIn(t, t.TempDir(), "--transition-delay", "0s", "--journal-budget", "16777216")
	const name = "killed"
	proctest.CreateStream(t, client(n.endpoint), name, 4)
	h := history.New()
	for round := range rounds {
		ctx, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		progress := make(chan struct{}, 1)
		for w := range 8 {
			source := rand.New(rand.NewPCG(seed, uint64(round*100+w)))
			writers.Go(func() { write(ctx, n.endpoint, name, h, fmt.Sprintf("r%d-w%d", round, w), source, progress) })
		}
		<-progress // a writer has put something
		sleep := time.Duration(20+random.IntN(500)) * time.Millisecond
		time.Sleep(sleep) // kill the node at a random moment
		n.Kill(t)
		stop() // cancels the unanswered requests
		writers.Wait()
		n.restart(t)
		acknowledged, unknown := h.Counts()
		t.Logf("round %d: killed after %s; so far %d values acknowledged, %d unknown", round+1, sleep, acknowledged, unknown)
		// Reading takes longer with each round, so later rounds are checked only sometimes.
		if round < 5 || round%10 == 9 || round == rounds-1 {
			h.Verify(t, client(n.endpoint), name)
		}
		if t.Failed() {
			return
		}
	}
	n.Stop(t, syscall.SIGINT)
}

// write puts batches under the writer's own keys until ctx ends. It tries a batch up to three
// times. Each attempt is a new call, which may store the records again.
func write(ctx context.Context, endpoint, stream string, h *history.History, writer string, source *rand.Rand, progress chan<- struct{}) {
	c := client(endpoint, once)
	for batch := 0; ctx.Err() == nil; batch++ {
		entries := batchOf(writer, batch, 1+source.IntN(20), 1+source.IntN(2000))
		entries[0].Data = append(entries[0].Data, make([]byte, 4000)...) // so that its batch is compressed
		for attempt := 0; attempt < 3; attempt++ {
			if putOnce(ctx, c, stream, h, entries) {
				select {
				case progress <- struct{}{}:
				default:
				}
				break
			}
			if ctx.Err() != nil || source.IntN(2) == 0 {
				// Abandon the batch for good: a retry after later batches would break the key order.
				break
			}
		}
	}
}

// putOnce makes one attempt and records its outcome in the history. It returns false if a record was
// refused or the outcome is unknown.
func putOnce(ctx context.Context, c *kinesis.Client, stream string, h *history.History, entries []types.PutRecordsRequestEntry) bool {
	errs := h.PutRecords(ctx, c, stream, entries)
	for i, err := range errs {
		_, wholeCall := errors.AsType[*smithy.OperationError](err)
		if code := proctest.Code(err); wholeCall && code != "" && code != "InternalFailure" && code != "ServiceUnavailable" {
			h.Refused(string(entries[i].Data))
		}
	}
	return errors.Join(errs...) == nil
}

// TestBenchVerifiesUnderLoad runs `bench --verify`, which compares the stored records with the
// acknowledgements.
func TestBenchVerifiesUnderLoad(t *testing.T) {
	n := startIn(t, t.TempDir(), "--transition-delay", "100ms")
	for _, args := range [][]string{
		{"put-batch", "--batch", "500", "--shards", "8", "--verify"},
		{"put-batch", "--auto", "--rate", "5000", "--verify"},
		{"put", "--connections", "16", "--verify"},
		{"e2e", "--rate", "500", "--verify"},
		{"get", "--records", "20000"},
		{"queue"},
	} {
		t.Log(succeeds(t, slices.Concat([]string{"bench"}, args, []string{"--duration", form.Size("1s", "2s"), "--endpoint", n.endpoint})...))
	}
}
