package dispatch

import (
	"slices"

	"github.com/google/btree"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Snapshot is a queue's state at one moment, including uncommitted changes. It stays valid while the
// Leader continues, so that counting a million runs delays no call.
type Snapshot struct {
	now         int64
	maxReceives uint32
	full        bool
	standby     bool
	shards      []shardSnapshot
}

type shardSnapshot struct {
	meta  *pb.Shard
	runs  *btree.BTreeG[*run]
	mark  *pb.Mark
	known bool // the shard's end is known
}

// Snapshot returns the current state without copying its runs. It fails during the replay, and
// after the Leader has ended.
func (l *Leader) Snapshot() (Snapshot, error) {
	if !l.log.Ready() || l.err != nil {
		return Snapshot{}, stream.Errorf(stream.Unavailable, "ledger.Snapshot", "the leader of queue %s is changing", l.cfg.Queue.Name)
	}
	s := Snapshot{now: l.now, maxReceives: l.cfg.Queue.MaxReceives, full: l.roomForFresh() == 0, standby: l.cfg.Queue.Standby}
	for _, meta := range l.cfg.Shards {
		if metadata.IsListed(meta) {
			h := l.shard(meta.Number)
			known := h.served() || metadata.IsClosedEmpty(meta) || (s.standby && h.mark != nil)
			s.shards = append(s.shards, shardSnapshot{meta, h.runs.Clone(), h.mark, known})
		}
	}
	return s, nil
}

// Backlog counts the unfinished records. It sets no ages, because a ledger has no arrival times.
// The marks from unreachable nodes are stale, so the figures of their shards are incomplete.
func (s Snapshot) Backlog(unreachable ...string) *pb.Backlog {
	b := &pb.Backlog{Total: &pb.BacklogFigures{}, Standby: s.standby, UnreachableLeaders: unreachable}
	for _, h := range s.shards {
		if slices.Contains(unreachable, metadata.LeaderNode(h.meta)) {
			h.known = metadata.IsClosedEmpty(h.meta)
		}
		of := &pb.ShardBacklog{Shard: h.meta.Number, Figures: &pb.BacklogFigures{Incomplete: !h.known}}
		h.runs.Ascend(func(r *run) bool {
			from, to, oldest := r.from, r.to, &of.OldestOffset
			if s.standby { // its runs do not follow the trims
				from = max(from, h.mark.GetLogStart())
			}
			switch {
			case r.phase == fresh:
				to = min(to, h.mark.GetHighWatermark())
			case s.isDead(r):
				oldest = &of.OldestDeadOffset
			}
			records := metadata.RecordsIn(h.meta, from, to)
			if r.phase == finished || records == 0 {
				return true
			}
			if *oldest == nil {
				*oldest = new(from)
			}
			*s.figure(of.Figures, r) += records
			*s.figure(b.Total, r) += records
			if s.full && r.phase == fresh {
				b.HeldBack = true
			}
			return true
		})
		b.Shards = append(b.Shards, of)
		b.Total.Incomplete = b.Total.Incomplete || !h.known
	}
	return b
}

// isDead reports whether a run's records are dead letters, or become dead letters at the next receive.
func (s Snapshot) isDead(r *run) bool {
	return r.phase == dead || (r.isExhausted(s.maxReceives) && r.until <= s.now)
}

// figure returns the figure that counts the records of an unfinished run.
func (s Snapshot) figure(f *pb.BacklogFigures, r *run) *uint64 {
	switch hidden := r.until > s.now; {
	case r.phase == dead && hidden:
		return &f.DeadInFlight
	case s.isDead(r):
		return &f.DeadVisible
	case hidden:
		return &f.InFlight
	}
	return &f.Visible
}
