package lag

import (
	"context"
	"fmt"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A mapping closes each tumbling window with a final call, whose result replaces that of an earlier call for the same
// window. So a rewind must not make it close a window again with only some of the window's records.

// windows plans the rewind of a mapping that has tumbling windows.
type windows struct {
	Cluster
	stream   *metadata.Stream
	lengthMs int64
}

func (w windows) startOf(ms int64) int64 { return ms - ms%w.lengthMs }

// align returns the offsets at which the mapping continues instead of the targets. Each target moves back to the first
// record of its window. If that window has lost records and the mapping has closed it, the target moves to the next window.
// position returns the mapping's present offset in a shard.
//
// The first round of queries finds the arrival time of each target's record, and so its window. The next rounds find the offset
// at which that window starts and, if the window has lost records, the offset at which it ends.
func (w windows) align(ctx context.Context, targets map[*pb.Shard]uint64, position func(*pb.Shard) uint64) (map[*pb.Shard]uint64, error) {
	arrivals := make(probes)
	for shard, next := range targets {
		q := &arrivals.of(shard).query
		q.Offsets, q.Sequences = []uint64{next}, true
	}
	if err := w.askAll(ctx, arrivals); err != nil {
		return nil, err
	}
	starts, ends := make(probes), make(probes)
	for shard, p := range arrivals {
		if metadata.RecordsIn(shard, targets[shard], p.answer.HighWatermark) == 0 {
			continue
		}
		record := p.answer.Readers[0]
		if record.Estimated || record.Sequence == "" {
			return nil, fmt.Errorf("shard %d has not found the target's window in time: try again", shard.Number)
		}
		startMs := w.startOf(record.ArrivalMs)
		starts.from(shard, startMs)
		deletedMs := max(metadata.TrimmedBefore(w.stream.Stream), p.nowMs-metadata.Retention(w.stream.Stream).Milliseconds())
		if p.answer.Start > 0 && startMs < deletedMs {
			ends.from(shard, startMs+w.lengthMs)
		}
	}
	for _, all := range []probes{starts, ends} {
		if err := w.askAll(ctx, all); err != nil {
			return nil, err
		}
	}
	aligned := make(map[*pb.Shard]uint64)
	for shard, next := range targets {
		switch {
		case ends[shard] != nil && ends[shard].answer.Start <= position(shard):
			next = ends[shard].answer.Start
		case starts[shard] != nil:
			next = starts[shard].answer.Start
		}
		aligned[shard] = next
	}
	return aligned, nil
}

// from adds a probe whose response starts at a time. Windows count from the time at which this cluster stored a record.
func (p probes) from(shard *pb.Shard, ms int64) {
	q := &p.of(shard).query
	q.FromMs, q.ByCopyTime = ms, true
}

// askAll fails unless each shard responds to its probe.
func (c Cluster) askAll(ctx context.Context, all probes) error {
	c.ask(ctx, all, "")
	for shard, p := range all {
		if p.answer.Problem != "" {
			return fmt.Errorf("shard %d is unreadable: %s", shard.Number, p.answer.Problem)
		}
	}
	return nil
}
