package sweep

import (
	"context"
	"crypto/rand"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

const (
	kept   = "kept" // the stream whose records must survive
	shards = 2      // of that stream
)

// step is a part of a client's work. It is safe to repeat.
type step func(context.Context) error

// fill returns steps that cause a checkpoint and a snapshot. Shard 0 gets a segment, and shard 1 a piece of a shared file.
func (c *cluster) fill() []step {
	return append(slices.Repeat([]step{c.put(kept, 1, 100), c.put(kept, 0, 70_000)}, 3), c.tag)
}

// work returns steps that read, write and delete files.
func (c *cluster) work() []step {
	served, brief := map[history.Read]bool{}, "brief"
	return slices.Concat(
		[]step{c.create(kept, shards), c.read(0, served), c.read(1, served), c.create(brief, 1), c.put(brief, 0, 70_000)},
		c.fill(),
		[]step{c.delete(brief), c.put(kept, 1, 100), c.read(1, served)})
}

func unless(code string, err error) error {
	if proctest.Code(err) == code {
		return nil
	}
	return err
}

func (c *cluster) create(stream string, shards int32) step {
	return func(ctx context.Context) error {
		_, err := c.k.CreateStream(ctx, &kinesis.CreateStreamInput{StreamName: &stream, ShardCount: &shards})
		if err = unless("ResourceInUseException", err); err == nil && c.encrypts {
			_, err = c.k.StartStreamEncryption(ctx, &kinesis.StartStreamEncryptionInput{
				StreamName: &stream, EncryptionType: types.EncryptionTypeKms, KeyId: new("alias/aws/kinesis"),
			})
		}
		return err
	}
}

func (c *cluster) delete(stream string) step {
	return func(ctx context.Context) error {
		_, err := c.k.DeleteStream(ctx, &kinesis.DeleteStreamInput{StreamName: &stream})
		return unless("ResourceNotFoundException", err)
	}
}

// tag sends a command that is large enough for a snapshot: see earlySnapshots.
func (c *cluster) tag(ctx context.Context) error {
	tags := map[string]string{}
	for i := range 20 {
		tags[fmt.Sprint(i)] = strings.Repeat("x", 250)
	}
	_, err := c.k.AddTagsToStream(ctx, &kinesis.AddTagsToStreamInput{StreamName: new(kept), Tags: tags})
	return err
}

func (c *cluster) put(stream string, shard, size int) step {
	return func(ctx context.Context) error {
		key, hash := rand.Text(), new(big.Int).Lsh(big.NewInt(int64(shard)), 127)
		value := pack.Noise(size) + strings.Repeat("x", size/2) // about size bytes after compression
		out, err := c.k.PutRecord(ctx, &kinesis.PutRecordInput{StreamName: &stream, PartitionKey: &key, ExplicitHashKey: new(hash.String()), Data: []byte(value)})
		if err == nil && stream == kept {
			c.acked = append(c.acked, history.Read{Place: history.Place{ShardID: *out.ShardId, SequenceNumber: *out.SequenceNumber}, Key: key, Value: value})
		}
		return err
	}
}

// read adds a shard's records to served. It finds the first record by its time.
func (c *cluster) read(shard int, served map[history.Read]bool) step {
	return func(ctx context.Context) error {
		reads, err := history.ReadShard(ctx, c.k, &kinesis.GetShardIteratorInput{
			StreamName: new(kept), ShardId: new(fmt.Sprintf("shardId-%012d", shard)),
			ShardIteratorType: types.ShardIteratorTypeAtTimestamp, Timestamp: new(time.Now().Add(-12 * time.Hour)),
		})
		for _, r := range reads {
			served[r] = true
		}
		return err
	}
}
