package objects

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"shardstream/gateway/delivery/channels/keys"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
)

// maxChoices limits the keys that a range tries.
const maxChoices = 100

var (
	errTaken        = errors.New("the key is taken")
	errNoConditions = errors.New("the store has no conditional writes")
)

// Bucket stores objects without replacing any (D5).
type Bucket struct {
	bucket.Store
	*Memory
}

// Memory holds what a gateway has learned about one channel's store.
type Memory struct {
	noConditions atomic.Bool // the store has refused a conditional write
	// Forked is true once the current attempt has met another history of the cluster.
	Forked atomic.Bool
	// Lacks has the failures of Check that do not stop the channel. The caller of Check empties it.
	Lacks  []error
	testID string
}

// commit completes an upload, unless the key has an object, in which case it returns errTaken. It returns errNoConditions if
// the store refuses a conditional write. The caller should then upload again, and that commit omits the condition.
func (b Bucket) commit(ctx context.Context, key string, upload bucket.Upload) error {
	// Some stores ignore or refuse the condition of Commit.
	if _, err := bucket.Find(ctx, b.Store, key); err == nil {
		return errTaken
	} else if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	plain := b.noConditions.Load()
	switch err := upload.Commit(plain); {
	case errors.Is(err, fs.ErrExist):
		return errTaken
	case !plain && bucket.LacksConditions(err):
		b.noConditions.Store(true)
		return errNoConditions
	default:
		return err
	}
}

// place stores some content under the first of a range's keys (keys.Namer.Choice) that is free or already has the content, and
// returns that key. write must return errTaken for a key that has an object, and has then reports whether that object has the
// content.
func place(n keys.Namer, keyOf func(keys.Namer, *pb.ChannelRange) (string, error), r *pb.ChannelRange,
	write func(key string) error, has func(key string) (bool, error),
) (key string, err error) {
	for n.Choice = range maxChoices {
		if key, err = keyOf(n, r); err != nil {
			return "", err
		}
		if err = write(key); err == errNoConditions {
			err = write(key)
		}
		if err != errTaken {
			return key, err
		}
		if done, err := has(key); done || err != nil {
			return key, err
		}
	}
	return "", fmt.Errorf("%s and %d similar keys have other objects: move them away, and let the role read objects", key, maxChoices-1)
}

// resembles reports whether an object that the role may not read has the predicted content. An object with the predicted size
// and ETag has. If only the ETag differs, resembles uploads a probe to learn whether the store's ETags are checksums at all,
// which they are not with KMS. If they are not, an equal size is enough, except after a fork, when the object may be that of a
// copy of this cluster.
func (b Bucket) resembles(ctx context.Context, key string, want bucket.Found, c *pb.Channel) (bool, error) {
	found, err := bucket.Find(ctx, b.Store, key)
	if err != nil || found.Size != want.Size || found == want || b.Forked.Load() {
		return err == nil && found == want, unlessRefused(err)
	}
	probe := keys.MarkerPrefix(c.Id) + "etag-test"
	if want.Size > bucket.PartSize {
		probe += "-parts" // the two kinds of test can run at once
	}
	predictable, err := bucket.HasPredictableETags(ctx, b.Store, probe, bucket.Options{KMSKey: c.Settings.KmsKeyId}, want.Size)
	return !predictable, unlessRefused(err)
}

// touch stores an empty object.
func (b Bucket) touch(ctx context.Context, key string, c *pb.Channel) error {
	upload := b.Upload(ctx, key, bucket.Options{KMSKey: c.Settings.KmsKeyId})
	defer upload.Close()
	return upload.Commit(true)
}

func unlessRefused(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}
