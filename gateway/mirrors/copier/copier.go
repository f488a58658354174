// Package copier copies the records and the lease tables of mirrors from their sources, in competition with the
// other gateways. gateway/mirrors/DESIGN.md explains why no record is skipped or stored twice.
package copier

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"shardstream/gateway/mirrors/source"
	"shardstream/internal/membudget"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	beatEvery    = 3 * time.Second
	leaveTimeout = 2 * time.Second

	// AheadMs is how far a time must be ahead to show that the cluster's time was turned back.
	AheadMs = 2000
	// InCluster precedes the part of an error that comes from the brokers, and can name them.
	InCluster = " in this cluster: "
)

// Source is source.Stream.
type Source interface {
	Describe(ctx context.Context) (source.Summary, error)
	ShardsWithTrimmed(ctx context.Context) ([]source.Shard, error)
	Iterator(ctx context.Context, shard uint32, p source.Position) (string, error)
	Records(ctx context.Context, iterator string, limit int, reserve source.Reserve) (source.Page, error)
	RecordsWithLatestTrim(ctx context.Context, iterator string, limit int, reserve source.Reserve) (source.Page, error)
	Items(ctx context.Context, table string) ([]*pb.Item, error)
}

// Config connects a copier to its gateway. Each call has a deadline of its own.
type Config struct {
	Name     string // differs from that of each other process
	Log      *slog.Logger
	NowMs    func() int64
	Metadata interface {
		Load() *metadata.View
		Await(ctx context.Context, ok func(*metadata.View) bool) (*metadata.View, error)
	}
	Propose func(context.Context, *pb.Command) (*pb.CommandResult, error)
	Store   ownstore.Store
	// Source makes no call. It fails if this gateway may not copy the mirror.
	Source func(*pb.Mirror) (Source, error)
	// Last returns the committed end of a shard, and the plain batch that ends there. That is nil if it has expired.
	Last func(context.Context, stream.ShardID) (stream.Offset, stream.Batch, error)
	// Append stores a plain batch at its own offset. After an error, the batch may be stored too.
	Append func(context.Context, stream.Batch) error
}

type copier struct {
	Config
	answers *membudget.Budget  // of the sources, until their records are stored (M8)
	held    map[string]*mirror // by id
	workers sync.WaitGroup
}

// Run works on mirrors until ctx ends, and then frees its assignments. An assignment only avoids duplicate work, so
// the copy of records continues while the lease store is down.
func Run(ctx context.Context, cfg Config) {
	c := &copier{Config: cfg, answers: membudget.New(source.MaxAnswer), held: make(map[string]*mirror)}
	hasBeat, problem := false, ""
	for ctx.Err() == nil {
		view := c.Metadata.Load()
		wanted := c.choose(view)
		var err error
		if len(wanted) > 0 {
			hasBeat, err = true, c.compete(ctx, wanted)
		}
		if err == nil {
			problem = ""
		} else if problem != err.Error() && ctx.Err() == nil {
			problem = err.Error()
			c.Log.Warn("cannot renew the assignments of mirrors", "error", err)
		}
		c.awaitChange(ctx, view)
	}
	c.workers.Wait()
	if hasBeat {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
		defer cancel()
		_ = assignments.Store(c.Store).Leave(ctx, c.Name) // otherwise the beat lapses
	}
}

// choose returns the mirrors that this gateway can copy, and stops its work on all others.
func (c *copier) choose(view *metadata.View) map[string]*metadata.Stream {
	wanted := make(map[string]*metadata.Stream)
	for v := range view.Mirrors {
		if _, err := c.Source(v.Mirror); err == nil && metadata.MirrorRuns(v.Stream) {
			wanted[v.Mirror.Id] = v
		}
	}
	for id, m := range c.held {
		if wanted[id] == nil {
			m.stop()
			delete(c.held, id)
			// Another gateway may still have the role. The beat has no other way to say that it omits this mirror.
			c.workers.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
				defer cancel()
				_, _ = assignments.Store(c.Store).Take(ctx, id, m.epoch, "")
			})
		}
	}
	return wanted
}

// compete renews this gateway's assignments, and takes the free ones.
func (c *copier) compete(ctx context.Context, wanted map[string]*metadata.Stream) error {
	err := assignments.Store(c.Store).Beat(ctx, c.Name)
	if errors.Is(err, ownstore.ErrNoTable) {
		err = errors.Join(c.Store.Create(ctx), assignments.Store(c.Store).Beat(ctx, c.Name))
	}
	if err != nil {
		return err
	}
	assigned, err := assignments.Store(c.Store).All(ctx)
	if err != nil {
		return err
	}
	for id, v := range wanted {
		a, m := assigned[id], c.held[id]
		if m != nil && m.epoch == a.Epoch && !m.isAhead() {
			continue
		}
		if m != nil {
			m.stop()
			delete(c.held, id)
		}
		if a.Owner == "" || a.Owner == c.Name { // the answer to its own Take can get lost
			err = errors.Join(err, c.take(ctx, v, a.Epoch))
		}
	}
	return err
}

func (c *copier) take(ctx context.Context, v *metadata.Stream, previous string) error {
	epoch, err := assignments.Store(c.Store).Take(ctx, v.Mirror.Id, previous, c.Name)
	if errors.Is(err, ownstore.ErrLost) {
		return nil
	} else if err != nil {
		return err
	}
	saved, err := mirrorstate.Store(c.Store).Mirrors(ctx) // the previous owner can save no more
	if err != nil {
		return err
	}
	m := newMirror(c, v, epoch, saved[v.Mirror.Id].MirrorStatus)
	ctx, m.stop = context.WithCancel(ctx)
	c.held[v.Mirror.Id] = m
	c.workers.Go(func() { m.run(ctx) })
	return nil
}

// awaitChange waits until the next beat is due, or a mirror has started or stopped since the view seen.
func (c *copier) awaitChange(ctx context.Context, seen *metadata.View) {
	ctx, cancel := context.WithTimeout(ctx, beatEvery)
	defer cancel()
	runs := func(v *metadata.Stream) bool { return v != nil && metadata.MirrorRuns(v.Stream) }
	_, _ = c.Metadata.Await(ctx, func(m *metadata.View) bool {
		for before, after := range m.Changes(seen) {
			if runs(before) != runs(after) {
				return true
			}
		}
		seen = m
		return false
	})
}
