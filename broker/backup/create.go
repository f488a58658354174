package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Options are the settings of a run of Create.
type Options struct {
	Location string // the bucket's name in the cluster's notes; see LocationName
	DryRun   bool   // only count the records that the bucket lacks
	AuditAll bool   // look for all objects that the backup relies on, and not only for the next few thousand
}

// Result describes a new backup, and what else the run has noticed.
type Result struct {
	Summary
	// Warnings are about the location. They do not make the backup incomplete.
	Warnings []string `json:"warnings,omitempty"`
	// Others are the location's other series.
	Others []string `json:"otherClusters,omitempty"`
	// Rival is one of the others that is probably still running, or empty.
	Rival string `json:"-"`

	manifest *manifest       // nil after a dry run
	listed   []bucket.Object // the objects that the audit has listed last, in order
}

// creator is one run of Create.
type creator struct {
	Options
	bucket   bucket.Bucket
	source   Source
	progress *Progress

	runName string

	series   string
	last     *manifest // of the series' last backup; nil if there is none, or it is lost
	lastTime time.Time // of that backup
	packed   bool      // the new backup may have packs
	have     *inventory
	audited  auditPosition
	listed   []bucket.Object // by the audit
	damaged  sync.Map        // the directories in which objects are missing

	backoffs sync.Map // a *backoff for each stream

	archiveFails atomic.Bool
	written      atomic.Pointer[bucket.Object] // one of the new chunks
}

// Create copies the records that the bucket lacks, and then writes the manifest. If shards are
// unreadable, it writes a backup with omissions and returns no error; see Summary.Incomplete.
// If the bucket is full, the result is good only for Prune.
func Create(ctx context.Context, b bucket.Bucket, source Source, o Options, progress *Progress) (r Result, err error) {
	c := &creator{Options: o, bucket: b, source: source, progress: progress, runName: newRunName()}
	// The catalog comes before the metadata, so that it has no backup that is newer than the metadata.
	all, err := readNewest(ctx, b)
	if err != nil {
		return r, err
	}
	view, err := source.Metadata(ctx)
	if err != nil {
		return r, err
	}
	if err := metadata.CheckMinLevel(view.Brokers); err != nil {
		return r, err
	}
	c.packed = metadata.LevelOf(view.Brokers) >= packLevel
	warnings, err := c.chooseSeries(ctx, all, view)
	if err == nil {
		err = c.audit(ctx)
	}
	r.Cluster, r.listed = c.series, c.listed
	if err == nil && !o.DryRun {
		err = all.addLabels(ctx, b)
	}
	if err == nil && !o.DryRun {
		err = markRun(ctx, b, c.series, c.runName)
	}
	if err != nil {
		return r, err
	}
	m := c.newManifest(view)
	summary, err := c.run(ctx, view, m)
	if err != nil {
		return r, err
	}
	if !o.DryRun {
		r.manifest = m
	}
	r.Summary, r.Warnings = summary, append(warnings, c.damageWarnings()...)
	r.addOthers(all)
	return r, nil
}

// newManifest returns the beginning of the run's manifest.
func (c *creator) newManifest(view *metadata.View) *manifest {
	var earlier []string
	if c.last != nil {
		earlier = c.last.Runs[max(0, len(c.last.Runs)-watchedRuns+1):]
	}
	runs := append(slices.Clone(earlier), c.runName)
	return &manifest{
		Format: formatVersion, Cluster: c.series, Origin: metadata.OriginID(view.Cluster),
		Packed: c.packed, Runs: runs, Audited: c.audited,
	}
}

