package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/history"
	"shardstream/test/proctest"
)

// patient makes the SDK retry long enough to outlast a node's restart.
func patient(o *kinesis.Options) {
	o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts, o.MaxBackoff = 60, 200*time.Millisecond
		o.RateLimiter = ratelimit.None
	})
}

// writeSteadily puts batches until ctx ends. Each writer has its own keys. The SDK retries until
// the outcome of a batch is known, and these retries must store nothing twice. longest receives the
// duration of the longest call in nanoseconds.
func writeSteadily(ctx context.Context, c *kinesis.Client, stream string, h *history.History, writer string, longest *atomic.Int64) error {
	source := rand.New(rand.NewPCG(1, uint64(len(writer))))
	for batch := 0; ctx.Err() == nil; batch++ {
		var entries []types.PutRecordsRequestEntry
		for i := range 1 + source.IntN(20) {
			entries = append(entries, types.PutRecordsRequestEntry{
				PartitionKey: aws.String(fmt.Sprintf("%s-key-%d", writer, i%7)), Data: fmt.Appendf(nil, "%s-%d-%d", writer, batch, i),
			})
		}
		// Ignore the cancellation of ctx, because the outcome of the last batch must be known too.
		began := time.Now()
		done, cancel := context.WithTimeout(context.WithoutCancel(ctx), proctest.MaxWait)
		stored := putOnce(done, c, stream, h, entries)
		cancel()
		longest.Store(max(longest.Load(), int64(time.Since(began))))
		if !stored {
			return fmt.Errorf("%s: batch %d was not stored", writer, batch)
		}
		select { // pause, so that there are not too many records to read
		case <-ctx.Done():
		case <-time.After(time.Duration(source.IntN(int(4 * time.Millisecond)))):
		}
	}
	return nil
}

// coversOnce checks that the shards of a filter cover the hash keys exactly once.
func coversOnce(ctx context.Context, c *kinesis.Client, name string, filter *types.ShardFilter) error {
	out, err := c.ListShards(ctx, &kinesis.ListShardsInput{StreamName: &name, ShardFilter: filter})
	if err != nil {
		return err
	}
	if wrong := history.CoverOnce(out.Shards); wrong != "" {
		return fmt.Errorf("%v: %s", filter.Type, wrong)
	}
	return nil
}

// checkAsConsumer reads a stream like the KCL. The reader must reach every shard without a failed
// call, and get exactly the acknowledged records.
func checkAsConsumer(t *testing.T, c *kinesis.Client, name string, h *history.History) {
	t.Helper()
	got := history.ReadFrom(t, c, name, &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon})
	history.Report(t, "in the order of the KCL", h.Check(got.Values()))
	listed, err := c.ListShards(t.Context(), &kinesis.ListShardsInput{StreamName: &name})
	if err != nil {
		t.Fatal(err)
	}
	if len(listed.Shards) != len(got.Known) || len(got.Failed) > 0 {
		t.Errorf("read %d of %d shards; failed calls: %v", len(got.Known), len(listed.Shards), got.Failed)
	}
	if acknowledged, _ := h.Counts(); len(got.Reads) != acknowledged {
		t.Errorf("%d records for %d acknowledged values", len(got.Reads), acknowledged)
	}
}

// TestReshardUnderLoad splits, merges and resizes a stream while writers put and readers list shards.
// It kills the node during a reshard. No record may be lost or stored twice, and each key must keep
// its order.
func TestReshardUnderLoad(t *testing.T) {
	const inUpdating = 100 * time.Millisecond
	n := startIn(t, t.TempDir(), "--transition-delay", inUpdating.String())
	const name = "resharded"
	c := client(n.endpoint, patient)
	proctest.CreateStream(t, c, name, 4)
	h := history.New()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var load sync.WaitGroup
	var longest [8]atomic.Int64
	failed := make(chan error, 16)
	for w := range longest {
		load.Go(func() {
			if err := writeSteadily(ctx, client(n.endpoint, patient), name, h, strings.Repeat("w", w+1), &longest[w]); err != nil {
				failed <- err
			}
		})
	}
	began := time.Now()
	load.Go(func() {
		for ctx.Err() == nil {
			at := began.Add(rand.N(time.Since(began)))
			for _, f := range []types.ShardFilter{
				{Type: types.ShardFilterTypeAtLatest},
				{Type: types.ShardFilterTypeAtTrimHorizon},
				{Type: types.ShardFilterTypeAtTimestamp, Timestamp: &at},
			} {
				if err := coversOnce(ctx, c, name, &f); err != nil && ctx.Err() == nil {
					failed <- err
					return
				}
			}
		}
	})
	slowest := func() (d time.Duration) {
		for w := range longest {
			d = max(d, time.Duration(longest[w].Swap(0)))
		}
		return d
	}
	h.AwaitMore(t, 200)
	t.Logf("the longest put before the reshards: %s", slowest())

	act := func(what string, shards int32, f func() error) {
		t.Helper()
		if err := f(); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		proctest.AwaitShards(t, c, name, shards)
		h.AwaitMore(t, 200)
		t.Logf("%s: the longest put took %s", what, slowest())
	}
	resize := func(to int32) func() error {
		return func() error {
			_, err := c.UpdateShardCount(t.Context(), &kinesis.UpdateShardCountInput{
				StreamName: aws.String(name), TargetShardCount: &to, ScalingType: types.ScalingTypeUniformScaling,
			})
			return err
		}
	}
	act("split", 5, func() error {
		_, err := c.SplitShard(t.Context(), &kinesis.SplitShardInput{
			StreamName: aws.String(name), ShardToSplit: aws.String("shardId-000000000000"), NewStartingHashKey: aws.String("9876543210"),
		})
		return err
	})
	act("merge", 4, func() error {
		_, err := c.MergeShards(t.Context(), &kinesis.MergeShardsInput{
			StreamName: aws.String(name), ShardToMerge: aws.String("shardId-000000000001"), AdjacentShardToMerge: aws.String("shardId-000000000002"),
		})
		return err
	})
	act("4 to 8", 8, resize(8))
	act("8 to 5", 5, resize(5))
	act("5 to 3, with the node killed", 3, func() error {
		err := resize(3)()
		// Kill the node at a random moment: before, while or after the parents are sealed.
		time.Sleep(inUpdating*3/4 + rand.N(inUpdating/2))
		n.Kill(t)
		n.restart(t)
		return err
	})

	stop()
	load.Wait()
	close(failed)
	for err := range failed {
		t.Error(err)
	}
	h.Verify(t, client(n.endpoint), name)
	checkAsConsumer(t, c, name, h)
}

