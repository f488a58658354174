package streamrestore

import (
	"context"
	"errors"
	"fmt"

	"shardstream/broker/backup"
	"shardstream/stream"
)

// excerpt is the records of a stored batch that a restore copies. Its span is not empty.
type excerpt struct {
	batch stream.Batch
	span
}

// unread is what a pass over the backup still wants of a shard.
type unread struct {
	*shard
	rest []span
}

// take returns the wanted records of a chunk's batches. It fails if they skip a wanted record.
func (u *unread) take(batches []stream.Batch) (taken []excerpt, _ error) {
	for _, b := range batches {
		for len(u.rest) > 0 && u.rest[0].from < uint64(b.End()) {
			next := &u.rest[0]
			if next.from < uint64(b.Base()) {
				return nil, u.errLacking()
			}
			to := min(next.to, uint64(b.End()))
			taken = append(taken, excerpt{b, span{next.from, to}})
			next.from = to
			if next.from == next.to {
				u.rest = u.rest[1:]
			}
		}
	}
	return taken, nil
}

func (u *unread) errLacking() error {
	return fmt.Errorf("the backup lacks the record at offset %d of %s: try an older backup", u.rest[0].from, stream.ShardName(u.meta.Number))
}

// read passes the records of some shards to f, each from an offset of its new log on, in one pass over the backup. Each call has
// one chunk's records. read fails unless f gets all records of a shard, or returns backup.ErrEnough for it.
func (r *Restore) read(ctx context.Context, from map[*shard]uint64, f func(*shard, []excerpt) error) error {
	all, starts := make(map[*backup.Shard]*unread), make(map[*backup.Shard]uint64)
	for s, offset := range from {
		if rest := s.spansFrom(offset); len(rest) > 0 {
			all[s.stored], starts[s.stored] = &unread{s, rest}, rest[0].from
		}
	}
	err := r.chosen.ReadShards(ctx, starts, func(stored *backup.Shard, batches []stream.Batch) error {
		u := all[stored]
		taken, err := u.take(batches)
		if len(taken) > 0 {
			err = f(u.shard, taken)
		}
		if errors.Is(err, backup.ErrEnough) {
			u.rest = nil
		}
		if err == nil && len(u.rest) == 0 {
			return backup.ErrEnough
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, u := range all {
		if len(u.rest) > 0 {
			return u.errLacking()
		}
	}
	return nil
}

// cutCopies ends each mirrored shard before its first record whose original arrival time is after untilMs.
//
// The backup's own cut can come too early for such a shard. It goes by whole batches, and by the times at which the mirror
// stored its copies, which are later than the original times that readers see. from has that early cut for each shard, as an
// offset of the new log. The search begins there.
func (r *Restore) cutCopies(ctx context.Context, from map[*shard]uint64, untilMs int64) error {
	return r.read(ctx, from, func(s *shard, excerpts []excerpt) error {
		for _, e := range excerpts {
			for offset := e.from; offset < e.to; offset++ {
				if e.batch.Origin(stream.Offset(offset)).ArrivalMs > untilMs {
					s.endAt(offset)
					return backup.ErrEnough
				}
			}
		}
		return nil
	})
}
