package pump

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file lets a successor rebuild the state of an open window from the same records (E10).
//
// The cursor stays at the start of an open window, and a successor calls the function with the window's records again. To reach
// the same state, it must omit the records that were discarded, and must not discard any of the others. So the checkpoint has a
// replay: how far the window had come, and which runs of records were discarded. For example, with the edges 12 and 15 and
// reached at 20, the successor omits the records 12 to 14, and retries the others below 20 without limit.
//
// A change of the function or the filters (digestOf) invalidates reached and edges. Only the exemption from the age limit
// stays.

// maxEdges ends a window early, so that its checkpoint stays small. Each run of discarded records has two edges.
const maxEdges = 512

// replay is what has happened to the records of an open window.
type replay struct {
	reached position   // the records before it are finished
	edges   []position // where runs of discarded records begin and end, in turns
	timely  uint64     // the records below this offset were young enough once, so the age limit does not apply again
}

// note extends the replay to a position, whose record has an outcome.
func (r *replay) note(p position, f outcome) {
	if p.before(r.reached) {
		return
	}
	r.reached, r.timely = p, max(r.timely, p.offset+uint64(min(p.part, 1)))
	if inRun := len(r.edges)%2 == 1; f != outcomeWaiting && inRun != (f == outcomeDiscarded) {
		r.edges = append(r.edges, p)
	}
}

// edgesBefore returns the number of edges before a position.
func (r *replay) edgesBefore(p position) int {
	n, _ := slices.BinarySearchFunc(r.edges, p, position.compare)
	return n
}

// outcomeOf returns the outcome with which an entry begins. What a window has discarded stays out of it.
func (r *replay) outcomeOf(p position) outcome {
	if p.before(r.reached) && r.edgesBefore(position{p.offset, p.part + 1})%2 == 1 {
		return outcomeDiscarded
	}
	return outcomeWaiting
}

// forget drops what the cursor has passed.
func (r *replay) forget(cursor position) {
	r.edges = r.edges[r.edgesBefore(cursor)/2*2:]
	if !cursor.before(r.reached) {
		r.reached, r.edges = position{}, nil
	}
}

// limits returns the settings for a cycle that begins at a position. A record that has been part of a window's state
// must become part of it again, however long that takes.
func (r *replay) limits(s *pb.MappingSettings, first position) *pb.MappingSettings {
	if first.offset >= r.timely {
		return s
	}
	s = proto.CloneOf(s)
	s.MaxAgeS = -1
	if first.before(r.reached) {
		s.MaxRetries = -1
	}
	return s
}

// separates reports whether the records at two places have different limits.
func (r *replay) separates(p, q position) bool {
	return p.offset < r.timely && (q.offset >= r.timely || p.before(r.reached) != q.before(r.reached))
}

// digestOf stands for the settings that decide whether a record succeeds.
func digestOf(s *pb.MappingSettings) uint64 {
	return xxhash.Sum64(fmt.Appendf(nil, "%q %q %q %t", s.Function, s.Qualifier, s.Filters, s.ReportsFailures))
}

// store adds to a checkpoint what a successor needs besides the cursor: the cursor's place within an aggregate, and the replay.
// Places has a pair for each edge, and a last pair for reached: the offset minus the previous pair's offset, and the part. The
// replay names the checkpoint's version, so that a rewind, which changes the version, invalidates it.
func (pr *progress) store(c *pb.MappingCheckpoint, digest uint64) {
	c.Replay = nil
	if pr.cursorPart == 0 && pr.replay.timely <= c.Cursor.Offset {
		return
	}
	c.Replay = &pb.MappingReplay{
		Version: c.Version, Part: pr.cursorPart, Fate: uint32(pr.cursorOutcome), Timely: pr.replay.timely, Digest: digest,
	}
	var previous uint64
	for _, p := range append(slices.Clip(pr.replay.edges), pr.replay.reached) {
		c.Replay.Places = append(c.Replay.Places, p.offset-previous, uint64(p.part))
		previous = p.offset
	}
}

// resume returns the progress at a checkpoint.
func (j *job) resume(c *pb.MappingCheckpoint, sh *pb.Shard) *progress {
	pr := &progress{at: position{offset: metadata.MappingPosition(j.mapping, c, sh)}}
	stored := c.Replay
	if stored == nil || stored.Version != c.Version || c.ShardCreatedMs != sh.CreatedMs {
		return pr
	}
	// A recovery may have given the offsets from here on to new records.
	reach := metadata.Position{Offset: max(stored.Timely, c.Cursor.GetOffset()+1), Recoveries: c.Cursor.GetRecoveries()}
	end := reach.Resume(sh).Offset
	if end <= c.Cursor.GetOffset() {
		return pr
	}
	if stored.Part > 0 {
		pr.at.part, pr.begun = stored.Part, max(outcomeFiltered, min(outcome(stored.Fate), outcomeDiscarded))
		pr.cursorPart, pr.cursorOutcome = pr.at.part, pr.begun
	}
	r := &pr.replay
	r.timely = min(stored.Timely, end)
	if stored.Digest != j.digest {
		return pr
	}
	for p := stored.Places; len(p) >= 2; p = p[2:] {
		r.reached = position{r.reached.offset + p[0], uint32(p[1])}
		r.edges = append(r.edges, r.reached)
	}
	if r.reached.offset >= end {
		r.reached = position{offset: end}
	}
	r.edges = r.edges[:r.edgesBefore(r.reached)]
	return pr
}
