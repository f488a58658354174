package search

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/console/tail"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// stage is how much a search knows of a shard's range.
type stage uint8

const (
	unasked    stage = iota
	unanswered       // the leader was asked for the range, and failed
	placed           // next and end are known
)

// shard is a shard's part in a search. One worker at a time owns it.
type shard struct {
	*pb.Shard
	stage stage
	progress
	end uint64   // the offsets [next, end) remain
	era tail.Era // of next and end
	// late means that the shard's last read has failed. The other shards then do not wait for it.
	late bool

	problem string
	found   []match // by the last scan
}

// progress is the part of a shard's state that a step can roll back.
type progress struct {
	next uint64
	part uint64 // where the search continues within the record at next; see partOf
	// timeMs is the latest arrival that the search has seen in the shard or its ancestors.
	timeMs int64
	// atOldest means that the search has yet to begin at the shard's oldest record, whichever that will be. A busy
	// shard loses records to its retention all the time, and those leave no gap in the result.
	atOldest bool

	scanned, scannedBytes, undecoded, expired uint64 // in this step
}

func (sh *shard) isFinished() bool { return sh.stage == placed && sh.next >= sh.end }

func (sh *shard) ref() *pb.ShardRef { return &pb.ShardRef{StreamId: sh.StreamId, Shard: sh.Number} }

func (s *step) target(sh *pb.Shard) leaders.Target {
	return leaders.Target{Metadata: s.view, Stream: s.stream, Shard: sh, Account: s.view.Cluster.AccountId}
}

// begin chooses the shards of a new search.
func (s *step) begin(name string) *kinesis.Error {
	if failure := s.findStream(name); failure != nil {
		return failure
	}
	q := s.request.Query
	if q.ToMs != nil && *q.ToMs < q.FromMs {
		return kinesis.InvalidArgument("The time range ends before it begins.")
	}
	named := make(map[uint32]bool)
	for _, number := range q.Shards {
		if sh := s.stream.Shard(number); sh == nil || !metadata.IsListed(sh) {
			return kinesis.InvalidArgument(fmt.Sprintf("Stream %s has no shard %d, or the shard has expired.", name, number))
		}
		named[number] = true
	}
	if q.Sequence != "" {
		return s.beginAtSequence()
	}
	for _, sh := range s.stream.Shards {
		isEmpty := !metadata.IsListed(sh) || metadata.IsClosedEmpty(sh)
		isSelected := len(q.Shards) == 0 || named[sh.Number]
		hasKnownEnd := sh.State == pb.ShardState_SHARD_STATE_CLOSED && !sh.Mirrored && sh.LastArrivalMs != 0
		endsBeforeRange := hasKnownEnd && sh.LastArrivalMs < q.FromMs
		if isSelected && !isEmpty && !endsBeforeRange {
			s.shards = append(s.shards, &shard{Shard: sh})
		}
	}
	s.answer.Shards = uint64(len(s.shards))
	r := metadata.TimeRange{FromMs: q.FromMs, ToMs: *cmp.Or(q.ToMs, new(int64(math.MaxInt64))), Shards: q.Shards}
	s.answer.DeletedBeforeMs = records.DeletedBefore(s.call, s.view, s.stream, r)
	return nil
}

