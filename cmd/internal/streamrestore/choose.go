package streamrestore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"shardstream/broker/backup"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// snapshot is a stream as one backup has it.
type snapshot struct {
	*backup.Reader
	stream *metadata.Stream
}

func (s snapshot) isDeleted() bool { return metadata.IsDeleted(s.stream.Stream) }

// choose returns two backups of the stream with a name. The records come from chosen, and the queues and channels from live.
//
// Usually both are the backup that choice selects. If that backup lacks the stream and the user has not named it, choose goes
// back to the newest backup that has the stream.
//
// A cluster keeps a deleted stream for a while, but without its queues and channels, and its records go on expiring. So for a
// deleted stream, chosen is the first backup after the deletion, unless the user has named one, and live is the last backup
// before the deletion. If there is no such backup, live is chosen.
func choose(ctx context.Context, b bucket.Bucket, choice backup.Choice, name string) (chosen, live snapshot, err error) {
	first, err := backup.NewReader(ctx, b, choice)
	if err != nil {
		return chosen, live, err
	}
	chosen = snapshot{first, findStream(first, name, choice.Until)}
	if chosen.stream == nil && choice.Name != "" {
		return chosen, live, fmt.Errorf("the backup %s has no stream %s: leave --backup out to use the newest backup that has it", first.Name(), name)
	}
	if chosen.stream != nil && !chosen.isDeleted() {
		return chosen, chosen, nil
	}
	err = eachEarlier(ctx, b, first, func(r *backup.Reader) (wantsMore bool) {
		if chosen.stream == nil {
			chosen = snapshot{r, findStream(r, name, choice.Until)}
		}
		if chosen.stream == nil {
			return true
		}
		_, view := r.Metadata()
		earlier := snapshot{r, view.Stream(chosen.stream.Id)}
		switch {
		case earlier.stream == nil || !isWhole(earlier.stream):
			return false
		case !earlier.isDeleted():
			live = earlier
			return false
		case choice.Name == "":
			chosen = earlier
		}
		return true
	})
	if err == nil && chosen.stream == nil {
		err = fmt.Errorf("neither the backup %s nor an earlier one has a stream %s", first.Name(), name)
		if !choice.Until.IsZero() {
			err = fmt.Errorf("%w that was created before --until", err)
		}
	}
	if live.stream == nil {
		live = chosen
	}
	return chosen, live, err
}

// eachEarlier passes the backups of a series that precede one of them to f, the newest first, until f returns false.
func eachEarlier(ctx context.Context, b bucket.Bucket, than *backup.Reader, f func(*backup.Reader) bool) error {
	names, err := backup.Names(ctx, b)
	if err != nil {
		return err
	}
	for _, name := range slices.Backward(names) {
		if name >= than.Name() {
			continue
		}
		r, err := backup.NewReader(ctx, b, backup.Choice{Name: name})
		if err != nil {
			return fmt.Errorf("looking for the stream in earlier backups: %w", err)
		}
		if r.Series() == than.Series() && !f(r) {
			break
		}
	}
	return nil
}

// findStream returns the stream that has a name in a backup, or else the one that was deleted last, or nil. It ignores
// streams that were created after until.
func findStream(r *backup.Reader, name string, until time.Time) (found *metadata.Stream) {
	_, view := r.Metadata()
	for s := range view.All {
		isLater := !until.IsZero() && s.CreatedMs > until.UnixMilli()
		switch {
		case metadata.NameBeforeDeletion(s.Stream) != name || isLater || !isWhole(s):
		case s.Deletion == nil:
			return s
		case found == nil || s.Deletion.AtMs > found.Deletion.AtMs:
			found = s
		}
	}
	return found
}

// isWhole reports whether a backup has the records of one of its streams.
func isWhole(s *metadata.Stream) bool {
	return s.Status == pb.StreamStatus_STREAM_STATUS_ACTIVE || s.Status == pb.StreamStatus_STREAM_STATUS_UPDATING
}
