package backup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/stream"
)

// A run takes what the bucket has from the series' last manifest. Leftovers are the chunks that this manifest does
// not know: those of a run that was interrupted, or that ran at the same time. A run uses them, so that it continues an
// interrupted backup, and compares them with the cluster, because a copy of the cluster may have written them.

const (
	// watchedRuns is how many runs a manifest lists. An unknown run that began after the oldest of them may still be writing, so
	// its objects are examined. Earlier unknown runs are ignored.
	watchedRuns = 4
	// watchedPacks is how many of a stream's last pack numbers an unknown run may have used too.
	watchedPacks = 64
)

func newRunName() string {
	return fmt.Sprintf("%s.%04x", time.Now().UTC().Format(nameLayout), rand.N(1<<16))
}

func runsOf(series string) string { return runsDir + series + "/" }

// watchedSince returns the name of the oldest run that the manifest lists, or "" if it lists fewer than watchedRuns. Only the
// unknown runs with a later name can have leftovers that matter. Names sort by the runs' start times.
func (m *manifest) watchedSince() string {
	if len(m.Runs) < watchedRuns {
		return ""
	}
	return m.Runs[0]
}

// mayHaveLeftovers reports whether another run than those of the last backups may have written to the series.
func (c *creator) mayHaveLeftovers(ctx context.Context) (bool, error) {
	if c.last == nil || !c.last.Packed { // an earlier release may have run, which marks no runs
		return true, nil
	}
	for o, err := range list(ctx, c.bucket, runsOf(c.series), runsOf(c.series)+c.last.watchedSince()) {
		if err != nil || !slices.Contains(c.last.Runs, path.Base(o.Key)) {
			return true, err
		}
	}
	return false, nil
}

// findLeftovers adds the leftovers of some parts to the inventory.
func (c *creator) findLeftovers(ctx context.Context, parts []*part) error {
	suspected, err := c.mayHaveLeftovers(ctx)
	if err != nil {
		return err
	}
	known := make(map[stream.StreamID]bool)
	if c.last != nil {
		for _, p := range c.last.Parts {
			known[p.Shard.Stream] = true
		}
	}
	var streams [][]*part
	var ofKnownStreams []*part
	for _, parts := range byStream(parts) {
		isKnown := known[parts[0].Shard.Stream]
		if suspected || !isKnown {
			streams = append(streams, parts)
		}
		if suspected && isKnown {
			ofKnownStreams = append(ofKnownStreams, parts...)
		}
	}
	if err := each(ctx, ofKnownStreams, c.findLooseLeftovers); err != nil {
		return err
	}
	return each(ctx, streams, func(ctx context.Context, parts []*part) error {
		if known[parts[0].Shard.Stream] {
			return c.findPackedLeftovers(ctx, parts, time.Time{})
		}
		return c.findNewStream(ctx, parts)
	})
}

// findLooseLeftovers adopts the loose chunks that follow the last backup's end of a shard. It begins its listing at the pinned
// chunks, so that the comparison with the cluster also sees the rival chunks for those offsets.
func (c *creator) findLooseLeftovers(ctx context.Context, p *part) error {
	s, dir := c.have.of(p), p.dir(c.series)
	old := s.previous
	s.pinnedFrom = max(s.pinnedFrom, old.Start)
	if old.Tip.End == 0 && old.Start < old.End { // earlier releases do not describe the last chunk
		last, found, err := old.findLoose(ctx, c.bucket, dir, old.End-1)
		if err != nil {
			return err
		}
		if found {
			s.pinnedFrom = max(s.pinnedFrom, last.From)
			s.see(last)
		}
	}
	for o, err := range looseChunks(ctx, c.bucket, dir, min(s.pinnedFrom, old.End)) {
		if err != nil {
			return err
		}
		s.adopt(o, old.End, true)
	}
	return nil
}

// adopt notes a leftover for the comparison with the cluster. The backup uses its records from the offset from on, unless the
// chunk is in cold storage.
func (s *stock) adopt(o object, from uint64, isLoose bool) {
	s.see(o)
	if from < o.To && !o.Cold() {
		s.add(o, max(o.From, from), isLoose)
		s.dropOldPins()
	}
}

// findNewStream adopts the chunks of a stream that the last backup lacks. It ignores the chunks that were written before that
// backup, because Prune assumes that no later backup uses them (see the rule in prune.go).
func (c *creator) findNewStream(ctx context.Context, parts []*part) error {
	var since time.Time
	if c.last != nil {
		since = c.lastTime
	}
	stocks := make(map[string]*stock) // by directory
	for _, p := range parts {
		stocks[p.dir(c.series)] = c.have.of(p)
	}
	id := parts[0].Shard.Stream
	for o, err := range list(ctx, c.bucket, streamDir(c.series, id), "") {
		if err != nil {
			return err
		}
		if strings.HasPrefix(o.Key, packsDir(c.series, id)) { // the packs come last
			return c.findPackedLeftovers(ctx, parts, since)
		}
		dir, name := path.Split(o.Key)
		if found, ok := chunk.Parse(name); ok && stocks[dir] != nil && !o.Modified.Before(since) {
			stocks[dir].adopt(object{Object: o, Chunk: found}, 0, true)
		}
	}
	return nil
}

// findPackedLeftovers finds the packs of a stream that unknown runs have written since a time. It adopts the packs whose numbers
// follow those of the last backup. A pack with an earlier number comes from a run that overlapped a known one, and its chunks
// serve only for the comparison with the cluster.
func (c *creator) findPackedLeftovers(ctx context.Context, parts []*part, since time.Time) error {
	id := parts[0].Shard.Stream
	set := c.have.packsOf(id)
	stocks := make(map[shardEra]*stock)
	packedEnds := make(map[*stock]uint64) // a walk finds a shard's packed chunks only in ascending order
	for _, p := range parts {
		s := c.have.of(p)
		stocks[shardEra{p.Shard, p.Era}], packedEnds[s] = s, max(s.previous.End, s.previous.Beyond.end())
	}
	firstNew := set.Next
	isLeftover := func(p *pack) bool {
		if p.number >= firstNew {
			return !p.Modified.Before(since)
		}
		return p.run > c.last.watchedSince() && !slices.Contains(c.last.Runs, p.run)
	}
	load := func(ctx context.Context, p *pack) error {
		if !isLeftover(p) {
			return nil
		}
		return p.readTable(ctx, c.bucket)
	}
	numbers := spans{{firstNew - min(firstNew, watchedPacks), unbounded}}
	for p, err := range (packScan{packsDir(c.series, id), numbers, readAhead, load}).all(ctx, c.bucket) {
		if err != nil {
			return err
		}
		set.Next = max(set.Next, p.number+1)
		if !isLeftover(p) {
			continue
		}
		isUsable := p.number >= firstNew && p.lost == nil && !p.Cold()
		if isUsable {
			set.Numbers, set.Released = set.Numbers.with(p.number, p.number+1), 0
		}
		for _, o := range p.pieces {
			switch s := stocks[shardEra{stream.ShardID{Stream: id, Number: o.shard}, o.era}]; {
			case s != nil && isUsable:
				s.adopt(o.object, packedEnds[s], false)
				packedEnds[s] = max(packedEnds[s], o.To)
			case s != nil:
				s.see(o.object)
			}
		}
	}
	return nil
}

// markRun tells later runs that this one may have left chunks.
func markRun(ctx context.Context, b bucket.Bucket, series, run string) error {
	return b.Put(ctx, runsOf(series)+run, nil)
}
