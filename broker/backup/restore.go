package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"shardstream/admin/health"
	"shardstream/broker"
	"shardstream/broker/replication/archive"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file restores a whole cluster. Each node of the new cluster writes its share of the shards to a new data
// directory. All nodes derive the same metadata from the backup, as a successor of the cluster that made it.

const (
	// anyAge is the segment age of a restored log. The log keeps statistics in memory for each shard and each such period of arrival times.
	anyAge = 200 * 365 * 24 * time.Hour
	// maxQueued limits the batches that wait for the journal. The log limits only their bytes, and a small batch needs several times its size.
	maxQueued = 1 << 15
)

// Backup is one backup in a bucket. The bucket has all its chunks.
type Backup struct {
	*Reader

	archive         bucket.Bucket // nil: the brokers' disks get all records
	archiveLocation string
}

// UseArchive makes Restore write the shards that had archived records into an archive, and not to the
// brokers' disks. It writes new chunks, because the previous cluster may still delete its own.
func (k *Backup) UseArchive(b bucket.Bucket, location string) {
	k.archive, k.archiveLocation = b, location
}

// HadArchive reports whether some records of the backup came from an archive.
func (k *Backup) HadArchive() bool { return slices.ContainsFunc(k.parts, k.wasArchived) }

func (k *Backup) wasArchived(p *part) bool {
	sh := shardOf(k.view, p.Shard)
	return p.Start < p.End && metadata.ArchivedEnd(sh) > p.Start && len(sh.GetArchive().GetSpans()) > 0
}

func (k *Backup) goesToArchive(p *part) bool { return k.archive != nil && k.wasArchived(p) }

// archived describes a part that goes to a cluster's archive.
func (k *Backup) archived(p *part, cluster string) *pb.ShardArchive {
	lastMs := k.shards[p.Shard].lastMs
	if !k.until.IsZero() {
		lastMs = min(lastMs, k.until.UnixMilli())
	}
	return &pb.ShardArchive{Start: p.Start, Spans: []*pb.ArchiveSpan{{ClusterId: cluster, Era: p.Era, End: p.End, LastMs: lastMs}}}
}

// Open is like NewReader, but also finds the objects of all shards.
func Open(ctx context.Context, b bucket.Bucket, choice Choice) (*Backup, error) {
	r, err := NewReader(ctx, b, choice)
	if err != nil {
		return nil, err
	}
	return &Backup{Reader: r}, r.survey(ctx, r.parts)
}

func (k *Backup) Summary() Summary { return summarize(k.name, k.series, k.view, k.parts) }

// Trimmed returns the names of the streams that a trim or a size limit had shortened at the time of the backup.
func (k *Backup) Trimmed() (names []string) {
	for s := range k.view.StreamsAfter("") {
		if k.WasTrimmed(s) {
			names = append(names, s.Name)
		}
	}
	return names
}

// Encrypted reports whether the restored cluster needs the keys of the previous cluster.
func (k *Backup) Encrypted() bool { return k.view.HasDataKeys() }

// HasDeliveries reports whether the restored cluster has mappings or channels, which then wait for an operator.
func (k *Backup) HasDeliveries() bool { return k.state.HasDeliveries() }

// HasMirrors reports whether the restore breaks a mirror.
func (k *Backup) HasMirrors() bool {
	for range k.view.Mirrors {
		return true
	}
	return false
}

// chunks passes the batches of some parts to f, chunk by chunk, and each part's in order.
func (k *Backup) chunks(ctx context.Context, parts []*part, progress *Progress, f func(context.Context, *part, object, []stream.Batch) error) error {
	return k.walk(ctx, parts, func(ctx context.Context, p *part, c object, _ uint64, batches []stream.Batch) error {
		for _, b := range batches {
			progress.Done.Add(int64(b.Count()))
		}
		return f(ctx, p, c, batches)
	}, false)
}

// forLog returns a chunk's batches compressed again. They are copies, so that the log does not keep the whole chunk or pack.
func (k *Backup) forLog(p *part, c object, batches []stream.Batch) []stream.Batch {
	codec := k.codecOf(p, c)
	var space []byte
	for i, b := range batches {
		if codec != stream.NoCodec && !b.Encrypted() && !b.Compressed() {
			space = slices.Grow(space, b.CompressSpace())
			b = b.Compress(space, codec)
			b.Stamp(b.Epoch(), b.Base(), b.Arrival())
		}
		batches[i] = slices.Clone(b)
	}
	return batches
}

// codecOf returns the codec for a chunk's batches in a restored log. The stream's setting applies if the backup
// got the batches unpacked, as it does from the archive or with the command of an earlier release.
func (k *Backup) codecOf(p *part, c object) stream.Codec {
	s := k.state.Stream(uint64(p.Shard.Stream))
	if c.Codec != stream.NoCodec || metadata.IsLedger(s) {
		return c.Codec
	}
	return metadata.CodecOf(s, pb.Compression_COMPRESSION_DEFAULT, false)
}

