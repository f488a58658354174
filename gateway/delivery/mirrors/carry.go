package mirrors

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/kinesis"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// In a failback, a new mirror replaces a local stream whose newest records may have diverged from the mirror's source. This
// file carries the positions of consumers over: from the replaced stream to the source, and back for an undo. Sequence
// numbers order only the records that both have, so no converted position lies beyond the last of those records (M12).

const (
	carryTimeout = 15 * time.Second
	// maxCarriedBytes limits the positions of each site's consumers, like maxPositionBytes.
	maxCarriedBytes = 128 << 10
)

// carryPositions gives a mirror the positions of the consumers of the stream that it replaces. It returns where the
// consumers that only the source has resume after an undo. A failure can only cause repeats, of which the drill and the undo warn.
func carryPositions(c *operation.Call, t leaders.Target, from *source.Stream, discards *mirrorcheck.Discards, mirror *pb.Mirror) []*pb.StandbyPosition {
	c.Within(c.Client, time.Now().Add(carryTimeout))
	shards := make([]replacedShard, len(t.Stream.Shards))
	parallel.Each(t.Stream.Shards, compareWidth, func(i int, sh *pb.Shard) {
		local := t
		local.Shard = sh
		shards[i] = readReplacedShard(c.Fork(), local, from, discards)
	})
	deliveries := t.Metadata.Deliveries(t.Stream)
	mirror.Carried = make(map[string]*pb.CarriedPosition)
	size := 0
	for _, d := range deliveries {
		offsets, beyond := lagCluster(c, t.Metadata).Progress(c.Context(), t.Stream, d)
		carried := carriedPosition(shards, offsets, beyond)
		size += proto.Size(carried)
		if size <= maxCarriedBytes {
			mirror.Carried[d.ID] = carried
		}
	}
	inventory, err := from.Inventory(c.Context())
	if err != nil {
		return nil
	}
	return undoPositions(shards, deliveries, inventory.Deliveries)
}

// carriedPosition converts a consumer's offsets to sequence numbers. beyond counts the records that it has finished after an
// unfinished one. It would repeat those, which makes the position partial.
func carriedPosition(shards []replacedShard, offsets map[uint32]uint64, beyond *lag.OutOfOrder) *pb.CarriedPosition {
	numbers, known := make([]string, len(shards)), make([]bool, len(shards))
	parallel.Each(shards, compareWidth, func(i int, sh replacedShard) {
		if offset, ok := offsets[sh.Number]; ok {
			numbers[i], known[i] = sh.toSource(stream.Offset(offset))
		}
	})
	carried := &pb.CarriedPosition{After: make(map[uint32]string), Partial: beyond == nil || beyond.Records > 0}
	for i, sh := range shards {
		if numbers[i] != "" || !known[i] {
			carried.After[sh.Number] = numbers[i]
		}
	}
	return carried
}

// undoPositions converts the positions of the source's consumers whose names are unique at both sites together.
func undoPositions(shards []replacedShard, local []metadata.Delivery, remote []source.Delivery) (positions []*pb.StandbyPosition) {
	count := make(map[string]int)
	for _, d := range local {
		count[metadata.CounterpartKey(d.Kind, d.Name)]++
	}
	for _, d := range remote {
		count[metadata.CounterpartKey(d.Kind, d.Name)]++
	}
	size := 0
	for _, d := range remote {
		key := metadata.CounterpartKey(d.Kind, d.Name)
		if count[key] > 1 {
			continue
		}
		offsets, known := undoOffsets(shards, d.Positions)
		p := &pb.StandbyPosition{Id: key, Offsets: offsets}
		size += proto.Size(p)
		if known && size <= maxCarriedBytes {
			positions = append(positions, p)
		}
	}
	return positions
}

// undoOffsets converts the positions of one of the source's consumers to local offsets. It fails if any is unknown.
func undoOffsets(shards []replacedShard, positions []source.ShardPosition) (_ map[uint32]uint64, known bool) {
	offsets := make(map[uint32]uint64)
	for _, sh := range shards {
		offset := sh.start
		i := slices.IndexFunc(positions, func(p source.ShardPosition) bool { return p.Shard == sh.Number })
		if i >= 0 && metadata.IsListed(sh.Shard) {
			offset, known = sh.fromSource(positions[i].After)
			if !known {
				return nil, false
			}
		}
		offsets[sh.Number] = uint64(offset)
	}
	return offsets, true
}

