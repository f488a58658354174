// Package archive moves the older records of shards to a bucket, and reads them from there. It works for the shards that its
// node leads. DESIGN.md describes the design.
//
// These terms recur:
//   - A chunk is an object with the batches of a range of one shard's offsets.
//   - The local time is how long records stay on the brokers' disks (Config.After).
//   - A round is one pass over the shards, which uploads, commits and trims (upload.go).
//   - The marker is an object that identifies the archive, so a wrong or emptied location lacks it.
//   - A stamp is an object by which brokers tell the bucket and the cluster from their copies (stamps.go).
//   - A shard's archive has the offsets from its start to its archived end. The metadata stores both, but no list of chunks.
//   - An era is the time between two recoveries of a shard that reuse offsets (metadata.Era). A span is a range of archived
//     offsets from one cluster and era, whose chunks share a directory.
//   - A successor is the cluster, with a new id, that a recovery from quorum loss creates. Its metadata can be older than the
//     bucket, so its archived ends are unsure until the shard leaders have looked them up (findEnd).
//   - A range is given up if an operator has accepted the loss of its records. A hole is a range of offsets without records.
//
// Comments refer to these invariants:
//   - T1: An unexpired record leaves the logs only if the metadata lists it as archived, and the brokers can read its chunk.
//   - T2: A chunk is deleted only by the cluster that wrote it, and only if the metadata of an hour ago did not refer to it.
//   - T3: A read returns the same records as the log would, or a retryable error. It skips only ranges that are given up.
//   - T4: If two copies of a cluster run, at most one uploads, and neither deletes chunks.
package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"shardstream/broker/membership/link"
	"shardstream/broker/replication/archive/chunk"
	"shardstream/broker/replication/archive/spill"
	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/bucket"
	"shardstream/internal/foreign"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// callTimeout is how long a call to the bucket, with its retries, may go without progress.
	callTimeout = time.Minute
	// failureMemory is how long the status shows a failed read.
	failureMemory = time.Minute
	// rivalMemory is how long the status shows another cluster's objection or ownership. Some rounds miss an objection.
	rivalMemory       = 3 * time.Minute
	defaultChunkBytes = 8 << 20
	markerText        = "This object identifies the archive of a Shardstream cluster. Do not delete it.\n"
	stampText         = "A broker of a Shardstream cluster has stored this object, to notice copies of the archive and of the cluster.\n"
	objectionText     = "Two running copies of a Shardstream cluster use this archive. See 'shardstream cluster status'.\n"
)

type Config struct {
	Bucket     bucket.Bucket // nil if the node has no archive
	Location   string        // of Bucket, for messages
	After      time.Duration // how long records stay on the brokers' disks
	WhenFull   bool          // a disk above its high-water mark also archives the streams that After leaves out
	CacheBytes int64         // memory for readers; default 256 MiB
	DiskCache  *spill.Folder // for the chunks that do not fit into that memory; may be nil
	ChunkBytes int           // the unpacked size at which a chunk is complete; default 8 MiB
}

// Shard is a shard's replica on this node.
type Shard struct {
	*replica.Replica
	Log    *recordlog.Replica
	Cutoff int64 // records that arrived before this time have expired, Unix ms
	// Trimmed is the offset below which a trim has deleted the records, whatever their times. It can lie inside a batch.
	Trimmed stream.Offset
	// Alloc provides the memory into which Archive.Read reads the disk. It may be nil.
	Alloc func(n int) []byte
	// Queued is how long a read has waited before Archive.Read. It shortens the read, so that a long queue moves faster.
	Queued time.Duration
}

// source returns the local log, whose reads wait for the disk only until ctx ends.
func (s Shard) source(ctx context.Context, timeout time.Duration) replica.Source {
	read := func(from, limit stream.Offset, maxBytes int) ([]stream.Batch, error) {
		return s.Log.ReadInto(ctx, s.Alloc, from, limit, maxBytes)
	}
	return replica.Source{Read: read, Timeout: timeout}
}

// readChunk reads the committed batches for one chunk from the local log.
func (s Shard) readChunk(ctx context.Context, from stream.Offset, size int) (replica.ReadResult, error) {
	return s.ReadWith(s.source(ctx, 0), from, 0, size, size)
}