// Verify reads all records of the backup, and checks their checksums.
func (k *Backup) Verify(ctx context.Context, progress *Progress) error {
	progress.Total.Store(countRecords(k.parts))
	return k.chunks(ctx, k.parts, progress, func(_ context.Context, _ *part, c object, _ []stream.Batch) error {
		progress.Bytes.Add(c.Size)
		return nil
	})
}

func countRecords(parts []*part) (n int64) {
	for _, p := range parts {
		n += int64(p.records())
	}
	return n
}

// Shares returns the node that restores each shard, and about how many bytes each node gets. Every
// node computes the same result.
func (k *Backup) Shares(nodes []string) (homes map[stream.ShardID]string, bytes map[string]int64) {
	// The order uses only the manifest, because the chunks may change between the nodes' restores.
	parts := slices.SortedStableFunc(slices.Values(k.parts), func(x, y *part) int {
		return cmp.Or(cmp.Compare(x.Shard.Stream, y.Shard.Stream), cmp.Compare(y.End-y.Start, x.End-x.Start))
	})
	homes, bytes = make(map[stream.ShardID]string), make(map[string]int64)
	for i, p := range parts {
		homes[p.Shard] = nodes[i%len(nodes)]
		size := k.shards[p.Shard].Bytes
		if k.goesToArchive(p) {
			size = 0
		}
		bytes[homes[p.Shard]] += size
	}
	return homes, bytes
}

// ClusterID returns the id of a cluster that these nodes restore. The first node passes "" and gets a
// new id. The others pass that id, which proves that they restore the same records.
func (k *Backup) ClusterID(id string, nodes []string) (string, error) {
	source := fmt.Sprint(k.state.Cluster().GetId(), k.name, k.until.UnixMilli(), nodes)
	if slices.ContainsFunc(k.parts, k.goesToArchive) {
		source += k.archiveLocation
	}
	if id == "" {
		return health.NewSuccessorID(source), nil
	}
	if !health.IsSuccessorID(id, source) {
		return "", fmt.Errorf("--cluster-id %s is of a restore with another --backup, --until, --archive or --nodes: use the flags that the first restore printed", id)
	}
	return id, nil
}

// Restore creates the data directory of one of the nodes of a new cluster. nodes must be sorted.
// Each shard starts on one node, and the brokers then copy the shards from each other.
func (k *Backup) Restore(ctx context.Context, dir, cluster, node string, nodes []string, progress *Progress) error {
	homes, _ := k.Shares(nodes)
	parts := make(map[stream.ShardID]part)
	var mine []*part
	for _, p := range k.parts {
		parts[p.Shard] = *p
		if homes[p.Shard] == node {
			mine = append(mine, p)
		}
	}
	progress.Total.Store(countRecords(mine))
	r := metadata.SuccessorConfig{
		ClusterID: cluster, Founder: nodes[0], Nodes: nodes, TokenKey: make([]byte, 32),
		Restored: func(sh *pb.Shard) (string, uint64) {
			return cmp.Or(homes[metadata.ShardID(sh)], nodes[0]), parts[metadata.ShardID(sh)].End
		},
		Whole: func(sh *pb.Shard, start, end uint64) bool {
			p := parts[metadata.ShardID(sh)] // the log begins after a hole at the part's start
			return !slices.ContainsFunc(p.Holes, func(h Hole) bool { return p.Start < h.Start && h.Start < min(end, p.End) && start < h.End })
		},
	}
	rand.Read(r.TokenKey) // never fails
	r.Archived = make(map[stream.ShardID]*pb.ShardArchive)
	for _, p := range k.parts {
		if k.goesToArchive(p) {
			r.Archive, r.Archived[p.Shard] = &pb.Archive{Id: cluster, Location: k.archiveLocation}, k.archived(p, cluster)
		}
	}
	if node == r.Founder { // only its metadata counts
		if err := k.keepLimitSizes(ctx, r.Archived); err != nil {
			return err
		}
	}
	r.From = &pb.RestoredFrom{Series: k.series, Name: k.name}
	if !k.until.IsZero() {
		r.From.UntilMs = k.until.UnixMilli()
	}
	return broker.Restore(dir, node, k.state, r, func(state *metadata.State) error {
		if r.Archive != nil && node == r.Founder { // only once, so that brokers notice if they do not share the location
			if err := archive.WriteMarker(ctx, k.archive, state.Cluster()); err != nil {
				return err
			}
		}
		log, err := recordlog.Open(recordlog.Config{Dir: dir, Offline: true, SegmentAge: anyAge}) // each later call returns the error
		if err != nil {
			return err
		}
		// The records may fit only in blocks. A backup of an earlier level stays plain, for that level's release.
		if metadata.LevelOf(k.state.Brokers()) >= metadata.FeatureBlocks {
			log.AllowBlocks()
		}
		replicas, err := createReplicas(log, state, node)
		if err == nil {
			err = k.fillArchive(ctx, mine, r.Archived, progress)
		}
		if err == nil {
			err = k.fillLog(ctx, log, replicas, mine, progress)
		}
		return cmp.Or(err, log.Close())
	})
}

