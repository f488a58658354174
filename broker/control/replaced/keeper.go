// Package replaced looks after the streams and lease tables that mirrors have replaced (M10). It runs on the raft leader,
// because gateways do not see deleted streams.
//
// A mirror copies a stream from another cluster, its source. When a mirror takes the name of a local stream, the local stream
// is deleted, but kept, so that an operator can undelete it. Its lease tables, which hold the checkpoints of KCL
// applications, are kept as snapshots in the lease store. The Keeper shortens the keep time once the mirror has caught up,
// deletes the snapshots when the stream is purged, and restores them when the stream returns.
package replaced

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/admin/lag"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	roundPause   = 3 * time.Second
	roundTimeout = 30 * time.Second
)

// Metadata is this node's copy of the cluster metadata.
type Metadata interface {
	IsLeader() bool
	State() *metadata.State
}

// Keeper reports to the metadata when a mirror has caught up, and restores or deletes the snapshots of lease tables.
type Keeper struct {
	Meta        Metadata
	Cluster     func() lag.Cluster
	Propose     func(context.Context, *pb.Command) (*pb.CommandResult, error)
	KeepDeleted time.Duration
	Logger      *slog.Logger

	started atomic.Bool // until then, this node can't call the lease store
	mu      sync.Mutex  // serializes the calls of Cluster and the work on snapshots
}

// Run works while this node is the raft leader, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	k.started.Store(true)
	// A read of the lease store costs a disk write. Only a fenced stream gets replaced, so most clusters need no rounds.
	isFenced := func(s *pb.Stream) bool { return s.FencedMs != 0 }
	mayHaveSnapshots := true
	for wait.For(ctx, roundPause) == nil {
		if !k.Meta.IsLeader() {
			mayHaveSnapshots = true
			continue
		}
		hasFenced := slices.ContainsFunc(k.Meta.State().Streams(), isFenced)
		if !hasFenced && !mayHaveSnapshots {
			continue
		}
		snapshots, err := k.round(ctx)
		if err != nil && snapshots > 0 && ctx.Err() == nil {
			k.Logger.Info("could not finish the work on replaced streams and lease tables; will try again", "error", err)
		}
		mayHaveSnapshots = hasFenced || snapshots > 0 || err != nil
	}
}

// round returns the number of snapshots that it has found.
func (k *Keeper) round(ctx context.Context) (int, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()

	state := k.Meta.State() // first, so that the snapshots include all those of its replaced streams
	store := mirrorstate.Store(k.Cluster().OwnStore())
	snapshots, err := store.Snapshots(ctx)
	if err != nil {
		return 0, err
	}
	err = k.noteCaughtUp(ctx, state, store, snapshots)
	for _, saved := range snapshots {
		err = errors.Join(err, k.settle(ctx, store, saved))
	}
	return len(snapshots), err
}

// noteCaughtUp shortens the keep time of each replaced stream whose mirror has caught up.
func (k *Keeper) noteCaughtUp(ctx context.Context, state *metadata.State, store mirrorstate.Store, snapshots []mirrorstate.Snapshot) error {
	loadStatuses := sync.OnceValues(func() (map[string]mirrorstate.SavedMirror, error) { return store.Mirrors(ctx) })
	for _, s := range state.Streams() {
		mirror, replacement := metadata.AwaitedMirror(s), state.ReplacementOf(s)
		if mirror == "" || replacement == nil || metadata.IsDeleted(replacement) || replacement.Mirror.GetBroken() != "" {
			continue
		}
		statuses, err := loadStatuses()
		if err != nil {
			return err
		}
		if !hasCaughtUp(s, statuses, snapshots) {
			continue
		}
		purge := &pb.PurgeStream{StreamId: s.Id, IfDue: true, CaughtUpMirror: mirror, KeepMs: k.KeepDeleted.Milliseconds()}
		if _, err := k.Propose(ctx, &pb.Command{Op: &pb.Command_PurgeStream{PurgeStream: purge}}); err != nil {
			return err
		}
		if !s.Protected {
			k.Logger.Info("a mirror has caught up, so the stream that it replaced is kept only for --keep-deleted", "stream", s.Deletion.Name, "id", s.Id)
		}
	}
	return nil
}

// hasCaughtUp reports whether the records and the lease tables of a replaced stream have been copied from the source.
// After a gap, the replaced stream may have records that the mirror will never get.
func hasCaughtUp(replaced *pb.Stream, statuses map[string]mirrorstate.SavedMirror, snapshots []mirrorstate.Snapshot) bool {
	isAwaited := func(saved mirrorstate.Snapshot) bool {
		for _, status := range statuses { // the mirror of another stream can copy a shared table
			if status.Tables[saved.Table].GetScannedMs() >= replaced.Deletion.AtMs {
				return false
			}
		}
		return saved.StreamID == replaced.Id
	}
	status := statuses[metadata.AwaitedMirror(replaced)]
	return status.GetCompleteMs() > 0 && status.GetGaps() == 0 && !slices.ContainsFunc(snapshots, isAwaited)
}
