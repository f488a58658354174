// Package metacache keeps a gateway's copy of the cluster's metadata and time. It follows one broker at
// a time over WatchMetadata, and moves to the next broker after a failure.
//
// Requests read the copy as it is, or wait until it shows what a broker has committed. What
// they see never goes back to an earlier state, unless the cluster itself does.
package metacache

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/gateway/metrics"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Config has the settings of a metacache. All fields are required.
type Config struct {
	Cluster pb.ClusterClient
	Log     *slog.Logger
	Metrics *metrics.Metrics
	Now     func() time.Time // this machine's clock
	// Silence is how long the watched broker may send nothing before the metacache tries another.
	Silence time.Duration
	Timeout time.Duration // limits each ReadIndex call
	// Changed is called after each change of the metadata.
	Changed func(*metadata.View)
}

// Cache has the gateway's copy of the metadata. Only the goroutine of the watch changes it.
type Cache struct {
	Clock Clock // the cluster's time

	cfg     Config
	current atomic.Pointer[shown]
	// restored points to the view that requests saw when the metacache detected a restore from a backup.
	// An older view of the same cluster may replace only this view.
	restored    atomic.Pointer[metadata.View]
	indexes     indexReader
	sessionKeys atomic.Pointer[[][]byte]

	pending    step          // the events received since the last complete step
	silence    time.Duration // how long the watched broker may send nothing; at least cfg.Silence
	watching   watching
	confirming atomic.Bool // confirm is running

	stop context.CancelFunc
	wg   sync.WaitGroup
}

// shown is the metadata that requests see.
type shown struct {
	*metadata.View
	replaced chan struct{} // closed when requests see newer metadata
}

// Start returns a metacache that follows the cluster until Close.
func Start(cfg Config) *Cache {
	r := newCache(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	r.stop = cancel
	r.indexes = indexReader{owner: &r.wg, ask: func() (uint64, error) {
		ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
		defer cancel()
		answer, err := cfg.Cluster.ReadIndex(ctx, &pb.ReadIndexRequest{})
		return answer.GetIndex(), err
	}}
	r.wg.Go(func() { r.watch(ctx) })
	return r
}

func newCache(cfg Config) *Cache {
	r := &Cache{cfg: cfg, Clock: Clock{own: cfg.Now}}
	r.current.Store(&shown{&metadata.View{}, make(chan struct{})})
	return r
}

// Close ends the watch and any ReadIndex call, and waits for their goroutines.
func (r *Cache) Close() {
	r.stop()
	r.wg.Wait()
}

func (r *Cache) Load() *metadata.View { return r.current.Load().View }

// SessionKeys returns the keys of temporary credentials, the signing key first. It returns nil until a
// broker has sent them.
func (r *Cache) SessionKeys() [][]byte {
	if keys := r.sessionKeys.Load(); keys != nil {
		return *keys
	}
	return nil
}

// Await waits until the metadata satisfies ok, and returns it. If ctx ends first, the error has
// Kind Timeout.
func (r *Cache) Await(ctx context.Context, ok func(*metadata.View) bool) (*metadata.View, error) {
	for {
		now := r.current.Load()
		if ok(now.View) {
			return now.View, nil
		}
		select {
		case <-now.replaced:
		case <-ctx.Done():
			return nil, stream.Errorf(stream.Timeout, "gateway.await", "waiting for metadata: %w", context.Cause(ctx))
		}
	}
}

// step collects the events that belong to one change. All but the last have More set.
type step struct {
	events []*pb.MetadataEvent
	// behind is the watched broker's metadata while it is older than the metacache's. Later
	// steps update it.
	behind *metadata.View
}

// apply takes one event of the watch. It returns the new metadata if the event completes a step that
// changes what requests see, otherwise nil. If the broker is behind, its steps change nothing until
// it has caught up, so requests never see a lower index of the same cluster, except after a restore.
func (r *Cache) apply(e *pb.MetadataEvent) *metadata.View {
	r.pending.events = append(r.pending.events, e)
	if e.More {
		return nil
	}
	events := r.pending.events
	r.pending.events = nil

	old := r.Load()
	base := old
	if r.pending.behind != nil {
		base = r.pending.behind
	}
	// If Linearizable has detected a restore while requests saw old, an older index may replace it.
	restored := r.restored.Load() == old
	next := base.Apply(events)
	isHeartbeat := next == old || (next == r.pending.behind && !restored)
	if isHeartbeat {
		return nil
	}
	older := next.Index < old.Index && next.Cluster.GetId() == old.Cluster.GetId() && !restored
	hasLostCluster := next.Cluster == nil && old.Cluster != nil
	if older || hasLostCluster {
		r.pending.behind = next
		return nil
	}
	r.pending.behind = nil
	r.show(next)
	return next
}

// show replaces the metadata that requests see. It first creates the metric series of new streams and consumers, because requests
// use them at once.
func (r *Cache) show(next *metadata.View) {
	old := r.current.Load()
	r.cfg.Metrics.FollowStreams(old.View, next)
	r.current.Store(&shown{next, make(chan struct{})})
	close(old.replaced)
}
