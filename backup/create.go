package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/chunk"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// chunkBytes is the size at which a chunk is complete. Tests lower it.
var chunkBytes = 16 << 20

// Summary describes a backup.
type Summary struct {
	Name    string `json:"name"`
	Streams int    `json:"streams"`
	Shards  int    `json:"shards"`
	Records uint64 `json:"records"` // without the entries of ledgers
	// Deleted names the streams that the backup lacks because they were deleted while it ran.
	Deleted []string `json:"deleted,omitempty"`
}

func summarize(name string, m *metadata.View, parts []*part) Summary {
	s := Summary{Name: name}
	for _, name := range m.Names {
		if m.ByName[name].Status != pb.StreamStatus_STREAM_STATUS_DELETING {
			s.Streams++
		}
	}
	for _, p := range parts {
		if !metadata.IsLedger(m.ByID[uint64(p.Shard.Stream)].Stream) {
			s.Shards++
			s.Records += p.End - p.Start
		}
	}
	return s
}

// creator is one run of Create.
type creator struct {
	bucket   bucket.Bucket
	source   Source
	dryRun   bool
	progress *Progress
	cluster  string
	have     inventory // at the start
}

// Create copies the records that the bucket lacks, and then writes the manifest. A dry run only
// counts those records.
//
// The order of the steps makes the backup consistent (I25). The ledgers come first, so no checkpoint
// is ahead of the records. The metadata comes after the shards' ends, so it has every shard and data
// key that a record needs.
func Create(ctx context.Context, b bucket.Bucket, source Source, dryRun bool, progress *Progress) (Summary, error) {
	view, err := source.Metadata(ctx)
	if err != nil {
		return Summary{}, err
	}
	c := &creator{bucket: b, source: source, dryRun: dryRun, progress: progress, cluster: view.Cluster.GetId()}
	if err := checkNewest(ctx, b, view.Cluster); err != nil {
		return Summary{}, err
	}
	if c.have, err = listChunks(ctx, b, recordsDir+c.cluster+"/"); err != nil {
		return Summary{}, err
	}
	ledgers, err := c.locate(ctx, view, true)
	if err == nil {
		err = c.copyAll(ctx, view, ledgers)
	}
	name := time.Now().UTC().Format(nameLayout)
	if err == nil {
		view, err = source.Metadata(ctx)
	}
	var shards []*part
	if err == nil {
		shards, err = c.locate(ctx, view, false)
	}
	if err == nil {
		view, err = source.Metadata(ctx)
	}
	if err != nil {
		return Summary{}, err
	}
	ledgers, shards = match(view, ledgers, true), match(view, shards, false)
	if err := c.copyAll(ctx, view, shards); err != nil {
		return Summary{}, err
	}
	parts := append(ledgers, shards...)
	now, err := source.Metadata(ctx)
	if err != nil {
		return Summary{}, err
	}
	view, deleted := withoutDeleted(view, now, parts)
	parts = slices.DeleteFunc(parts, func(p *part) bool { return shardOf(view, p.Shard) == nil })
	if !dryRun {
		err = c.finish(ctx, name, view, now, parts)
	}
	s := summarize(name, view, parts)
	s.Deleted = deleted
	return s, err
}

// withoutDeleted marks the streams as DELETING that were deleted before their records were copied, and
// their queues. Otherwise a restore would show those streams with records missing.
func withoutDeleted(view, now *metadata.View, parts []*part) (_ *metadata.View, names []string) {
	changes := &pb.MetadataEvent{Index: view.Index}
	incomplete := make(map[uint64]bool)
	for _, p := range parts {
		incomplete[uint64(p.Shard.Stream)] = incomplete[uint64(p.Shard.Stream)] || p.gone
	}
	for _, name := range view.AllNames() {
		s := view.ByName[name]
		exists := now.ByID[s.Id] != nil && now.ByID[s.Id].Status != pb.StreamStatus_STREAM_STATUS_DELETING
		if !exists && (incomplete[s.Id] || metadata.IsQueue(s.Stream)) {
			marked := proto.CloneOf(s.Stream)
			marked.Status = pb.StreamStatus_STREAM_STATUS_DELETING
			changes.Streams, names = append(changes.Streams, marked), append(names, name)
		}
	}
	return view.Apply([]*pb.MetadataEvent{changes}), names
}