// run makes the backup. The order of its steps makes the backup consistent (I25). The ledgers come
// first, so no checkpoint is ahead of the records. The metadata comes after the shards' ends, so it has
// every shard and data key that a record needs.
func (c *creator) run(ctx context.Context, view *metadata.View, m *manifest) (Summary, error) {
	ledgers, err := c.locate(ctx, view, true)
	if err == nil {
		err = c.copyAll(ctx, view, ledgers)
	}
	name := time.Now().UTC().Format(nameLayout)
	if err == nil && !c.DryRun {
		start := &pb.NoteBackup_Start{Start: &pb.BackupStart{Series: c.series, Name: name}}
		m.Announced = c.source.Note(ctx, &pb.NoteBackup{Location: c.Location, Step: start}) == nil
	}
	if err == nil {
		view, err = c.source.Metadata(ctx)
	}
	var shards []*part
	if err == nil {
		shards, err = c.locate(ctx, view, false)
	}
	if err == nil {
		view, err = c.source.Metadata(ctx)
	}
	if err != nil {
		return Summary{}, err
	}
	ledgers, shards = match(view, ledgers, true), match(view, shards, false)
	if err := c.copyAll(ctx, view, shards); err != nil {
		return Summary{}, err
	}
	parts := append(ledgers, shards...)
	now, err := c.source.Metadata(ctx)
	if err != nil {
		return Summary{}, err
	}
	view, deleted := withoutDeleted(view, now, parts)
	m.Parts = slices.DeleteFunc(parts, func(p *part) bool { return shardOf(view, p.Shard) == nil })
	if !c.DryRun {
		name, err = c.finish(ctx, name, view, now, m)
	}
	s := summarize(name, c.series, view, m.Parts)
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
		s := view.StreamByName(name)
		exists := now.Stream(s.Id) != nil && now.Stream(s.Id).Status != pb.StreamStatus_STREAM_STATUS_DELETING
		if !exists && (incomplete[s.Id] || metadata.IsQueue(s.Stream)) {
			marked := proto.CloneOf(s.Stream)
			marked.Status = pb.StreamStatus_STREAM_STATUS_DELETING
			changes.Streams, names = append(changes.Streams, marked), append(names, name)
		}
	}
	return view.Apply([]*pb.MetadataEvent{changes}), names
}

// partsOf returns an empty part for each shard of the ledgers, or of the other streams.
func partsOf(view *metadata.View, ledgers bool) (parts []*part) {
	for s := range view.All {
		for _, shard := range s.Shards {
			id := stream.ShardID{Stream: stream.StreamID(s.Id), Number: shard.Number}
			if metadata.IsLedger(s.Stream) == ledgers && shardOf(view, id) != nil {
				parts = append(parts, &part{Shard: id, Era: metadata.Era(shard)})
			}
		}
	}
	return parts
}

// locate returns the present offsets of the shards of the ledgers, or of the other streams. The part of
// an unreadable shard has an omission, and no end yet.
func (c *creator) locate(ctx context.Context, view *metadata.View, ledgers bool) ([]*part, error) {
	parts := partsOf(view, ledgers)
	return parts, eachUpTo(ctx, parts, queriesAtOnce, func(ctx context.Context, p *part) (err error) {
		// The start comes first: a ledger's entries from its start to any later end are a whole state.
		if p.Start, err = c.start(ctx, view, p); err == nil {
			p.End, err = c.source.Locate(ctx, p.Shard, pb.Position_POSITION_LATEST)
		}
		if err == nil {
			err = c.keepLost(ctx, view, p)
		}
		if errors.Is(err, ErrUnreadable) {
			p.Start, p.End = c.knownStart(view, p), math.MaxUint64
			p.Omission = err.Error()
			err = nil
		}
		return p.emptyIfGone(err)
	})
}

// start returns the first offset that a part needs. If the archive does not answer, some expired
// records may follow that offset.
func (c *creator) start(ctx context.Context, view *metadata.View, p *part) (start uint64, err error) {
	locate := func(ctx context.Context) (err error) {
		start, err = c.source.Locate(ctx, p.Shard, pb.Position_POSITION_TRIM_HORIZON)
		return err
	}
	if len(shardOf(view, p.Shard).GetArchive().GetSpans()) == 0 {
		err = locate(ctx)
	} else if !c.tryArchive(ctx, locate) {
		start = c.knownStart(view, p)
	}
	return start, err
}

// tryArchive runs a call that may need the cluster's archive, and reports whether it has succeeded in
// time. After one failure, it makes no more calls.
func (c *creator) tryArchive(ctx context.Context, call func(context.Context) error) bool {
	if c.archiveFails.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, shortPatience)
	defer cancel()
	err := call(ctx)
	if err != nil && !errors.Is(err, ErrGone) {
		c.archiveFails.Store(true)
	}
	return err == nil
}

