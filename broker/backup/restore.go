package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"

	"shardstream/admin/health"
	"shardstream/broker"
	"shardstream/broker/archive"
	"shardstream/broker/recordlog"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Backup is one backup in a bucket. The bucket has all its chunks.
type Backup struct {
	*Reader
	shards map[stream.ShardID]*Shard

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
	return p.Start < p.End && metadata.ArchivedEnd(shardOf(k.view, p.Shard)) > p.Start && len(shardOf(k.view, p.Shard).GetArchive().GetSpans()) > 0
}

func (k *Backup) goesToArchive(p *part) bool { return k.archive != nil && k.wasArchived(p) }

// archived describes a part that goes to a cluster's archive.
func (k *Backup) archived(p *part, cluster string) *pb.ShardArchive {
	var lastMs int64
	for _, c := range k.shards[p.Shard].chunks { // the last chunk may be empty
		lastMs = max(lastMs, c.LastMs)
	}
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
	have, err := listChunks(ctx, b, r.series)
	if err != nil {
		return nil, err
	}
	k := &Backup{Reader: r, shards: make(map[stream.ShardID]*Shard)}
	var mu sync.Mutex
	return k, each(ctx, k.parts, func(ctx context.Context, p *part) error {
		s, err := r.shardFrom(ctx, p, have[p.dir(r.series)])
		if err != nil {
			return err
		}
		p.End, p.Omission, p.Holes = s.End, s.Omission, s.Holes
		mu.Lock()
		defer mu.Unlock()
		k.shards[p.Shard] = s
		return nil
	})
}

func (k *Backup) Summary() Summary { return summarize(k.name, k.series, k.view, k.parts) }

// Trimmed returns the names of the streams that a trim or a size limit had shortened at the time of the backup.
func (k *Backup) Trimmed() (names []string) {
	for s := range k.view.StreamsAfter("") {
		if metadata.TrimmedBefore(s.Stream) >= metadata.ExpiredBefore(k.view.Cluster, s.Stream, k.view.Cluster.GetNowMs()) {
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

// batches passes the batches of a part to f, in order. If forLog is set, it compresses them again.
func (k *Backup) batches(ctx context.Context, p *part, forLog bool, progress *Progress, f func(stream.Batch) error) error {
	var space []byte
	if p.Start == p.End {
		return nil
	}
	return k.shards[p.Shard].eachChunk(ctx, p.Start, func(c object, batches []stream.Batch) error {
		codec := stream.NoCodec
		if forLog {
			codec = k.codecOf(p, c)
		} else {
			progress.Bytes.Add(c.Size)
		}
		for _, b := range batches {
			if codec != stream.NoCodec && !b.Encrypted() && !b.Compressed() {
				space = slices.Grow(space, b.CompressSpace())
				b = slices.Clone(b.Compress(space, codec)) // the log keeps the batch, which must not keep its whole chunk
				b.Stamp(b.Epoch(), b.Base(), b.Arrival())
			}
			if err := f(b); err != nil {
				return err
			}
			progress.Done.Add(int64(b.Count()))
		}
		return nil
	})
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
	return each(ctx, k.parts, func(ctx context.Context, p *part) error {
		return k.batches(ctx, p, false, progress, func(stream.Batch) error { return nil })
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
	sizes := make(map[*part]int64)
	for _, p := range k.parts {
		for _, c := range k.shards[p.Shard].chunks {
			if !k.goesToArchive(p) {
				sizes[p] += c.batchBytes()
			}
		}
	}
	// The order uses only the manifest, because the chunks may change between the nodes' restores.
	parts := slices.SortedStableFunc(slices.Values(k.parts), func(x, y *part) int {
		return cmp.Or(cmp.Compare(x.Shard.Stream, y.Shard.Stream), cmp.Compare(y.End-y.Start, x.End-x.Start))
	})
	homes, bytes = make(map[stream.ShardID]string), make(map[string]int64)
	for i, p := range parts {
		homes[p.Shard] = nodes[i%len(nodes)]
		bytes[homes[p.Shard]] += sizes[p]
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
		if parts[p.Shard] = *p; homes[p.Shard] == node {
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
		log, err := recordlog.Open(recordlog.Config{Dir: dir, Offline: true}) // each later call returns the error
		if err != nil {
			return err
		}
		// The records may fit only in blocks. A backup of an earlier level stays plain, for that level's release.
		if metadata.LevelOf(k.state.Brokers()) >= metadata.FeatureBlocks {
			log.AllowBlocks()
		}
		replicas, err := createReplicas(log, state, node)
		if err == nil {
			err = each(ctx, mine, func(ctx context.Context, p *part) error {
				if a := r.Archived[p.Shard]; k.goesToArchive(p) {
					batches := func(f func(stream.Batch) error) error { return k.batches(ctx, p, false, progress, f) }
					if err := archive.Import(ctx, k.archive, p.Shard, a, batches); err != nil {
						return err
					}
					p = &part{Shard: p.Shard, Start: p.End, End: p.End} // the log begins after the archive
				}
				return k.write(ctx, log, log.Replica(replicas[p.Shard]), p, progress)
			})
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
				byShard[key.Shard], keys, epochs = key, append(keys, key), append(epochs, recordlog.Adoption{Key: key, Epoch: stream.Epoch(sh.Epoch)})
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

// write appends a part to an empty replica. Closing the log makes the batches durable, or fails.
func (k *Backup) write(ctx context.Context, log *recordlog.Log, r *recordlog.Replica, p *part, progress *Progress) error {
	r.SetCompression(metadata.HasBlocks(k.state.Stream(uint64(p.Shard.Stream))))
	ignore := func(error) {}
	moveTo := func(o stream.Offset) error {
		switch {
		case r.End() == o:
			return nil
		case r.Start() == r.End():
			return r.Restart(o, ignore)
		}
		return r.Skip(o)
	}
	err := k.batches(ctx, p, true, progress, func(b stream.Batch) error {
		progress.Bytes.Add(int64(len(b)))
		if err := moveTo(b.Base()); err != nil {
			return err
		}
		for {
			err := log.Admit(ctx, len(b))
			if err == nil {
				err = r.Append(b, ignore)
			}
			if !errors.Is(err, stream.Throttled) || ctx.Err() != nil {
				return err
			}
		}
	})
	if err == nil {
		err = moveTo(stream.Offset(p.End))
	}
	r.SetHW(r.End())
	return err
}