// checkNewest refuses a bucket whose newest backup is of an unrelated cluster, or from the future. A
// restore would take that backup.
func checkNewest(ctx context.Context, b bucket.Bucket, cluster *pb.ClusterInfo) error {
	names, err := Names(ctx, b)
	if err != nil || len(names) == 0 {
		return err
	}
	name := names[len(names)-1]
	if time.Until(TimeOf(name)) > clockSlack {
		return fmt.Errorf("%s%s is from the future: set this machine's clock right, or delete that object", manifestsDir, name)
	}
	newest, err := readManifest(ctx, b, name)
	if err == nil && newest.Origin != metadata.OriginID(cluster) {
		err = fmt.Errorf("this location has backups of another cluster, %s: name an empty directory or another prefix", newest.Cluster)
	}
	return err
}

// partsOf returns an empty part for each shard of the ledgers, or of the other streams.
func partsOf(view *metadata.View, ledgers bool) (parts []*part) {
	for _, s := range view.ByID {
		for _, shard := range s.Shards {
			if id := (stream.ShardID{Stream: stream.StreamID(s.Id), Number: shard.Number}); metadata.IsLedger(s.Stream) == ledgers && shardOf(view, id) != nil {
				parts = append(parts, &part{Shard: id, Era: metadata.Era(shard)})
			}
		}
	}
	return parts
}

// locate returns the present offsets of the shards of the ledgers, or of the other streams.
func (c *creator) locate(ctx context.Context, view *metadata.View, ledgers bool) ([]*part, error) {
	parts := partsOf(view, ledgers)
	return parts, each(ctx, parts, func(ctx context.Context, p *part) (err error) {
		// The start comes first: a ledger's entries from its start to any later end are a whole state.
		if p.Start, err = c.source.Locate(ctx, p.Shard, pb.Position_POSITION_TRIM_HORIZON); err == nil {
			p.End, err = c.source.Locate(ctx, p.Shard, pb.Position_POSITION_LATEST)
		}
		return p.emptyIfGone(err)
	})
}

func (p *part) emptyIfGone(err error) error {
	if errors.Is(err, ErrGone) {
		p.Start, p.End, p.gone, err = 0, 0, true, nil
	}
	return err
}

// match returns one part for each shard of a newer view. A closed shard's part reaches its final
// offset, because the records of its children must not come before a gap.
func match(view *metadata.View, located []*part, ledgers bool) []*part {
	known := make(map[stream.ShardID]*part)
	for _, p := range located {
		known[p.Shard] = p
	}
	parts := partsOf(view, ledgers)
	for _, p := range parts {
		if old := known[p.Shard]; old != nil {
			*p = *old
		}
		if shard := shardOf(view, p.Shard); shard.State == pb.ShardState_SHARD_STATE_CLOSED {
			p.Start, p.End = min(p.Start, shard.FinalOffset), shard.FinalOffset
		}
	}
	return parts
}

func (c *creator) copyAll(ctx context.Context, view *metadata.View, parts []*part) error {
	for _, p := range parts {
		_, from := cover(c.have[p.dir(c.cluster)], p.Start, p.End)
		c.progress.Total.Add(int64(p.End - min(from, p.End)))
	}
	return each(ctx, parts, func(ctx context.Context, p *part) error {
		err := c.checkHistory(ctx, view, p)
		if err == nil && !c.dryRun {
			err = c.copy(ctx, p, metadata.IsLedger(view.ByID[uint64(p.Shard.Stream)].Stream))
		}
		return p.emptyIfGone(err)
	})
}

// checkHistory compares the bucket's last record of a shard with the cluster's. They differ if the
// cluster was started from old copies of all its disks, which nothing else can notice.
func (c *creator) checkHistory(ctx context.Context, view *metadata.View, p *part) error {
	chunks := c.have[p.dir(c.cluster)]
	if len(chunks) == 0 {
		return nil
	}
	last := chunks[len(chunks)-1]
	r, err := c.source.Read(ctx, p.Shard, last.To-1)
	if err != nil {
		return err
	}
	differs := r.HighWatermark < last.To
	if len(r.Batches) > 0 {
		b, err := stream.CheckBatch(r.Batches[0])
		if err != nil {
			return err
		}
		differs = uint64(b.Base()) < last.To && (uint64(b.End()) != last.To || b.Arrival() != last.LastMs)
	}
	if differs {
		return fmt.Errorf("%s lacks records that this location has, so the cluster has gone back in time: name an empty directory or another prefix", title(view, p.Shard))
	}
	return nil
}