// Archive is a node's access to the cluster's archive. A node without a bucket has an Archive too,
// which refuses reads of archived records.
type Archive struct {
	cfg         Config
	control     *link.Control
	incarnation uint64
	logger      *slog.Logger
	cache       *cache
	waits       waits
	corrupt     keySet                           // the chunks that failed their checksums at their last load
	failed      keySet                           // those whose last download has failed
	encoding    chan struct{}                    // has one element per chunk that is being encoded
	uploads     chan struct{}                    // has one element per running upload
	background  sync.WaitGroup                   // Run waits for it
	wake        chan struct{}                    // capacity 1; starts a round
	evictions   atomic.Pointer[map[string]int64] // see Evict
	evictedAt   time.Time                        // owned by the caller of Evict

	// Owned by the goroutine that runs the rounds.
	newID    string // the id that this node proposes if the cluster has no archive
	progress map[stream.ShardID]*progress
	stamping stamping
	hasRead  bool // a read from the bucket has succeeded

	doubt  atomic.Pointer[failure]  // why the last round has not vouched for the bucket, or nil
	rival  atomic.Pointer[failure]  // the last sign of another cluster that may need this cluster's chunks
	others atomic.Pointer[[]string] // the other clusters that have lately written to the bucket

	roundFailure, readFailure, sweepFailure atomic.Pointer[failure]
	dueMs                                   atomic.Int64 // when the most overdue upload was due, or 0
	progressMs                              atomic.Int64 // when a download has last received bytes
	uploaded, downloaded, deleted           atomic.Int64
}

type failure struct {
	err error
	at  time.Time
}

func New(cfg Config, control *link.Control, incarnation uint64, logger *slog.Logger) *Archive {
	cfg.CacheBytes, cfg.ChunkBytes = cmp.Or(cfg.CacheBytes, 256<<20), cmp.Or(cfg.ChunkBytes, defaultChunkBytes)
	a := &Archive{
		cfg: cfg, control: control, incarnation: incarnation, logger: logger,
		cache: newCache(cfg.CacheBytes, cfg.DiskCache), newID: uuid.New().String(),
	}
	a.encoding = make(chan struct{}, chunk.Concurrency())
	a.uploads = make(chan struct{}, maxSending)
	a.wake = make(chan struct{}, 1)
	a.doubt.Store(&failure{err: postponed("it has just started")})
	return a
}

// Run archives the shards that leading returns, and deletes expired chunks, until ctx ends.
func (a *Archive) Run(ctx context.Context, leading func() []Shard) {
	defer a.cache.close()
	defer a.background.Wait()
	if a.cfg.Bucket != nil {
		a.background.Go(func() { a.sweepForever(ctx) })
		a.background.Go(func() { a.cache.giveWay(ctx) })
	}
	for pause := time.Duration(0); a.rest(ctx, pause) == nil; {
		more, err := a.round(ctx, leading)
		if ctx.Err() != nil {
			return
		}
		if isPostponed(err) {
			a.fail(&a.roundFailure, nil)
		} else {
			a.fail(&a.roundFailure, err)
		}
		a.cache.expire()
		a.waits.longest() // forgets the readers that have left
		// Each round can cost a raft entry, so rounds are as rare as the local time allows.
		pause = min(max(a.cfg.After/4, time.Second), time.Minute)
		switch {
		case a.cfg.Bucket == nil:
			pause = time.Minute
		case more: // even after an error, which may concern only one shard
			pause = 0
		case err != nil:
			pause = min(pause, 10*time.Second)
		}
	}
}

// fail records the outcome of some work. It logs a failure at most twice in failureMemory.
func (a *Archive) fail(last *atomic.Pointer[failure], err error) {
	if old := last.Load(); err == nil {
		last.Store(nil)
	} else if (old == nil || time.Since(old.at) >= failureMemory/2) && last.CompareAndSwap(old, &failure{err, time.Now()}) {
		a.logger.Warn("the archive fails; the node tries again", "error", foreign.ForOperator(err))
	}
}

func (a *Archive) shardOf(id stream.ShardID) *pb.Shard {
	return a.control.Meta.State().Shard(uint64(id.Stream), id.Number)
}

// title returns the names by which operators know a shard.
func (a *Archive) title(id stream.ShardID) string {
	return fmt.Sprintf("%s of stream %s", stream.ShardName(id.Number), a.control.Meta.State().Stream(uint64(id.Stream)).GetName())
}

// usable returns an error unless the metadata says that this node's bucket is the cluster's archive.
func (a *Archive) usable() error {
	switch cluster := a.control.Meta.State().Cluster(); {
	case a.cfg.Bucket == nil:
		return fmt.Errorf("broker %s runs without the cluster's archive: start it with --archive %s", a.control.Node, whereabouts(cluster))
	case !slices.Contains(cluster.GetArchive().GetNodes(), a.control.Node):
		return a.noMarker(cluster)
	}
	return nil
}

func (a *Archive) noMarker(cluster *pb.ClusterInfo) error {
	return fmt.Errorf("broker %s has not found the marker %s at %s: start it with --archive %s", a.control.Node, markerOf(cluster), a.cfg.Location, whereabouts(cluster))
}

