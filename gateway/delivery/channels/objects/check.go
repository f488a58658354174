package objects

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"syscall"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/keys"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
)

// A new channel stays CREATING until a gateway has tried each kind of call that delivery needs. This file makes those calls.

// TestName returns the name of this gateway's test objects. Retries keep the name, so they leave at most one object
// if the role may not delete. Query engines skip a name that begins with an underscore.
func (m *Memory) TestName() string {
	m.testID = cmp.Or(m.testID, rand.Text())
	return "_check-" + m.testID
}

// Check tries the calls of a round. It adds no object to the data, which others may be reading. One key
// is enough, because all keys have the same length and the same fixed parts.
func (s Sink) Check(ctx context.Context) error {
	c, first := s.Keys.Channel, new(pb.ChannelRange)
	key, err := s.Keys.Object(first)
	if err == nil {
		err = s.Bucket.try(ctx, bucket.Trial{Key: key, Options: options(c.Settings, first), List: true, Unseen: true})
	}
	if err != nil {
		return definite(err, "OutputKeyTemplate")
	}
	// A round works without markers, but not if their listing fails for another reason than a missing right.
	if _, err = s.Bucket.ListAfter(ctx, keys.MarkerPrefix(c.Id), ""); unlessRefused(err) != nil {
		return definite(err, "")
	}
	marker := keys.MarkerPrefix(c.Id) + s.Bucket.TestName()
	if err == nil {
		err = s.Bucket.touch(ctx, marker, c)
	}
	if err != nil {
		s.Bucket.lack(fmt.Errorf("without marks, the channel misses copies of the cluster or of the bucket: %w", err))
	} else if err := s.Bucket.Delete(ctx, marker); err != nil {
		s.Bucket.lack(fmt.Errorf("each delivery will leave an empty mark: %w", err))
	}
	return nil
}

// Check tries the calls that storing dead letters needs, with a test object.
func (l Letters) Check(ctx context.Context) error {
	c := l.Keys.Channel
	key, err := l.Keys.DeadLetters(new(pb.ChannelRange))
	if err != nil {
		return err
	}
	if _, err = l.Bucket.Head(ctx, key); !errors.Is(err, syscall.ENAMETOOLONG) { // the test object's key is shorter
		err = l.Bucket.try(ctx, bucket.Trial{
			Key: c.Settings.DeadLetterPrefix + l.Bucket.TestName(), Options: bucket.Options{KMSKey: c.Settings.KmsKeyId}, List: true, Multipart: true,
		})
	}
	if c.Settings.Format == "BYTE_ARRAY" && c.Settings.KmsKeyId == "" {
		err = unlessRefused(err) // this format has no dead letters, and only a KMS key needs the test object
	}
	if err != nil {
		err = fmt.Errorf("for dead letters: %w", err)
	}
	return definite(err, "ErrorOutputPrefix")
}

func (b Bucket) try(ctx context.Context, t bucket.Trial) error {
	t.Lacks = b.lack
	return bucket.Try(ctx, b.Store, t)
}

func (m *Memory) lack(err error) { m.Lacks = append(m.Lacks, err) }

// definite turns a store's permanent refusal into a delivery.Fatal, and returns other errors unchanged. member is the field of
// CreateChannel that the user must shorten if the key is too long.
func definite(err error, member string) error {
	switch {
	case errors.Is(err, syscall.ENAMETOOLONG):
		return &delivery.Fatal{Reason: "shorten " + member + ": " + err.Error()}
	case errors.Is(err, bucket.ErrNoKMS):
		return &delivery.Fatal{Reason: bucket.ErrNoKMS.Error() + ": create the channel without EncryptionConfiguration"}
	case bucket.IsPermanent(err):
		return delivery.FatalOf(err)
	}
	return err
}