// beginAtSequence limits the search to the record at which an iterator AT_SEQUENCE_NUMBER starts.
func (s *step) beginAtSequence() *kinesis.Error {
	q := s.request.Query
	text := strings.TrimSpace(q.Sequence)
	n, err := stream.ParseSequence(text)
	if err != nil || n.Version == 0 { // every short number has version 0
		return kinesis.InvalidArgument(fmt.Sprintf("%.80q is not a sequence number. A sequence number has 56 digits.", text))
	}
	listed, offset, failure := s.resolveSequence(n, text)
	if failure != nil {
		return failure
	}
	sh := &shard{Shard: listed}
	sh.next, failure = s.firstRecordFrom(sh, n, offset)
	if failure != nil {
		return failure
	}
	if failure := s.checkNotLost(listed, text); failure != nil {
		return failure
	}
	if failure := s.checkMirrorHasRecord(listed, n, text, offset); failure != nil {
		return failure
	}
	sh.stage, sh.end = placed, sh.next+1
	s.answer.Shards = 1

	isInTimeRange := true
	if q.FromMs > 0 || q.ToMs != nil {
		start, end, err := s.locateRange(s.call.Context(), sh, q.FromMs, q.ToMs)
		if err != nil {
			return s.call.Fail(err, operation.SubjectOf(s.target(listed)))
		}
		isInTimeRange = start <= sh.next && sh.next < end
	}
	if isInTimeRange && (len(q.Shards) == 0 || slices.Contains(q.Shards, n.Shard)) {
		s.shards, s.answer.Total = []*shard{sh}, 1
	}
	return nil
}

// resolveSequence returns the shard and the offset of a sequence number. text is the number as the user wrote it.
func (s *step) resolveSequence(n stream.ParsedSequence, text string) (*pb.Shard, stream.Offset, *kinesis.Error) {
	listed := s.stream.Shard(n.Shard)
	if listed == nil {
		return nil, 0, s.foreignSequence()
	}
	if listed.Forgotten && metadata.MayBeCreatedAt(s.stream.Stream, listed, n.Created) {
		return nil, 0, s.expiredSequence()
	}
	offset, failure := records.Position(s.call, s.target(listed), kinesis.ShardIteratorTypeAtSequenceNumber, &text, nil)
	switch {
	case failure != nil && (failure.Code == kinesis.CodeInvalidArgument || !listed.Mirrored):
		return nil, 0, s.foreignSequence()
	case listed.State == pb.ShardState_SHARD_STATE_EXPIRED:
		return nil, 0, s.expiredSequence()
	case failure != nil: // only a mirrored shard needs its leader for this
		return nil, 0, failure
	}
	return listed, offset, nil
}

// firstRecordFrom returns the offset of the record to which the sequence number n at the given offset leads.
func (s *step) firstRecordFrom(sh *shard, n stream.ParsedSequence, offset stream.Offset) (uint64, *kinesis.Error) {
	var start, end uint64
	if metadata.IsListed(sh.Shard) && !metadata.IsClosedEmpty(sh.Shard) {
		var err error
		start, end, err = s.locateRange(s.call.Context(), sh, 0, nil)
		if err != nil {
			return 0, s.call.Fail(err, operation.SubjectOf(s.target(sh.Shard)))
		}
	}
	// A number with Counter 0 names the start of a shard, and one with Behind names the place after a record. Both lead to the
	// next record that exists. Any other number names one record, which has expired if it precedes the shard's start.
	first := max(uint64(offset), start)
	if first > uint64(offset) && n.Counter != 0 && !n.Behind {
		return 0, s.expiredSequence()
	}
	if first >= end {
		return 0, notFound("Shard %d has no record at or after this sequence number.", n.Shard)
	}
	return first, nil
}

// checkNotLost fails if another record has taken the offset of a sequence number.
func (s *step) checkNotLost(listed *pb.Shard, text string) *kinesis.Error {
	failure := records.RefuseLost(s.call, s.target(listed), text)
	if failure != nil && failure.Code == kinesis.CodeInvalidArgument {
		return notFound("The record with this sequence number was lost in a recovery or a disk rollback, or belongs to another stream.")
	}
	return failure
}

