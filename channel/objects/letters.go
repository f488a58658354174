package objects

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"syscall"

	"shardstream/channel"
	"shardstream/channel/keys"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Letters writes the dead letters of a channel as JSON Lines.
type Letters struct {
	Keys      keys.Namer
	Bucket    bucket.Store
	StreamARN string
	// CreatedSecond returns the creation time that a shard's sequence numbers contain.
	CreatedSecond func(shard uint32) int64
}

type letter struct {
	StreamARN      string  `json:"streamARN"`
	ShardID        string  `json:"shardId"`
	SequenceNumber string  `json:"sequenceNumber"`
	Arrival        float64 `json:"approximateArrivalTimestamp"` // Unix seconds, as in GetRecords
	Code           string  `json:"errorCode"`
	Message        string  `json:"errorMessage"`
}

// Write is a channel.DeadLetters. It never replaces an object, because an earlier attempt may have
// seen records that have expired since (D5).
func (l Letters) Write(ctx context.Context, r *pb.ChannelRange, letters []channel.DeadLetter) error {
	if len(letters) == 0 {
		return nil
	}
	key, err := l.Keys.DeadLetters(r)
	if err != nil {
		return err
	}
	o := newObject(ctx, l.Bucket, key, "NONE", bucket.Options{KMSKey: l.Keys.Channel.Settings.KmsKeyId})
	defer o.close()
	lines, created := json.NewEncoder(o), l.CreatedSecond(r.Shard)
	for _, d := range letters {
		sequence := stream.RecordSequence(r.Shard, created, stream.Offset(d.Offset), d.ArrivalMs/1000)
		if err := lines.Encode(letter{l.StreamARN, stream.ShardName(r.Shard), sequence.String(), float64(d.ArrivalMs) / 1000, d.Code, d.Message}); err != nil {
			return err
		}
	}
	return o.commit(ctx, false)
}

// Check returns an error if the bucket can't take dead letters. If the channel has a KMS key, Check
// writes a test object, because some stores accept the key and ignore it.
func (l Letters) Check(ctx context.Context) error {
	c := l.Keys.Channel
	if err := checkBucket(ctx, l.Bucket, "ErrorOutputPrefix", l.Keys.DeadLetters); err != nil || c.Settings.KmsKeyId == "" {
		return err
	}
	key := c.Settings.DeadLetterPrefix + "encryption-test-" + c.Id
	test := newObject(ctx, l.Bucket, key, "NONE", bucket.Options{KMSKey: c.Settings.KmsKeyId})
	defer test.close()
	if err := test.commit(ctx, true); err != nil {
		return definite(err)
	}
	head, err := l.Bucket.Head(ctx, key) // not definite: another gateway may have deleted the object
	_ = l.Bucket.Delete(ctx, key)        // the role need not have this right
	if err == nil && !head.KMS {
		return &channel.Fatal{Reason: "the store does not encrypt objects with KMS keys: create the channel without EncryptionConfiguration"}
	}
	return err
}

// checkBucket returns an error unless the bucket can take the keys from keyOf. One key is enough, because
// all have the same length. member is the request's member that makes the keys.
func checkBucket(ctx context.Context, b bucket.Store, member string, keyOf func(*pb.ChannelRange) (string, error)) error {
	if err := b.Check(ctx); err != nil {
		return definite(err)
	}
	key, err := keyOf(&pb.ChannelRange{})
	if err != nil {
		return err
	}
	if _, err := b.Head(ctx, key); errors.Is(err, syscall.ENAMETOOLONG) {
		return &channel.Fatal{Reason: "shorten " + member + ": " + err.Error()}
	}
	return nil
}

// definite makes a store's refusal fatal.
func definite(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return &channel.Fatal{Reason: err.Error()}
	}
	return err
}
