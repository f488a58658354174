package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// patient makes the SDK retry long enough to outlast a node's restart.
func patient(o *kinesis.Options) {
	o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts, o.MaxBackoff = 60, 200*time.Millisecond
		o.RateLimiter = ratelimit.None
	})
}

// steadyLoad starts writers that put batches under their own keys. The SDK retries until the outcome
// of a batch is known, and these retries must store nothing twice.
func steadyLoad(t *testing.T, n *node, stream string, writers int) *history.Load {
	l := history.New().StartLoad(t, client(n.endpoint, patient), stream, "", 0)
	for w := range writers {
		l.Every(4*time.Millisecond, func(batch int) {
			_ = l.Put(batchOf(fmt.Sprint("writer-", w), batch, 2+rand.N(19), 1)...) // NoErrors reports the error
		})
	}
	return l
}

// checkAsConsumer stops the writers and reads their stream like the KCL. No put or read may fail.
func checkAsConsumer(t *testing.T, c *kinesis.Client, l *history.Load) {
	t.Helper()
	l.NoErrors(t)
	if got := l.History.VerifyAsConsumer(t, c, l.Stream); len(got.Failed) > 0 {
		t.Errorf("failed calls: %v", got.Failed)
	}
}

// resize calls UpdateShardCount, and does not wait for the new shards.
func resize(t *testing.T, c *kinesis.Client, stream string, to int32) {
	t.Helper()
	if _, err := c.UpdateShardCount(t.Context(), &kinesis.UpdateShardCountInput{
		StreamName: &stream, TargetShardCount: &to, ScalingType: types.ScalingTypeUniformScaling,
	}); err != nil {
		t.Fatal(err)
	}
}

// TestSmokeReshardUnderLoad splits, merges and resizes a stream while writers put and readers list shards.
// It kills the node during a reshard. No record may be lost or stored twice, and each key must keep
// its order.
func TestSmokeReshardUnderLoad(t *testing.T) {
	const inUpdating = 100 * time.Millisecond
	n := startIn(t, t.TempDir(), "--transition-delay", inUpdating.String())
	const name = "resharded"
	c := client(n.endpoint, patient)
	proctest.CreateStream(t, c, name, 4)
	l := steadyLoad(t, n, name, 8)
	began := time.Now()
	l.Every(time.Millisecond, func(int) {
		at := began.Add(rand.N(time.Since(began)))
		for _, f := range []types.ShardFilter{
			{Type: types.ShardFilterTypeAtLatest},
			{Type: types.ShardFilterTypeAtTrimHorizon},
			{Type: types.ShardFilterTypeAtTimestamp, Timestamp: &at},
		} {
			if _, err := history.Covering(t, c, name, f); err != nil {
				t.Error(err)
			}
		}
	})
	settle := func(what string, shards int32) {
		t.Helper()
		proctest.AwaitShards(t, c, name, shards)
		l.History.AwaitMore(t, 200)
		t.Logf("%s: %s", what, l.Phase())
	}
	settle("before the reshards", 4)
	proctest.Split(t, c, name, "shardId-000000000000", "9876543210")
	settle("split", 5)
	proctest.Merge(t, c, name, "shardId-000000000001", "shardId-000000000002")
	settle("merge", 4)
	resize(t, c, name, 8)
	settle("4 to 8", 8)
	resize(t, c, name, 5)
	settle("8 to 5", 5)

	resize(t, c, name, 3)
	// Kill the node at a random moment: before, while or after the parents are sealed.
	time.Sleep(inUpdating*3/4 + rand.N(inUpdating/2))
	n.Kill(t)
	n.restart(t)
	settle("5 to 3, with the node killed", 3)

	checkAsConsumer(t, c, l)
	l.History.Verify(t, client(n.endpoint), name)
}

// TestReshardCLI reshards with the AWS CLI, and checks the CLI's output.
func TestReshardCLI(t *testing.T) {
	t.Parallel()
	program := pythonTool(t, "aws")
	n := start(t, "--ephemeral", "--transition-delay", "0s", "--stream", "s:1")
	c := client(n.endpoint)
	run := func(wants string, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, append([]string{"kinesis", "--endpoint-url", n.endpoint, "--output", "text"}, args...)...)
		cmd.Env = clientEnv("AWS_MAX_ATTEMPTS=1")
		out, err := cmd.CombinedOutput()
		if err != nil && !errors.As(err, new(*exec.ExitError)) {
			t.Fatal(err)
		}
		if got := strings.Join(strings.Fields(string(out)), " "); !strings.HasSuffix(got, wants) || wants == "" && got != "" {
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
	run("UpdateShardCount cannot scale up over double your current open shard count. Current open shard count: 2 Target shard count: 5",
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
