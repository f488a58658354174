package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// startScatteredLoad starts producers whose calls reach most shards. Their SDK retries, so the history expects each record once.
func (c *cluster) startScatteredLoad(t *testing.T) load {
	const producers, records = 24, 40
	l := startLoad(t, proctest.Retrying(c.client()), stream, history.New(), 0)
	for producer := range producers {
		l.Every(time.Millisecond, func(n int) {
			entries := make([]types.PutRecordsRequestEntry, records)
			for i := range entries {
				entries[i].PartitionKey = new(fmt.Sprintf("%d-%d-%d", producer, n, i))
				entries[i].Data = fmt.Appendf(nil, "%s-%0*d", *entries[i].PartitionKey, 1+n%3*150, 0)
			}
			_ = l.Put(entries...) // the history has the outcome
		})
	}
	return l
}

// findMergedBatch searches a broker's journal for a batch header with the given flags.
func findMergedBatch(b *broker, flags byte) error {
	const mergedFlag = 32
	names, err := filepath.Glob(filepath.Join(b.Dir, "journal", "J-*.log"))
	if err != nil {
		return err
	}
	for _, name := range names {
		content, _ := os.ReadFile(name) // the broker may just have recycled the file
		for afterMagic := range bytes.SplitSeq(content, []byte("SSB1")) {
			if len(afterMagic) > 9 && afterMagic[8] == 1 && afterMagic[9] == flags|mergedFlag {
				return nil
			}
		}
	}
	return errors.New("the journal has no such merged batch")
}

// TestMergedPutsAreStoredOnceThroughFailures_I22 is not parallel, because puts merge only if their leader gets a fair part of a core.
func TestMergedPutsAreStoredOnceThroughFailures_I22(t *testing.T) {
	const encrypted, compressed = 1, 2 // flags of a batch
	keyring := filepath.Join(t.TempDir(), "keyring.yaml")
	if _, stderr, status := proctest.Command(program, nil, "keyring", "init", keyring); status != 0 {
		t.Fatal(stderr)
	}
	c := newCluster(t, 3)
	c.addGateway(append([]string{"--kms-keyring", keyring}, patientGateway...)...)
	for _, b := range c.Brokers {
		b.Env = append(b.Env, "GOMAXPROCS=1") // so that the leader is short of CPU on any machine
	}
	c.up(t).createStream(t, stream, 8)
	l := c.startScatteredLoad(t)
	proctest.Eventually(t, func() error { return findMergedBatch(c.Brokers[0], compressed) })

	leader := c.Named(c.describe(t, stream)[0].Leader)
	leader.Kill(t)
	l.History.AwaitMore(t, 2000)
	leader.StartAndWait(t)

	// The SDKs retry the calls that the gateway had in flight.
	c.gateway.Kill(t)
	c.gateway.StartAndWait(t)
	l.History.AwaitMore(t, 2000)

	k := proctest.Retrying(c.client())
	proctest.Split(t, k, stream, *l.shards[0].ShardId, "1000")
	_, err := k.StartStreamEncryption(t.Context(), &kinesis.StartStreamEncryptionInput{
		StreamName: new(stream), EncryptionType: types.EncryptionTypeKms, KeyId: new("alias/aws/kinesis"),
	})
	must(t, err)
	proctest.Eventually(t, func() error { return findMergedBatch(c.Brokers[0], encrypted) })
	c.verify(t, l)
}