// checkMirrorHasRecord fails if a mirrored shard has no record with the sequence number n. The shard leader resolves
// such a number to the next record, so the positions at and after the number are then equal.
func (s *step) checkMirrorHasRecord(listed *pb.Shard, n stream.ParsedSequence, text string, offset stream.Offset) *kinesis.Error {
	isStart := n.Counter == 0 && n.Created == metadata.CreatedSecond(listed)
	if !listed.Mirrored || isStart || n.Behind {
		return nil
	}
	after, failure := records.Position(s.call, s.target(listed), kinesis.ShardIteratorTypeAfterSequenceNumber, &text, nil)
	if failure != nil {
		return failure
	}
	if after == offset {
		return notFound("Shard %d has no record with this sequence number. The record has expired, or the mirror has not copied it.", n.Shard)
	}
	return nil
}

func (s *step) foreignSequence() *kinesis.Error {
	return kinesis.InvalidArgument(
		fmt.Sprintf("The sequence number belongs to another stream, or to a deleted stream that was also named %s.", s.stream.Name))
}

func (s *step) expiredSequence() *kinesis.Error {
	if metadata.TrimmedBefore(s.stream.Stream) != 0 {
		return notFound("The record with this sequence number has expired, or a trim of stream %s has deleted it.", s.stream.Name)
	}
	return notFound("The record with this sequence number has expired. Stream %s keeps records for %d hours.",
		s.stream.Name, s.stream.RetentionHours)
}

func notFound(format string, args ...any) *kinesis.Error {
	return &kinesis.Error{Status: http.StatusNotFound, Code: kinesis.CodeResourceNotFound, Message: fmt.Sprintf(format, args...)}
}

// place fixes a shard's range. Later records are not part of the search.
func (s *step) place(ctx context.Context, sh *shard) error {
	sh.stage = unanswered
	start, end, err := s.locateRange(ctx, sh, s.request.FromMs, s.request.ToMs)
	if err != nil {
		return err
	}
	sh.stage, sh.next, sh.end = placed, min(start, end), end
	retention := metadata.Retention(s.stream.Stream)
	sh.atOldest = s.request.FromMs <= max(0, s.call.Config.Now().Add(-retention).UnixMilli())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answer.Total += sh.end - sh.next
	return nil
}

// locateRange returns the offsets of a time range. They are exact, because arrival times never
// decrease in a shard (I20).
func (s *step) locateRange(ctx context.Context, sh *shard, fromMs int64, toMs *int64) (start, end uint64, err error) {
	first := &pb.LocateRequest{Shard: sh.ref(), Position: pb.Position_POSITION_TRIM_HORIZON}
	if fromMs > 0 {
		first.Position, first.TimeMs = pb.Position_POSITION_AT_TIME, fromMs
	}
	last := &pb.LocateRequest{Shard: sh.ref(), Position: pb.Position_POSITION_LATEST}
	if toMs != nil && *toMs < math.MaxInt64 {
		last.Position, last.TimeMs = pb.Position_POSITION_AT_TIME, *toMs+1
	}
	locate := func(request *pb.LocateRequest) (offset uint64, err error) {
		err = s.atLeader(ctx, sh, func(ctx context.Context, data pb.DataClient) (pb.ErrorKind, string, error) {
			response, err := data.Locate(ctx, request)
			offset = response.GetOffset()
			return leaders.LocateResult(response, err)
		})
		return offset, err
	}
	if end, err = locate(last); err == nil {
		start, err = locate(first)
	}
	return start, end, err
}

// dropGone shortens the ranges that the metadata has ended since the previous step. A shard can
// expire, a restore can close a shard before the end of its range, and a recovery can give the rest of
// the range to later records.
func (s *step) dropGone() {
	for _, sh := range s.shards {
		end := max(sh.next, sh.era.Follow(sh.Shard, sh.end))
		switch {
		case sh.State == pb.ShardState_SHARD_STATE_EXPIRED || metadata.IsClosedEmpty(sh.Shard):
			sh.stage, end = placed, sh.next
		case sh.State == pb.ShardState_SHARD_STATE_CLOSED:
			end = max(sh.next, min(end, sh.FinalOffset))
		}
		if !sh.atOldest {
			s.answer.Expired += sh.end - end
		}
		sh.end = end
	}
}
