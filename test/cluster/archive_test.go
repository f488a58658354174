package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/lake"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

func TestArchive(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	playArchive(t, dir, false, "--archive", dir)
}

func TestLakeArchiveInDisasters(t *testing.T) {
	s3 := lake.StartS3(t, "history")
	for _, variable := range lake.Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	playArchive(t, filepath.Join(s3.Dir, "history", "p"), true, "--archive", "s3://history/p", "--archive-endpoint", s3.URL)
}

// TestArchiveGiveUp loses the only chunk of a closed shard. Each kind of reader must pass that shard once an
// operator has given up its records.
func TestArchiveGiveUp(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := &disaster{cluster: startClusterOf(t, 1, []string{"--archive", dir, "--archive-after", "1s"}, "--request-timeout", "3s", "--queues-on-provisioned"), t: t}
	k := d.client()
	d.createStream(t, stream, 1)
	put := func(data string) {
		succeed(t, k.PutRecord, &kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new("k"), Data: []byte(data)})
	}
	put("lost")
	proctest.Split(t, k, stream, "shardId-000000000000", "1000")
	proctest.AwaitActive(t, k, stream)
	put("kept")
	d.awaitArchived()
	must(t, os.RemoveAll(filepath.Join(dir, "chunks")))
	queue := strings.TrimSpace(d.run("queue", "create", "q", stream, "--from", "trim-horizon", "--endpoint", d.endpoint))
	iterator := succeed(t, k.GetShardIterator, &kinesis.GetShardIteratorInput{
		StreamName: new(stream), ShardId: new("shardId-000000000000"), ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
	}).ShardIterator
	for _, args := range [][]string{{"check"}, {"give-up"}, {"give-up", "--accept-loss", "2"}} {
		out, errs, code := proctest.Command(program, nil, slices.Concat([]string{"archive"}, args, []string{"--broker", d.Addresses()})...)
		if code != 1 || !strings.Contains(out, "0-0") || !strings.Contains(out, "missing: chunks/") {
			t.Fatalf("%v: status %d: %s%s", args, code, out, errs)
		}
	}
	proctest.Eventually(t, func() error { // a request can also time out during its last attempt
		out, err := k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: iterator})
		if err == nil {
			t.Fatalf("a reader gets %d records, and no error for the lost chunk", len(out.Records))
		} else if strings.Contains(err.Error(), "shardstream archive give-up") {
			return nil
		}
		return err
	})
	d.advised(t, "readers wait for the archive at broker node-1", "archive give-up")
	tail := proctest.Start(t, "tail", filepath.Join(t.TempDir(), "log"), exec.Command(program, "tail", stream, "--from=trim-horizon", "--no-follow", "--endpoint", d.endpoint))
	proctest.Eventually(t, func() error {
		if !strings.Contains(tail.Output(), "shardstream archive give-up") {
			return fmt.Errorf("tail does not name the cure: %q", tail.Output())
		}
		return nil
	})

	d.run("archive", "give-up", stream, "--accept-loss", "1", "--broker", d.Addresses())
	if status := tail.Wait(t); status != 0 || !strings.HasSuffix(tail.Output(), "kept\n") {
		t.Errorf("tail has status %d after the cure: %s", status, tail.Output())
	}
	if out := d.run("archive", "check", "--read", "--broker", d.Addresses()); !strings.Contains(out, "Given up earlier: 1 record") {
		t.Errorf("the check hides the loss: %s", out)
	}
	if out := succeed(t, k.GetRecords, &kinesis.GetRecordsInput{ShardIterator: iterator}); len(out.Records) > 0 || len(out.ChildShards) != 2 {
		t.Errorf("a reader gets %+v, want the shard's end", out)
	}
	events, ended := proctest.Subscribe(t, k, proctest.RegisterConsumer(t, k, stream, "c"), types.ShardIteratorTypeTrimHorizon), false
	defer events.Close()
	for e := range events.Events() {
		ended = len(e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value.ChildShards) == 2
	}
	if !ended {
		t.Errorf("a subscription does not reach the shard's end: %v", events.Err())
	}
	proctest.Eventually(t, func() error {
		if _, err := k.ReceiveQueueRecords(t.Context(), &kinesis.ReceiveQueueRecordsInput{QueueARN: &queue, VisibilityTimeoutSeconds: new(int32(600))}); err != nil {
			return err
		}
		if out := d.run("queue", "describe", "q", "--endpoint", d.endpoint); !strings.Contains(out, "0 visible, 1 in flight, 0 dead") {
			return fmt.Errorf("the queue has not passed the lost record: %s", out)
		}
		return nil
	})
	d.run("backup", t.TempDir(), "--broker", d.Addresses(), "--verify")
	d.awaitHealthy(t)
}