// TestReshardCLI reshards with the AWS CLI, and checks the CLI's output.
func TestReshardCLI(t *testing.T) {
	program := pythonTool(t, "aws")
	n := start(t, "--ephemeral", "--transition-delay", "0s", "--stream", "s:1")
	c := client(n.endpoint)
	run := func(wants string, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, append([]string{"kinesis", "--endpoint-url", n.endpoint, "--output", "text"}, args...)...)
		cmd.Env = clientEnv("AWS_MAX_ATTEMPTS=1")
		var out bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &out
		if err := cmd.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
			t.Fatal(err)
		}
		if got := strings.Join(strings.Fields(out.String()), " "); !strings.HasSuffix(got, wants) || wants == "" && got != "" {
			t.Fatalf("%v:\n%s\nwant\n%s", args, got, wants)
		}
	}
	run("", "split-shard", "--stream-name", "s", "--shard-to-split", "shardId-000000000000", "--new-starting-hash-key", "170141183460469231731687303715884105728")
	proctest.AwaitShards(t, c, "s", 2)
	run("when calling the SplitShard operation: Shard shardId-000000000000 in stream s under account 000000000000 has already been merged or split, and thus is not eligible for merging or splitting.",
		"split-shard", "--stream-name", "s", "--shard-to-split", "0", "--new-starting-hash-key", "7")
	run("when calling the SplitShard operation: NewStartingHashKey 1 used in SplitShard() on shard shardId-000000000001 in stream s under account 000000000000 is not both greater than one plus the shard's StartingHashKey 0 and less than the shard's EndingHashKey 170141183460469231731687303715884105727.",
		"split-shard", "--stream-name", "s", "--shard-to-split", "1", "--new-starting-hash-key", "1")
	run("when calling the MergeShards operation: Shards shardId-000000000002 and shardId-000000000001 in stream s under account 000000000000 are not an adjacent pair of shards eligible for merging",
		"merge-shards", "--stream-name", "s", "--shard-to-merge", "2", "--adjacent-shard-to-merge", "1")
	run("UpdateShardCount cannot scale up over double your current open shard count. Current open shard count: 2, Target shard count: 5",
		"update-shard-count", "--stream-name", "s", "--target-shard-count", "5", "--scaling-type", "UNIFORM_SCALING")
	run("2 arn:aws:kinesis:us-east-1:000000000000:stream/s s 3",
		"update-shard-count", "--stream-name", "s", "--target-shard-count", "3", "--scaling-type", "UNIFORM_SCALING")
	proctest.AwaitShards(t, c, "s", 3)
	run("", "merge-shards", "--stream-name", "s", "--shard-to-merge", "3", "--adjacent-shard-to-merge", "7")
	proctest.AwaitShards(t, c, "s", 2)
	run("shardId-000000000000 None None "+
		"shardId-000000000001 shardId-000000000000 None shardId-000000000002 shardId-000000000000 None "+
		"shardId-000000000003 shardId-000000000001 None shardId-000000000004 shardId-000000000001 None "+
		"shardId-000000000005 shardId-000000000002 None shardId-000000000006 shardId-000000000002 None "+
		"shardId-000000000007 shardId-000000000004 shardId-000000000005 shardId-000000000008 shardId-000000000003 shardId-000000000007",
		"list-shards", "--stream-name", "s", "--query", "Shards[].[ShardId,ParentShardId,AdjacentParentShardId]")
}