// copy stores the records of a part that the bucket lacks. It moves the part's start if the shard's
// start passes the copy.
func (c *creator) copy(ctx context.Context, p *part, ledger bool) error {
	_, next := cover(c.have[p.dir(c.cluster)], p.Start, p.End)
	open, content := chunk.Chunk{From: next}, []byte(nil)
	for next < p.End {
		r, err := c.source.Read(ctx, p.Shard, next)
		if err != nil {
			return err
		}
		if r.LogStart > next { // the records were trimmed, or the rest of the shard is a hole
			start, err := c.source.Locate(ctx, p.Shard, pb.Position_POSITION_TRIM_HORIZON)
			if err == nil && ledger && start > next {
				p.End, err = c.source.Locate(ctx, p.Shard, pb.Position_POSITION_LATEST)
			}
			if err != nil {
				return err
			}
			if start > next {
				p.Start = min(start, p.End)
				next, open, content = p.Start, chunk.Chunk{From: p.Start}, content[:0]
				continue
			}
		}
		if len(r.Batches) == 0 && r.HighWatermark < p.End {
			return fmt.Errorf("shard %s has lost records during the backup: run the backup again", p.Shard)
		}
		reached := p.End // if no batch comes before the end, the rest is a hole
		for _, raw := range r.Batches {
			b, err := stream.CheckBatch(raw)
			if err != nil {
				return err
			}
			if uint64(b.Base()) < p.End {
				content, reached, open.LastMs = append(content, b...), uint64(b.End()), b.Arrival()
			}
		}
		c.progress.Done.Add(int64(reached - next))
		if next = reached; next >= p.End || len(content) >= chunkBytes {
			open.To, open.CRC = next, chunk.Checksum(content)
			if err := c.bucket.Put(ctx, p.dir(c.cluster)+open.Name(), content); err != nil {
				return err
			}
			c.progress.Bytes.Add(int64(len(content)))
			open, content = chunk.Chunk{From: next, LastMs: open.LastMs}, content[:0]
		}
	}
	return nil
}

// finish checks that the bucket has all parts and that they are still valid, and writes the manifest.
func (c *creator) finish(ctx context.Context, name string, view, now *metadata.View, parts []*part) error {
	have, err := listChunks(ctx, c.bucket, recordsDir+c.cluster+"/")
	if err != nil {
		return err
	}
	for _, p := range parts {
		if shard := shardOf(now, p.Shard); shard != nil && metadata.Era(shard) != p.Era {
			return fmt.Errorf("%s was recovered during the backup: run the backup again", title(view, p.Shard))
		}
		if _, reached := cover(have[p.dir(c.cluster)], p.Start, p.End); reached < p.End {
			return fmt.Errorf("objects below %s have vanished during the backup: run the backup again", p.dir(c.cluster))
		}
	}
	stored := *view
	stored.Cluster = proto.CloneOf(view.Cluster)
	stored.Cluster.TokenKey = nil // it would let a reader of the backup forge iterators
	var snapshot bytes.Buffer
	if err := stored.State().WriteSnapshot(&snapshot); err != nil {
		return err
	}
	m := manifest{Format: formatVersion, Cluster: c.cluster, Origin: metadata.OriginID(view.Cluster), Metadata: snapshot.Bytes(), Parts: parts}
	return m.write(ctx, c.bucket, name)
}

// Prune deletes the backups from before a time, except the newest backup. It then deletes chunks
// from before that time that no backup needs; newer chunks may belong to a running backup. A dry
// run only counts.
func Prune(ctx context.Context, b bucket.Bucket, before time.Time, dryRun bool) (backups int, bytes int64, err error) {
	names, err := Names(ctx, b)
	if err != nil || len(names) == 0 {
		return 0, 0, err
	}
	for backups < len(names)-1 && TimeOf(names[backups]).Before(before) {
		backups++
	}
	needed := make(map[string][]*part)
	for _, name := range names[backups:] {
		m, err := readManifest(ctx, b, name)
		if err != nil {
			return 0, 0, err
		}
		for _, p := range m.Parts {
			needed[p.dir(m.Cluster)] = append(needed[p.dir(m.Cluster)], p)
		}
	}
	have, err := listChunks(ctx, b, recordsDir)
	if err != nil {
		return 0, 0, err
	}
	var manifests, chunks []string
	for _, name := range names[:backups] {
		manifests = append(manifests, manifestsDir+name)
	}
	for dir, all := range have {
		for _, c := range all {
			if c.Modified.Before(before) && !slices.ContainsFunc(needed[dir], func(p *part) bool { return c.From < p.End && p.Start < c.To }) {
				chunks, bytes = append(chunks, c.Key), bytes+c.Size
			}
		}
	}
	if !dryRun {
		if err = each(ctx, manifests, b.Delete); err == nil {
			err = each(ctx, chunks, b.Delete)
		}
	}
	return backups, bytes, err
}