// playArchive archives closed shards while brokers are killed. Their records must then survive a lost
// majority if long is set, and a restore after the loss of all disks and of the archive. dir has the archive's files.
func playArchive(t *testing.T, dir string, long bool, flags ...string) {
	d := &disaster{cluster: startClusterOf(t, 3, append(flags, "--archive-after", "1s"), impatientGateway...), t: t}
	d.load = d.createWithLoad(t, 2, 1)
	k := d.client()
	for i, count := range []int32{4, 2} {
		d.load.History.AwaitMore(t, 100)
		succeed(t, k.UpdateShardCount, &kinesis.UpdateShardCountInput{StreamName: new(stream), TargetShardCount: &count, ScalingType: types.ScalingTypeUniformScaling})
		proctest.AwaitActive(t, k, stream)
		d.Brokers[i].Kill(t)
		d.load.History.AwaitMore(t, 50)
		d.Brokers[i].StartAndWait(t)
	}
	d.awaitArchived()
	d.awaitDiagnosis("archive:  " + flags[1])
	d.receiveOldest()

	restores := [][]string{flags}
	if long {
		restores = append(restores, nil) // to the disks
		d.promiseWhileInSync()
		d.lose(d.Brokers[:2]...)
		d.recover("node-3", "--gone", "node-1", "--gone", "node-2")
		d.startAll(d.Brokers[:2]...)
		d.check("a lost majority")
		d.awaitDiagnosis("this cluster needs chunks/")
		d.awaitArchived()
	}

	d.load.Stop() // so that the backup has all acknowledged records
	backups := t.TempDir()
	d.run("backup", backups, "--broker", d.Addresses(), "--verify")
	for _, flags := range restores {
		d.lose(d.Brokers...)
		must(t, os.RemoveAll(dir))
		d.restore(backups, flags...)
		d.awaitArchived()
		d.check(fmt.Sprint("a restore with ", flags))
	}
}

// awaitArchived waits until only the archive has the records of the closed shards.
func (d *disaster) awaitArchived() {
	d.t.Helper()
	proctest.Eventually(d.t, func() error {
		var described struct {
			ShardList []struct {
				State, Leader string
				Start, End    *uint64
			}
		}
		out, errs, _ := proctest.Command(program, nil, "stream", "describe", stream, "--json", "--broker", d.Addresses())
		if json.Unmarshal([]byte(out), &described) != nil {
			return fmt.Errorf("stream describe says: %s%s", out, errs)
		}
		archived := false
		for _, s := range described.ShardList {
			if s.State == "closed" && s.Leader != "" {
				if s.End == nil || *s.Start < *s.End {
					return fmt.Errorf("a closed shard has records on the disks: %s", out)
				}
				archived = archived || *s.End > 0
			}
		}
		if !archived {
			return fmt.Errorf("no shard is archived: %s", out)
		}
		return nil
	})
}

// receiveOldest checks that a queue delivers the archived records of a small stream.
func (d *disaster) receiveOldest() {
	t, k := d.t, d.client()
	proctest.CreateOnDemand(t, k, "jobs")
	succeed(t, k.PutRecord, &kinesis.PutRecordInput{StreamName: new("jobs"), PartitionKey: new("k"), Data: []byte("oldest")})
	for range 10 { // more than one chunk
		proctest.Eventually(t, func() error {
			_, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("jobs"), PartitionKey: new("k"), Data: []byte(pack.Noise(1_000_000))})
			return err
		})
	}
	awaitOutput(t, ` [1-9]\d* +\d+ +\d+ +0-\d+\n`, "stream", "describe", "jobs", "--broker", d.Addresses())
	arn := succeed(t, k.CreateQueue, &kinesis.CreateQueueInput{
		QueueName: new("q"), StreamConfigurationList: []types.QueueStreamConfiguration{{
			StreamARN: proctest.AwaitActive(t, k, "jobs").StreamARN, StartingPosition: &types.QueueStartingPosition{Type: types.QueueStartingPositionTypeTrimHorizon},
		}},
	}).QueueDescription.QueueARN
	proctest.Eventually(t, func() error {
		out, err := k.ReceiveQueueRecords(t.Context(), &kinesis.ReceiveQueueRecordsInput{QueueARN: arn, Limit: new(int32(1)), VisibilityTimeoutSeconds: new(int32(0))})
		if err != nil || len(out.QueueRecords) == 0 || string(out.QueueRecords[0].Data) != "oldest" {
			return fmt.Errorf("the queue does not deliver its oldest record: %v", err)
		}
		return nil
	})
}
