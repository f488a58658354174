// Package copier copies the records and the lease tables of mirrors from their sources, in competition with the
// other gateways. No record is skipped or stored twice, because a copy continues after the last record of the local log, and
// the shard's leader accepts a batch only at the offset that the copier expects.
//
// Each shard has a goroutine, which polls the source for pages of records. Its only checkpoint is the last record in the local
// log. A gap is a range of records that the source has deleted before their copy. A divergence is a source whose history no
// longer matches the copy, and stops the mirror permanently. The source's inventory lists its consumers with their positions,
// which the mirror's standby consumers follow.
//
// A page is one response to GetRecords. A refresh fetches the source's listing (ListShards) and, if needed, its description
// (DescribeStreamSummary). A record's sequence number has a creation second and a counter, and sorts by them in that order. The
// creation second is at first that of the shard, but AWS advances it about once a day, and so does a promotion. A shard owes
// the records that it is meant to copy and does not have yet.
package copier

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/gateway/delivery/assign"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/membudget"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// AheadMs is how far a time must be ahead to show that the cluster's time was turned back.
	AheadMs = 2000
)

// Source is source.Stream.
type Source interface {
	Describe(ctx context.Context) (source.Summary, error)
	Shards(ctx context.Context) ([]source.Shard, error)
	Iterator(ctx context.Context, shard uint32, p source.Position) (string, error)
	Records(ctx context.Context, iterator string, limit int, reserve source.Reserve) (source.Page, error)
	RecordsWithLatestTrim(ctx context.Context, iterator string, limit int, reserve source.Reserve) (source.Page, error)
	Idle(ctx context.Context, iterators []string, reserve source.Reserve) ([]bool, error)
	Items(ctx context.Context, table string) ([]*pb.Item, error)
}

// Config connects a copier to its gateway. Each call has a deadline of its own.
type Config struct {
	Name     string // differs from that of each other process
	Log      *slog.Logger
	NowMs    func() int64
	Metadata assign.Metadata
	Propose  func(context.Context, *pb.Command) (*pb.CommandResult, error)
	Store    ownstore.Store
	// Source makes no call. It fails if this gateway may not copy the mirror.
	Source func(*pb.Mirror) (Source, error)
	// Last returns the committed end of a shard, and the plain batch that ends there. That is nil if it has expired.
	Last func(context.Context, stream.ShardID) (stream.Offset, stream.Batch, error)
	// Append stores a plain batch at its own offset. After an error, the batch may be stored too.
	Append func(context.Context, stream.Batch) error
	// AppendEncrypted is like Append for records that the source stores encrypted. It fails rather than store them in plain text.
	AppendEncrypted func(context.Context, stream.Batch) error
	// Protect gives a mirror its source's protection, or withholds the mirror's records. It returns the pause before its next call.
	// It is nil if the copier should copy only records and lease tables.
	Protect func(ctx context.Context, streamID uint64) (time.Duration, error)
	// Inventory is nil if the copier should copy only records and lease tables.
	Inventory *InventoryConfig
}

// copier is what all mirrors of a gateway share.
type copier struct {
	cfg       *Config
	responses *membudget.Budget // of the sources, until their records are stored (M8)
	// rechecks is for the responses of recheckLast. Its callers hold a part of responses, so they must not wait for more of that.
	rechecks *membudget.Budget

	mu         sync.Mutex
	startError string          // the last one in the log, until a mirror starts
	missed     map[string]bool // the targets that the last call did not reach
}

// Run works on mirrors until ctx ends, and then frees its assignments. An assignment only avoids duplicate work, so
// the copy of records continues while the lease store is down.
func Run(ctx context.Context, cfg Config) {
	c := &copier{cfg: &cfg, responses: membudget.New(source.MaxResponse), rechecks: membudget.New(source.MaxResponse), missed: make(map[string]bool)}
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { c.keepProbing(ctx) })
	assign.Run(ctx, assign.Config{
		Name:          cfg.Name,
		Kind:          assign.Kind{Key: "mirror", Singular: "a mirror", Plural: "mirrors", Target: "the source"},
		Log:           cfg.Log,
		Metadata:      cfg.Metadata,
		Store:         cfg.Store,
		Tasks:         c.tasks,
		Changed:       func(before, after *metadata.Stream) bool { return isRunning(before) != isRunning(after) },
		NewWorker:     func(a *assign.Assignment) assign.Worker { return &worker{copier: c, assignment: a} },
		Interruptible: true,
		Misses:        c.misses,
	})
}

func isRunning(v *metadata.Stream) bool { return v != nil && metadata.MirrorRuns(v.Stream) }

// tasks returns the mirrors that should run. A gateway can run those whose role it has.
//
// The tasks name no stream. Otherwise the pumps of all releases would take the assignment for that of a deleted mapping,
// and start no mapping in the stream.
func (c *copier) tasks(view *metadata.View) []assign.Task {
	var tasks []assign.Task
	for v := range view.Mirrors {
		if !isRunning(v) {
			continue
		}
		_, err := c.cfg.Source(v.Mirror)
		tasks = append(tasks, assign.Task{
			ID:         v.Mirror.Id,
			Name:       v.Name,
			CanRun:     err == nil,
			Target:     targetOf(v.Mirror),
			Capability: "mirror/" + v.Mirror.Id, // a function's name has no slash, so no pump passes a mapping to a copier
		})
	}
	return tasks
}

// noteStart logs why a mirror could not start, unless the log already has that error. err is nil after a start.
func (c *copier) noteStart(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.startError = ""
	} else if err.Error() != c.startError && !errors.Is(err, context.Canceled) {
		c.startError = err.Error()
		c.cfg.Log.Warn("cannot renew the assignments of mirrors", "error", err)
	}
}

// worker is the assign.Worker of one mirror.
type worker struct {
	copier     *copier
	assignment *assign.Assignment
	mirror     atomic.Pointer[mirror] // nil until the saved status is loaded
}

// Run loads the mirror's saved status, and copies until ctx ends.
func (w *worker) Run(ctx context.Context) {
	defer w.assignment.Release()
	c, task := w.copier, w.assignment.Task
	saved, err := mirrorstate.Store(c.cfg.Store).Mirrors(ctx) // after the take, so the previous owner can save no more
	if ctx.Err() != nil {
		return
	}
	c.noteStart(err)
	v := c.cfg.Metadata.Load().StreamByName(task.Name)
	if err != nil || !isRunning(v) || v.Mirror.Id != task.ID {
		return
	}
	m := newMirror(c, v, w.assignment.Epoch(), saved[task.ID].MirrorStatus)
	w.mirror.Store(m)
	m.run(ctx)
}

// TakeFailed gives up the assignment, in case the lease store has stored it.
func (w *worker) TakeFailed(err error) {
	w.copier.noteStart(err)
	w.assignment.Release()
}

// State asks for a restart after the cluster time was turned back. It also reports an unreachable source.
func (w *worker) State() assign.WorkerState {
	m := w.mirror.Load()
	if m == nil {
		return assign.WorkerState{}
	}
	return assign.WorkerState{NeedsRestart: m.isAhead(), Unreachable: m.unreachableFor()}
}
