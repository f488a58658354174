package cluster

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestDisasterOfADeletedStream deletes an encrypted stream while writers put, and uses its name for another
// stream. Then it kills a broker with kill -9, and undeletes the stream, which must have all
// acknowledged records. SHARDSTREAM_ROUNDS=5 runs five rounds; every second round kills all brokers.
func TestDisasterOfADeletedStream(t *testing.T) {
	t.Parallel()
	keyring := filepath.Join(t.TempDir(), "keyring.yaml")
	if _, errs, code := proctest.Command(program, nil, "keyring", "init", keyring); code != 0 {
		t.Fatal(errs)
	}
	c := startCluster(t, 3, append([]string{"--kms-keyring", keyring}, patientGateway...)...)
	ctx, k, name := t.Context(), clientOf(c.endpoint, retry.NewStandard()), new(stream)
	c.createStream(t, stream, 2)
	if _, err := k.StartStreamEncryption(ctx, &kinesis.StartStreamEncryptionInput{
		StreamName: name, EncryptionType: types.EncryptionTypeKms, KeyId: new("alias/aws/kinesis"),
	}); err != nil {
		t.Fatal(err)
	}
	c.streamSays(t, "is protected", "protect", stream)
	c.streamSays(t, "protected: DeleteStream fails", "describe", stream)
	_, err := k.DeleteStream(ctx, &kinesis.DeleteStreamInput{StreamName: name})
	if proctest.Code(err) != "ResourceInUseException" || !strings.Contains(err.Error(), "shardstream stream unprotect "+stream) {
		t.Fatalf("DeleteStream of a protected stream: %v", err)
	}
	c.streamSays(t, "is not protected", "unprotect", stream)

	h := history.New()
	for round := range proctest.Count(t, "SHARDSTREAM_ROUNDS", 1) {
		l := h.StartLoad(t, c.client(), stream, fmt.Sprint("round ", round), 2)
		h.AwaitMore(t, 200)
		iterator, err := k.GetShardIterator(ctx, &kinesis.GetShardIteratorInput{
			StreamName: name, ShardId: new("shardId-000000000000"), ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
		})
		must(t, err)
		deleteAndWait(t, k)
		l.Stop()
		before, _ := h.Counts()

		c.createStream(t, stream, 1)
		if _, err := k.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: iterator.ShardIterator}); proctest.Code(err) != "InvalidArgumentException" {
			t.Errorf("GetRecords with an iterator of the deleted stream: %v", err)
		}
		c.streamSays(t, "another stream has the name", "undelete", stream)
		deleteAndWait(t, k)
		ids := c.awaitDeleted(t, 2)

		leader := c.awaitHealthy(t).Raft.Leader
		victims := slices.DeleteFunc(slices.Clone(c.Brokers), func(n *broker) bool { return round%2 == 0 && n.Name != leader })
		for _, n := range victims {
			n.Kill(t)
		}
		for _, n := range victims {
			n.Start(t)
		}
		for _, n := range victims {
			n.AwaitReady(t)
		}
		if s := c.awaitHealthy(t); s.Shards.Total != 3 {
			t.Errorf("cluster status examines %d shards, but the kept streams have 3", s.Shards.Total)
		}

		c.streamSays(t, "choose one with --id", "undelete", stream)
		c.awaitDeleted(t, 1, "undelete", stream, "--id", ids[0])
		proctest.AwaitActive(t, k, stream)
		// There can be more records, because a PutRecords that the deletion interrupts fails as a whole.
		reads := history.MustReadAll(t, k, stream)
		history.Report(t, stream, h.Check(reads))
		t.Logf("round %d, %d of 3 brokers killed: %d records acknowledged before the deletion, %d read after the undelete", round+1, len(victims), before, len(reads))

		c.awaitDeleted(t, 0, "purge", stream, "--yes")
	}
}

// deleteAndWait deletes the test's stream, and waits until clients see no stream.
func deleteAndWait(t *testing.T, k *kinesis.Client) {
	t.Helper()
	proctest.Eventually(t, func() error {
		_, refusal := k.DeleteStream(t.Context(), &kinesis.DeleteStreamInput{StreamName: new(stream)})
		list, err := k.ListStreams(t.Context(), &kinesis.ListStreamsInput{})
		if err == nil && len(list.StreamNames) > 0 {
			err = fmt.Errorf("clients see the streams %q; DeleteStream: %v", list.StreamNames, refusal)
		}
		return err
	})
}

func (c *cluster) streamCommand(t *testing.T, args ...string) (stdout, stderr string, status int) {
	t.Helper()
	return proctest.Command(program, nil, slices.Concat([]string{"stream"}, args, []string{"--broker", c.Addresses()})...)
}

// streamSays repeats a `shardstream stream` command until it prints want. The first attempt may ask
// a broker whose metadata lags.
func (c *cluster) streamSays(t *testing.T, want string, args ...string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if out, errs, _ := c.streamCommand(t, args...); !strings.Contains(out+errs, want) {
			return fmt.Errorf("%q printed %q, want %q", args, out+errs, want)
		}
		return nil
	})
}

// awaitDeleted waits until the cluster keeps n streams, and returns their ids in the order of their
// deletion. Meanwhile it repeats the `shardstream stream` command in args, if there is one.
func (c *cluster) awaitDeleted(t *testing.T, n int, args ...string) (ids []string) {
	t.Helper()
	var list struct{ Streams []struct{ ID json.Number } }
	proctest.Eventually(t, func() error {
		refusal := ""
		if len(args) > 0 {
			_, refusal, _ = c.streamCommand(t, args...)
		}
		out, errs, _ := c.streamCommand(t, "list", "--deleted", "--json")
		if err := json.Unmarshal([]byte(out), &list); err != nil || len(list.Streams) != n {
			return fmt.Errorf("want %d deleted streams: %s%s%s", n, refusal, out, errs)
		}
		return nil
	})
	for _, s := range list.Streams {
		ids = append(ids, s.ID.String())
	}
	return ids
}
