package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"shardstream/broker/link"
	"shardstream/metadata"
)

const (
	// grace is how long a chunk stays after the metadata has stopped naming it (T2).
	grace = time.Hour
	// deletesAtOnce limits the concurrent calls of a sweep.
	deletesAtOnce = 16
)

// sweepForever deletes garbage while this node is the raft leader. It decides by metadata that is an
// hour old by the monotonic clock (T2). That is safe, because garbage never becomes needed again.
func (a *Archive) sweepForever(ctx context.Context) {
	for {
		old := a.control.Meta.State()
		if !link.Pause(ctx, grace) {
			return
		}
		var err error
		if a.control.Meta.IsLeader() && a.usable() == nil {
			if err = a.sweep(ctx, old); err != nil {
				err = fmt.Errorf("can't delete expired chunks: %w", err)
			}
		}
		if ctx.Err() == nil {
			a.fail(&a.sweepFailure, err)
		}
	}
}

// sweep deletes the chunks that state does not name. It deletes only this cluster's chunks, and none
// after a successor has claimed the archive: both clusters may run, and share the older chunks.
func (a *Archive) sweep(ctx context.Context, state *metadata.State) error {
	cluster := state.Cluster()
	markers, err := a.markers(ctx, cluster)
	if err != nil || len(markers) == 0 {
		return err
	}
	if newest := slices.Max(markers); newest > claimOf(cluster) {
		return fmt.Errorf("%s shows that a recovered cluster has replaced this cluster: stop this cluster", newest)
	}
	for after := ""; ; {
		keys, err := a.list(ctx, chunksDir+cluster.GetId()+"/", after)
		if err != nil || len(keys) == 0 {
			return err
		}
		var gone []string
		for _, key := range keys {
			is, dir := garbage(state, key)
			if after = max(after, key); is {
				gone = append(gone, key)
			} else if dir != "" {
				after = dir + afterAll
			}
		}
		errs := make([]error, len(gone))
		each(len(gone), deletesAtOnce, func(i int) {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			if errs[i] = a.cfg.Bucket.Delete(ctx, gone[i]); errs[i] == nil {
				a.deleted.Add(1)
			}
		})
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
}

func (a *Archive) list(ctx context.Context, prefix, after string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return a.cfg.Bucket.ListAfter(ctx, prefix, after)
}
