// Package tail reads all shards of a stream for a person who watches it in the console.
//
// The caller polls with a cursor, so gateways keep no state except the rate caps. A poll asks each
// leader once for the ends of its shards, and reads only shards that have new records. These reads do
// not count against the shards' limits or in the stream's read metrics.
//
// A live tail starts at the latest records, and skips records if it falls behind. A replay starts at a time, and skips none. A
// poll's cost is counted in bytes, and charged to the rate caps (Caps).
package tail

import (
	"cmp"
	"math"
	"slices"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Request continues a tail if it has a cursor, and otherwise starts a tail.
type Request struct {
	Cursor []byte `json:"cursor"`
	// FromMs starts a replay, which falls behind instead of skipping records. Without FromMs, the tail
	// starts with the latest records.
	FromMs *int64 `json:"fromMs"`
}

// Response is the result of a poll. Its counts treat an aggregate as one record.
type Response struct {
	Records    []Record `json:"records"`
	Cursor     []byte   `json:"cursor"`
	Skipped    uint64   `json:"skipped"`    // records that this poll passed over to stay live
	Expired    uint64   `json:"expired"`    // records that were gone before the tail reached them
	Behind     uint64   `json:"behind"`     // records that remain for later polls
	Unreadable []uint32 `json:"unreadable"` // shards that the next poll tries again
	Problem    string   `json:"problem"`    // why the first unreadable shard failed
	PauseMs    int      `json:"pauseMs"`    // the advised pause before the next poll
	// DeletedBeforeMs is set in the first poll of a replay if records from Request.FromMs on may have been deleted.
	DeletedBeforeMs int64 `json:"deletedBeforeMs,omitempty"`
}

// poll is the state of one call.
type poll struct {
	call   *operation.Call
	view   *metadata.View
	stream *metadata.Stream
	cursor cursor
	shards []*shard // in the order of their numbers, so parents precede their children
	answer Response
	cost   int // bytes to charge to the rate caps
}

// shard is a shard's part in a poll.
type shard struct {
	*pb.Shard
	placed  bool   // next is known
	next    uint64 // the first offset that the caller has not seen
	era     Era    // of next
	high    uint64 // the high watermark; 0 if unknown
	problem string

	validMs   int64 // see position; 0 if the cursor lacks the shard
	unchecked bool  // this poll could not find out whether next is still valid

	share   uint64 // how many records to read
	records []Record
	readTo  uint64 // becomes next if records join the answer
}

func (s *shard) backlog() uint64 { return max(s.high, s.next) - s.next }

func (s *shard) isClosed() bool { return s.State == pb.ShardState_SHARD_STATE_CLOSED }

func (s *shard) isFinished() bool {
	return metadata.IsAtEnd(s.Shard, s.next)
}

// Poll authorizes the caller and returns the next records of a stream.
func Poll(c *operation.Call, caps *Caps, name string, r Request) (*Response, *kinesis.Error) {
	p, failure := admitPoll(c, caps, name, r)
	if failure != nil {
		return nil, failure
	}
	defer p.settle(caps)
	p.findEnds()
	if len(r.Cursor) == 0 && !p.cursor.replay {
		p.startAtLatest()
	}
	if len(r.Cursor) == 0 && p.cursor.replay {
		replayed := metadata.TimeRange{FromMs: *r.FromMs, ToMs: math.MaxInt64}
		p.answer.DeletedBeforeMs = records.DeletedBefore(c, p.view, p.stream, replayed)
	}
	if err := p.readAll(p.plan()); err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	p.collect()
	return &p.answer, p.chargeRead(p.answer.Records)
}

// Authorize refuses a caller who may not read all records of a stream.
func Authorize(c *operation.Call, name string) *kinesis.Error {
	return cmp.Or(c.Require(kinesis.GetShardIterator, name), c.Require(kinesis.GetRecords, name))
}

// admitPoll checks the caller's rights and the rate caps. After a success, the caller must call settle.
func admitPoll(c *operation.Call, caps *Caps, name string, r Request) (*poll, *kinesis.Error) {
	if failure := Authorize(c, name); failure != nil {
		return nil, failure
	}
	if failure := caps.admit(c.Owner, c.Config.Now()); failure != nil {
		return nil, failure
	}
	p, failure := newPoll(c, name, r)
	if failure != nil {
		caps.settle(c.Owner, c.Config.Now(), 0)
		return nil, failure
	}
	return p, nil
}

func (p *poll) settle(caps *Caps) { caps.settle(p.call.Owner, p.call.Config.Now(), p.cost) }

func (p *poll) chargeRead(records []Record) *kinesis.Error {
	bytes := 0
	for _, record := range records {
		bytes += record.Size + len(record.Key)
	}
	return p.charge(bytes)
}

func (p *poll) charge(bytes int) *kinesis.Error {
	if err := p.call.Reader(p.stream.Name).Pay(p.call.Context(), bytes); err != nil {
		return p.call.Fail(err, operation.Subject{})
	}
	return nil
}

func newPoll(c *operation.Call, name string, r Request) (*poll, *kinesis.Error) {
	m := c.Metacache.Load()
	v, account := address.Stream{Name: name}.Find(m)
	if v == nil {
		return nil, kinesis.StreamNotFound(name, account)
	}
	if v.Status == pb.StreamStatus_STREAM_STATUS_DELETING { // its shards have no leaders
		failure := kinesis.StreamNotFound(name, account)
		failure.Message = "Stream " + name + " is being deleted."
		return nil, failure
	}
	p := &poll{call: c, view: m, stream: v, cursor: cursor{stream: v.Id, fromMs: c.Clock.NowMs()}}
	// The cost of findEnds grows with the number of shards.
	p.answer = Response{Records: []Record{}, Unreadable: []uint32{}, PauseMs: 1000 + len(v.Routes)/2}
	switch {
	case len(r.Cursor) > 0:
		var ok bool
		if p.cursor, ok = parseCursor(r.Cursor, int(metadata.NextNumber(v.Shards)), c.Clock.NowMs()); !ok || p.cursor.stream != v.Id {
			return nil, kinesis.InvalidArgument("The cursor does not belong to this stream. The stream may have been deleted and created again. Start a new tail.")
		}
	case r.FromMs != nil:
		p.cursor.replay, p.cursor.fromMs = true, max(1, *r.FromMs)
	}
	p.shards = p.cursor.place(v)
	return p, nil
}

// collect completes the answer. It drops a child's records unless all its ancestors are finished, so
// that each key's records keep their order. A later poll reads the dropped records again.
func (p *poll) collect() {
	a := &p.answer
	latest := make(map[uint32]int64) // the highest Record.order of each shard and its ancestors
	stream.Waiting(p.shards, func(s *shard) bool {
		stream.Inherit(latest, s)
		for _, r := range s.records {
			r.order = max(r.ArrivalMs, latest[s.Number])
			a.Records, latest[s.Number] = append(a.Records, r), r.order
		}
		if s.readTo > s.next {
			a.Expired += s.readTo - s.next - uint64(len(s.records))
			s.next = s.readTo
		}
		return !s.isFinished()
	})
	slices.SortStableFunc(a.Records, func(x, y Record) int { return cmp.Compare(x.order, y.order) })
	for _, s := range p.shards {
		a.Behind += s.backlog()
		if s.problem != "" {
			a.Unreadable, a.Problem = append(a.Unreadable, s.Number), cmp.Or(a.Problem, s.problem)
		}
	}
	a.Cursor = p.cursor.encode(p.shards, p.call.Clock.NowMs())
}