// knownStart returns an offset below which a shard's records have expired, without a call to its leader.
func (c *creator) knownStart(view *metadata.View, p *part) uint64 {
	return max(c.have.of(p).previous.Start, shardOf(view, p.Shard).GetArchive().GetStart())
}

// keepLost moves a part's start back if the shard's start follows records that the cluster has lost, and that the bucket still
// has. Those records stay in the backups until they expire. It walks the bucket's chunks below the start, and stops at the first
// chunk with an unexpired record. That becomes p.Start, and the shard's own start becomes p.holeEnd.
func (c *creator) keepLost(ctx context.Context, view *metadata.View, p *part) error {
	s, start := view.Stream(uint64(p.Shard.Stream)).Stream, p.Start
	endsHole := func(r *pb.Recovery) bool { return !r.BehindEnd && r.Start < start && start <= r.End }
	if metadata.IsLedger(s) || !slices.ContainsFunc(shardOf(view, p.Shard).GetRecoveries(), endsHole) {
		return nil
	}
	held := c.have.of(p).held.within(0, start)
	if len(held) == 0 {
		return nil
	}
	earlier := &part{Shard: p.Shard, Era: p.Era, Start: held[0].Start, End: held.end()}
	c.have.of(p).describe(earlier)
	earlier.Holes = earlier.Holes.plus(spans{{earlier.Start, earlier.End}}.minus(held))
	expired := metadata.ExpiredBefore(view.Cluster, s, view.Cluster.GetNowMs())
	findFirst := func(_ context.Context, earlier *part, o object, from uint64, _ []stream.Batch) error {
		if o.Size > 0 && o.LastMs >= expired {
			p.Start, p.holeEnd = from, start
			earlier.End = from
		}
		return nil
	}
	packs := map[stream.StreamID]*packSet{p.Shard.Stream: c.have.packsOf(p.Shard.Stream)}
	err := walk{&shelf{bucket: c.bucket, series: c.series, packs: packs}, findFirst, true}.run(ctx, []*part{earlier})
	if _, isMissing := errors.AsType[missingError](err); isMissing || isLost(err) {
		return nil // neither the cluster nor the bucket has these records
	}
	return err
}

func (p *part) emptyIfGone(err error) error {
	if errors.Is(err, ErrGone) {
		p.Start, p.End = 0, 0
		p.gone = true
		err = nil
	}
	return err
}

// match returns one part for each shard of a newer view, with the offsets of the located part if there is one. The part of a
// closed shard reaches its final offset. Otherwise the backup could have records of a child shard, and lack earlier ones of its
// parent.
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

// finish checks that the parts are still valid, and writes the manifest.
// It returns the manifest's name, which is a little earlier than name if another cluster has taken that.
func (c *creator) finish(ctx context.Context, name string, view, now *metadata.View, m *manifest) (string, error) {
	m.Packs = make(map[stream.StreamID]*packSet)
	for _, p := range m.Parts {
		if shard := shardOf(now, p.Shard); shard != nil && metadata.Era(shard) != p.Era {
			return "", fmt.Errorf("%s was recovered during the backup: run the backup again", title(view, p.Shard))
		}
		if set := c.have.packsOf(p.Shard.Stream); set.Next > 0 {
			m.Packs[p.Shard.Stream] = set
		}
	}
	if o := c.written.Load(); o != nil {
		if err := bucket.Probe(ctx, c.bucket, *o); err != nil {
			return "", fmt.Errorf("a restore could not read what this backup has written: %w", err)
		}
	}
	stored := *view
	stored.Cluster = proto.CloneOf(view.Cluster)
	stored.Cluster.TokenKey = nil // it would let a reader of the backup forge iterators
	var snapshot bytes.Buffer
	if err := stored.State().WriteSnapshot(&snapshot); err != nil {
		return "", err
	}
	m.Metadata = snapshot.Bytes()
	for bucket.Probe(ctx, c.bucket, bucket.Object{Key: manifestsDir + name}) == nil {
		name = TimeOf(name).Add(-time.Millisecond).Format(nameLayout)
	}
	return name, m.write(ctx, c.bucket, name)
}
