package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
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
		if wait.For(ctx, grace) != nil {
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

// noteClaims notes if a successor has claimed the archive. Both clusters may run, and share the older chunks.
func (a *Archive) noteClaims(cluster *pb.ClusterInfo, markers []string) {
	if i := slices.IndexFunc(markers, func(key string) bool { return key > claimOf(cluster) }); i >= 0 {
		a.fail(&a.rival, fmt.Errorf("%s shows that a recovered cluster has replaced this cluster, so no chunk is deleted: stop this cluster. If the recovery was only a drill, stop the recovered cluster, and delete that object", markers[i]))
	}
}

// mayDelete reports whether no other cluster has lately shown that it may need this cluster's chunks (T2, T4).
func (a *Archive) mayDelete(ctx context.Context, cluster *pb.ClusterInfo) (bool, error) {
	markers, err := a.markers(ctx, cluster)
	if err != nil || len(markers) == 0 {
		return false, err
	}
	a.noteClaims(cluster, markers)
	if _, err := a.survey(ctx); errors.Is(err, errCopy) {
		return false, nil // the rounds report it
	} else if err != nil {
		return false, err
	}
	rival := a.rival.Load()
	return rival == nil || time.Since(rival.at) >= grace, nil
}

// sweep deletes the chunks that state does not name. It deletes only this cluster's chunks.
func (a *Archive) sweep(ctx context.Context, state *metadata.State) error {
	cluster := state.Cluster()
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
		if len(gone) == 0 {
			continue
		}
		if may, err := a.mayDelete(ctx, cluster); !may {
			return err
		}
		errs := make([]error, len(gone))
		each(len(gone), deletesAtOnce, func(i int) {
			if errs[i] = a.delete(ctx, gone[i]); errs[i] == nil {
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
