package records

import (
	"errors"
	"slices"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/kinesis/token"
	"shardstream/gateway/metrics"
	"shardstream/internal/membudget"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: GetRecords returns records from the iterator's position, up to Limit (10,000) and 10
// MiB. It returns at least one record if any exists. A busy gateway returns at most 1,500 records and
// 768 KiB, or one larger record. A reader at the tip of its shard then usually still gets 2 MiB.
//   - NextShardIterator points after the last returned record. An empty answer
//     also has a new iterator. At the end of a closed shard, ChildShards
//     replaces the iterator. That answer has no records, because Telegraf drops
//     them and Flink fails on them.
//   - MillisBehindLatest is 0 at the tip, or 1 while a new leader settles. Otherwise it is the age of
//     the last returned record.
//   - A client may reuse an iterator, and may enclose it in double quotes.
//   - With shard limits, a shard serves five calls and 2 MiB per second. A
//     larger read blocks later calls: 10 MiB blocks them for five seconds.
//     Refused calls get ProvisionedThroughputExceededException. Calls at the
//     end of a closed shard do not count.
//   - An expired position moves to the oldest record. A position above the high
//     watermark of a settling leader stays, and gets an empty answer.

const (
	maxReadRecords = 10_000
	maxReadBytes   = 10 << 20
	// These limits apply while memory for large answers is short. They keep an
	// answer below the transport's threshold for large bodies (1.5 MiB), unless a
	// single record is larger.
	busyReadBytes   = shardread.OrdinaryBatch
	busyReadRecords = 1500
	// tipReadBytes holds what a shard takes between two polls of the KCL: 1 MiB per second for 1.5 s.
	tipReadBytes = 2 << 20
)

func getRecords(c *operation.Call) *kinesis.Error {
	in, failure := operation.Decode[kinesis.GetRecordsInput](c)
	if failure != nil {
		return failure
	}
	c.DryRun = operation.Deref(in.DryRun)
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	i, failure := c.Tokens.OpenIterator(m, *in.ShardIterator)
	if failure != nil {
		return failure
	}
	if in.StreamARN != nil {
		a, failure := address.OfStream(i.Name, *in.StreamARN)
		if failure != nil {
			return failure
		}
		if a.Account != m.Cluster.AccountId {
			return kinesis.ForeignARN(*in.StreamARN)
		}
	}
	t, failure := checkedTarget(c, m, i)
	if failure != nil {
		return failure
	}
	if c.DryRun {
		return kinesis.DryRunPassed(c.Op)
	}
	if c.Header.Get(kinesis.IdleHeader) != "" {
		return answerIdle(c, t)
	}
	limit := maxReadRecords
	if in.Limit != nil {
		limit = int(*in.Limit)
	}
	return read(c, t, i, limit)
}

// checkedTarget returns an iterator's shard, if the caller may continue there.
func checkedTarget(c *operation.Call, m *metadata.View, i token.Iterator) (leaders.Target, *kinesis.Error) {
	t, failure := iteratorTarget(c, m, i)
	if failure != nil {
		return t, failure
	}
	if failure := c.RefuseOwnMirror(t.Stream); failure != nil {
		return t, failure
	}
	if isRecoveredSince(c, t, i) {
		return t, kinesis.IteratorOfLostRecord()
	}
	return t, nil
}

// iteratorTarget returns an iterator's shard. It looks the stream up by id,
// because a new stream may have reused the name.
func iteratorTarget(c *operation.Call, m *metadata.View, i token.Iterator) (leaders.Target, *kinesis.Error) {
	if t := findTarget(m, i); t.Shard != nil {
		return t, nil
	}
	// The iterator may come from a gateway with newer metadata. Check up-to-date
	// metadata, because consumers treat "does not exist" as the end of the shard.
	m, failure := c.Linearizable()
	if failure != nil {
		return leaders.Target{}, failure
	}
	t := findTarget(m, i)
	if namesake := m.StreamByName(i.Name); namesake != t.Stream && readableShard(m, namesake, i.Shard.Number) != nil {
		return t, kinesis.IteratorOfEarlierStream(i.Name, t.Account)
	}
	if t.Shard == nil {
		return t, kinesis.ShardDoesNotExist(stream.ShardName(i.Shard.Number), i.Name, t.Account)
	}
	return t, nil
}

// findTarget looks up an iterator's shard in m. Target.Shard is nil if m does
// not list the shard.
func findTarget(m *metadata.View, i token.Iterator) leaders.Target {
	t := leaders.Target{Metadata: m, Stream: m.Stream(uint64(i.Shard.Stream)), Account: m.Cluster.AccountId}
	if t.Stream == nil {
		return t
	}
	// Compare the name too, because a restored cluster may reuse a stream id.
	if s := t.Stream.Shard(i.Shard.Number); metadata.IsReadable(m.Cluster, t.Stream.Stream, s) && t.Stream.Name == i.Name {
		t.Shard = s
	}
	return t
}

// read answers a GetRecords and updates the metrics.
func read(c *operation.Call, t leaders.Target, i token.Iterator, limit int) *kinesis.Error {
	run, behindMs, failure := answerRead(c, t, i, limit)
	counts := c.Metrics.OfStream(t.Stream.Name)
	op, shard := counts.Op(metrics.GetRecords), counts.Shard(t.Shard.Number)
	if failure != nil {
		op.Get(c.Started, 0, 0, failure.Code)
		if failure.Code == kinesis.CodeProvisionedThroughputExceeded {
			shard.ReadExceeded()
		}
		return failure
	}
	op.Get(c.Started, run.Records, run.Bytes, "")
	shard.CountRead(run.Records, run.Bytes)
	shard.Behind(behindMs)
	counts.OutRecords.Add(float64(run.Records))
	counts.OutBytes.Add(float64(run.Bytes))
	counts.Age.Set(float64(behindMs) / 1000)
	return nil
}

// answerRead reads from the shard's leader and writes the answer to c.Out. It
// returns the answer's records and MillisBehindLatest for the metrics. The caller must not use run.Batches.
func answerRead(
	c *operation.Call, t leaders.Target, i token.Iterator, limit int,
) (run shardread.Page, behindMs int64, failure *kinesis.Error) {
	var buffer reader.Buffer // holds the batches until the response is written
	defer buffer.Release()
	if run, failure = readPage(c, t, i, limit, &buffer); failure != nil {
		return run, 0, failure
	}
	trim, failure := reportTrim(c, t, i.Offset, run)
	if failure != nil {
		return run, 0, failure
	}
	next := stream.Offset(run.End)
	answer := kinesis.GetRecordsResponse{RecordRun: RunOf(t.Shard, run), MillisBehindLatest: MillisBehind(c, run), Trim: trim}
	answer.MarksExplicitHash = c.Header.Get(kinesis.TrimsHeader) != ""
	if run.Records == 0 && metadata.IsAtEnd(t.Shard, uint64(next)) {
		answer.ChildShards = ChildShards(t.Stream, t.Shard.Number)
	}
	if answer.ChildShards == nil {
		iterator := token.Iterator{Shard: i.Shard, Offset: next, Name: i.Name}
		text, failure := c.Tokens.SealIterator(t.Metadata, iterator.After(run.LastArrivalMs))
		if failure != nil {
			return run, 0, failure
		}
		answer.NextShardIterator = text
	}
	// The estimate allows for base64 and for the member names of each record.
	if failure := c.Reserve(run.Bytes*4/3 + run.Records*256 + 1024); failure != nil {
		return run, 0, failure
	}
	c.Out = kinesis.AppendGetRecordsOutput(c.Out[:0], c.Format, &answer)
	return run, answer.MillisBehindLatest, nil
}

// readPage reads the records at an iterator, and pays for them.
func readPage(c *operation.Call, t leaders.Target, i token.Iterator, limit int, buffer *reader.Buffer) (reader.Page, *kinesis.Error) {
	atTip := c.ReadMemory.Tips.Has(t.ID(), i.Offset)
	c.MemoryPart = memoryPart(atTip)
	reads := c.ReadMemory.Reads.ForReader(c.Owner, atTip).Part(t.Stream.Name)
	lacksMemory := false
	reserve := func() (reader.Size, func(), error) {
		records, bytes, err := holdRead(c, reads, limit, atTip)
		lacksMemory = err != nil
		return reader.Size{Records: records, Bytes: bytes}, func() { reads.Release(int64(bytes)) }, err
	}
	query := reader.Query{From: uint64(i.Offset), Metered: true, AtTip: atTip, Reserve: reserve}
	page, err := c.Reader(t.Stream.Name).Await(c.Context(), t, query, buffer)
	c.NoteIfDeleted(t, err)
	switch {
	case errors.Is(err, reader.ErrRecovered): // the call has waited for a leader through a recovery
		t, failure := checkedTarget(c, c.Metacache.Load(), i)
		if failure != nil {
			return page, failure
		}
		return readPage(c, t, i, limit, buffer)
	case lacksMemory, errors.Is(err, shardread.ErrNoMemory): // the gateway is busy, not the shard
		return page, c.Fail(err, operation.Subject{})
	case err != nil:
		return page, c.Fail(err, operation.SubjectOf(t))
	}
	c.ReadMemory.Tips.Note(t.ID(), max(page.HighWatermark, t.Shard.FinalOffset), c.Clock.NowMs())
	return page, refuseLostIterator(c, t, i, page)
}

// memoryPart separates the responses of live polls from those of a backlog, which slow clients can hold for minutes.
func memoryPart(atTip bool) string {
	if atTip {
		return "tip"
	}
	return "backlog"
}

// holdRead reserves memory for a read, and returns how many records and bytes
// the read may request. If many consumers catch up at once, most of them get
// smaller answers or wait. Other operations do not use this budget.
//
// A read gets the full size only while half of the budget is free, which leaves the rest to smaller reads. Only a read of the
// smallest size waits for memory.
func holdRead(c *operation.Call, reads membudget.Share, limit int, atTip bool) (records, bytes int, err error) {
	spare := c.ReadMemory.Reads.Size / 2
	// A stream that holds no memory yet needs only a quarter to be free, because readers of another stream can hold half of the
	// budget while they wait for a disk.
	if reads.IsPartEmpty() {
		spare /= 2
	}
	if c.HasRoom(maxReadBytes) && reads.Has(spare) && reads.TryAcquire(maxReadBytes) {
		return limit, maxReadBytes, nil
	}
	if atTip && c.HasRoom(tipReadBytes) && reads.TryAcquire(tipReadBytes) {
		return limit, tipReadBytes, nil
	}
	if err := reads.Acquire(c.Context(), busyReadBytes); err != nil {
		return limit, 0, err
	}
	return min(limit, busyReadRecords), busyReadBytes, nil
}

// RunOf returns a page's records for an answer or an event.
func RunOf(s *pb.Shard, p shardread.Page) kinesis.RecordRun {
	return kinesis.RecordRun{
		Shard: s.Number, Created: metadata.CreatedSecond(s), Batches: p.Batches, From: stream.Offset(p.From), To: stream.Offset(p.End),
	}
}

// MillisBehind returns MillisBehindLatest for an answer with this page. It
// never returns 0 while the leader is settling, because more records may exist.
func MillisBehind(c *operation.Call, p shardread.Page) int64 {
	switch {
	case p.End >= p.HighWatermark && p.Settling:
		return 1
	case p.End >= p.HighWatermark:
		return 0
	}
	at := p.ArrivalMs
	if p.Records == 0 {
		at = p.LastArrivalMs
	}
	return max(1, c.Clock.NowMs()-at)
}

// ChildShards returns a closed shard's children for the answer at the shard's
// end.
func ChildShards(v *metadata.Stream, parent uint32) []kinesis.ChildShard {
	var children []kinesis.ChildShard
	for _, s := range v.Shards {
		// Children are hidden until their parents close.
		if s.State == pb.ShardState_SHARD_STATE_CREATING || !slices.Contains(s.Parents, parent) {
			continue
		}
		child := kinesis.ChildShard{ShardId: stream.ShardName(s.Number), HashKeyRange: operation.HashRange(s)}
		for _, p := range s.Parents {
			child.ParentShards = append(child.ParentShards, stream.ShardName(p))
		}
		children = append(children, child)
	}
	return children
}