// replacedShard is a shard of a replaced stream. One goroutine uses it at a time.
type replacedShard struct {
	*pb.Shard
	readable bool
	// The records in [start, sharedEnd) are visible, and have not diverged from the source.
	start, sharedEnd stream.Offset
	hasGaps          bool // the source may lack some of those records
	// numberBefore returns a sequence number between the record at an offset and the previous record.
	numberBefore func(stream.Offset) (stream.SequenceNumber, error)
	// oldestAtSource returns the source's oldest record in the shard of this number, and whether there is one.
	oldestAtSource func() (mirrorcheck.SourceRecord, bool, error)
}

func readReplacedShard(c *operation.Call, t leaders.Target, from *source.Stream, discards *mirrorcheck.Discards) replacedShard {
	if !metadata.IsListed(t.Shard) {
		return replacedShard{Shard: t.Shard}
	}
	start, noStart := records.Position(c, t, kinesis.ShardIteratorTypeTrimHorizon, nil, nil)
	end, noEnd := records.Position(c, t, kinesis.ShardIteratorTypeLatest, nil, nil)
	sh := replacedShard{
		Shard: t.Shard, readable: noStart == nil && noEnd == nil, start: start, sharedEnd: end, hasGaps: discards.GapsUnknown,
		numberBefore: func(o stream.Offset) (stream.SequenceNumber, error) {
			n, err := stream.ParseSequence(numberBefore(c, t, uint64(o)))
			return n.SequenceNumber, err
		},
		oldestAtSource: func() (mirrorcheck.SourceRecord, bool, error) {
			return firstAtSource(c.Context(), from, t.Shard.Number, "")
		},
	}
	name := stream.ShardName(t.Shard.Number)
	if i := slices.IndexFunc(discards.Shards, func(s mirrorcheck.ShardDiscards) bool { return s.Shard == name }); i >= 0 {
		sh.sharedEnd = max(start, stream.Offset(discards.Shards[i].SharedEnd))
		sh.hasGaps = sh.hasGaps || discards.Shards[i].InGaps > 0
	}
	return sh
}

// toSource returns the sequence number after which a consumer at a local offset continues in the source's shard. It returns ""
// for the oldest record. An offset among the diverged records counts as sharedEnd.
//
// If the record before the offset is deleted here, it may have diverged too, and its number could then skip records of the
// source. In that case the consumer starts at the source's oldest record if that follows the number. Otherwise the number is
// used only if it is exact, and comes from the same writer as that oldest record: both have the same creation second, and the
// shard has had no recovery. Any other position is unknown.
func (sh replacedShard) toSource(offset stream.Offset) (after string, known bool) {
	offset = min(offset, sh.sharedEnd)
	if !sh.readable || offset == 0 {
		return "", sh.readable
	}
	n, err := sh.numberBefore(offset)
	if err != nil || !n.Behind {
		return "", false
	}
	if offset > sh.start {
		return n.String(), true
	}
	// The previous record is deleted here, so no comparison has shown that the source had it.
	oldest, found, err := sh.oldestAtSource()
	if err != nil || !found || oldest.Number.Compare(n) > 0 {
		return "", err == nil
	}
	isExact := offset == sh.start || !sh.Mirrored
	hasSameWriter := oldest.Number.Created == n.Created && len(sh.Recoveries) == 0
	if isExact && hasSameWriter {
		return n.String(), true
	}
	return "", false
}

// fromSource returns the local offset for a consumer that continues after a sequence number in the source's shard. It searches
// the shared records for the first one with a higher number. The offset is unknown if the source may lack some of those
// records, because the consumer has then never seen them.
func (sh replacedShard) fromSource(after string) (_ stream.Offset, known bool) {
	position, err := stream.ParseSequence(after)
	if err != nil || !sh.readable || sh.hasGaps {
		return 0, false
	}
	offset, err := mirrorcheck.FirstOffset(sh.start, sh.sharedEnd, func(o stream.Offset) (bool, error) {
		n, err := sh.numberBefore(o + 1)
		return cmp.Or(cmp.Compare(n.Created, position.Created), cmp.Compare(n.Counter, position.Counter)) > 0, err
	})
	return offset, err == nil
}