// createReplicas creates the replicas that the state expects on a node's disk.
func createReplicas(log *recordlog.Log, state *metadata.State, node string) (map[stream.ShardID]stream.ReplicaKey, error) {
	byShard := make(map[stream.ShardID]stream.ReplicaKey)
	var keys []stream.ReplicaKey
	var epochs []recordlog.Adoption
	for _, s := range state.Streams() {
		for _, sh := range state.Shards(s.Id) {
			if r := metadata.ReplicaOn(sh, stream.NodeID(node)); r.GetState() == pb.ReplicaState_REPLICA_STATE_CREATED {
				key := stream.ReplicaKey{Shard: metadata.ShardID(sh), Replica: stream.ReplicaID(r.Id)}
				byShard[key.Shard] = key
				keys = append(keys, key)
				epochs = append(epochs, recordlog.Adoption{Key: key, Epoch: stream.Epoch(sh.Epoch)})
			}
		}
	}
	if len(keys) == 0 {
		return nil, nil
	}
	if err := log.Create(keys); err != nil {
		return nil, err
	}
	return byShard, log.Adopt(epochs)
}

// fillArchive writes the parts that go to the archive, in one pass over their packs.
func (k *Backup) fillArchive(ctx context.Context, parts []*part, archived map[stream.ShardID]*pb.ShardArchive, progress *Progress) error {
	parts = slices.DeleteFunc(slices.Clone(parts), func(p *part) bool { return !k.goesToArchive(p) })
	shards := make(map[stream.ShardID]*pb.ShardArchive)
	for _, p := range parts {
		shards[p.Shard] = archived[p.Shard]
	}
	importer, ctx := archive.NewImporter(ctx, k.archive, shards)
	return importer.Finish(k.chunks(ctx, parts, progress, func(ctx context.Context, p *part, c object, batches []stream.Batch) error {
		progress.Bytes.Add(c.Size)
		importer.Add(p.Shard, batches)
		return ctx.Err()
	}))
}

// fillLog appends the other parts to their empty replicas. Closing the log makes the batches durable, or fails.
func (k *Backup) fillLog(ctx context.Context, log *recordlog.Log, keys map[stream.ShardID]stream.ReplicaKey, parts []*part, progress *Progress) error {
	replicas := make(map[*part]*recordlog.Replica)
	for _, p := range parts {
		replicas[p] = log.Replica(keys[p.Shard])
		replicas[p].SetCompression(metadata.HasBlocks(k.state.Stream(uint64(p.Shard.Stream))))
	}
	queued := make(chan struct{}, maxQueued)
	dequeue := func(error) { <-queued } // also runs if the log fails
	inLog := slices.DeleteFunc(slices.Clone(parts), k.goesToArchive)
	err := k.chunks(ctx, inLog, progress, func(ctx context.Context, p *part, c object, batches []stream.Batch) error {
		for _, b := range k.forLog(p, c, batches) {
			progress.Bytes.Add(int64(len(b)))
			select {
			case queued <- struct{}{}:
			case <-ctx.Done():
				return ctx.Err()
			}
			if err := appendBatch(ctx, log, replicas[p], b, dequeue); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return each(ctx, parts, func(_ context.Context, p *part) error {
		r := replicas[p]
		err := moveTo(r, stream.Offset(p.End)) // the log of an archived part begins there
		r.SetHW(r.End())
		return err
	})
}

func appendBatch(ctx context.Context, log *recordlog.Log, r *recordlog.Replica, b stream.Batch, done func(error)) error {
	if err := moveTo(r, b.Base()); err != nil {
		return err
	}
	for {
		err := log.Admit(ctx, len(b))
		if err == nil {
			err = r.Append(b, done)
		}
		if !errors.Is(err, stream.Throttled) || ctx.Err() != nil {
			return err
		}
	}
}

// moveTo makes an offset the end of a replica.
func moveTo(r *recordlog.Replica, o stream.Offset) error {
	switch {
	case r.End() == o:
		return nil
	case r.Start() == r.End():
		return r.Restart(o, func(error) {})
	}
	return r.Skip(o)
}