// whereabouts names the archive's location for messages. Without a stamp, the location in the metadata may be outdated.
func whereabouts(cluster *pb.ClusterInfo) string {
	if len(cluster.GetArchive().GetStamps()) == 0 {
		return "and the archive's present location"
	}
	return cluster.Archive.Location + ", which the cluster has used last, unless you have moved the archive since"
}

// markers returns the keys of the cluster's marker and of its ownership objects (see ownershipKey) in this node's bucket. A
// listing begins after a key, so it begins after the marker's key without its last character, and markers drops the other
// keys.
func (a *Archive) markers(ctx context.Context, cluster *pb.ClusterInfo) ([]string, error) {
	if a.cfg.Bucket == nil || cluster.GetArchive() == nil {
		return nil, nil
	}
	ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
	defer cancel()
	marker := markerOf(cluster)
	keys, err := a.cfg.Bucket.ListAfter(ctx, markersDir, marker[:len(marker)-1])
	return slices.DeleteFunc(keys, func(key string) bool { return key < marker || key > marker+afterAll }), err
}

func (a *Archive) put(ctx context.Context, key string, content []byte) error {
	ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
	defer cancel()
	return a.cfg.Bucket.Put(ctx, key, content)
}

func (a *Archive) delete(ctx context.Context, key string) error {
	ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
	defer cancel()
	return a.cfg.Bucket.Delete(ctx, key)
}

// join looks for the cluster's marker in the bucket, and tells the metadata whether it is there. It returns nil if the bucket
// is the cluster's archive now. There are four cases:
//   - The bucket has the marker. A successor also stores its ownership object, which stops the previous cluster's deletions.
//   - The cluster is a successor whose archive has no marker yet (Unmarked). join stores the marker.
//   - The cluster has no archive in use. join founds one, with a new marker.
//   - Otherwise the bucket is the wrong one, or the node has none. An empty ArchiveId takes the node out of the archive.
func (a *Archive) join(ctx context.Context) error {
	state := a.control.Meta.State()
	cluster := state.Cluster()
	markers, err := a.markers(ctx, cluster)
	if err != nil {
		return err
	}
	c := &pb.JoinArchive{NodeId: a.control.Node, Incarnation: a.incarnation, Location: a.cfg.Location}
	switch {
	case slices.Contains(markers, markerOf(cluster)):
		c.ArchiveId = cluster.Archive.Id
		if cluster.RefoundedMs != 0 && !slices.Contains(markers, ownershipKey(cluster)) {
			err = a.put(ctx, ownershipKey(cluster), []byte(markerText))
		}
		a.noteOwnership(cluster, markers)
	case a.cfg.Bucket != nil && cluster.GetArchive().GetUnmarked():
		c.ArchiveId, err = cluster.Archive.Id, a.put(ctx, markerOf(cluster), []byte(markerText))
	case a.cfg.Bucket != nil && state.ArchiveIsUnused(a.control.Node):
		if a.newID == cluster.GetArchive().GetId() {
			a.newID = uuid.New().String() // the bucket was emptied, so it is another archive
		}
		// With a wrong endpoint, listings fail while uploads go to another place.
		if _, err := a.list(ctx, markersDir, ""); err != nil {
			return err
		}
		c.ArchiveId, err = a.newID, a.put(ctx, markersDir+a.newID, []byte(markerText))
	}
	joined := ""
	if slices.Contains(cluster.GetArchive().GetNodes(), a.control.Node) {
		joined = cluster.Archive.Id
	}
	if err == nil && c.ArchiveId != joined {
		err = a.propose(ctx, &pb.Command{Op: &pb.Command_JoinArchive{JoinArchive: c}})
		if errors.Is(err, stream.Stale) && a.control.Meta.State().Cluster().GetArchive().GetId() != cluster.GetArchive().GetId() {
			return a.join(ctx) // another broker has founded the archive first
		}
	}
	if err != nil {
		return err
	}
	return a.usable()
}

// propose returns when this node's metadata has the command's outcome.
func (a *Archive) propose(ctx context.Context, c *pb.Command) error {
	ctx, cancel := context.WithTimeout(ctx, link.ProposeTimeout)
	defer cancel()
	if err := a.control.Meta.State().CheckFeature(c); err != nil {
		return err
	}
	result, err := a.control.Propose(ctx, c)
	if err == nil {
		_, err = a.control.Await(ctx, result.Index)
	}
	if err == nil && result.Error != pb.ErrorKind_ERROR_KIND_NONE {
		err = stream.Errorf(stream.Kind(result.Error), "archive.propose", "%s", result.Detail)
	}
	return err
}

// inUse reports whether the node has a bucket, or the cluster needs one.
func (a *Archive) inUse(state *metadata.State) bool {
	if a.cfg.Bucket != nil {
		return true
	}
	known := state.Cluster().GetArchive()
	return known != nil && (len(known.Nodes) > 0 || !state.ArchiveIsUnused(""))
}
