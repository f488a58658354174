// Package search finds records in a stream by time, shard, key, content or sequence number.
//
// A search is a series of short steps. The caller passes a cursor from step to step, so gateways keep
// no state except the Budget. The reads do not count against the shards' limits or in the stream's
// read metrics.
//
// A step is one request. It first places each shard, which means that it asks the shard leader for the offsets of the search's
// range (plan.go). Workers then scan the shards (scan.go, examine.go), each only while it holds a turn of the Budget, and a
// merge puts their matches in order (merge.go). A user record is one record as the application sees it: a stored record can
// hold several, as a KPL aggregate does.
package search

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/tail"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/internal/payload"
	"shardstream/internal/recordfilter"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Query selects records. A record must meet all conditions.
type Query struct {
	FromMs int64    `json:"fromMs"`
	ToMs   *int64   `json:"toMs"` // the last arrival time that is included
	Shards []uint32 `json:"shards"`
	Key    string   `json:"key"` // a partition key, or a prefix with a final "*"
	// AllShards selects nothing here. The commands of 2.0.0 send it, and a cursor's digest covers it.
	AllShards bool   `json:"allShards"`
	Text      string `json:"text"`
	Regexp    string `json:"regexp"`
	Where     string `json:"where"`
	Pattern   string `json:"pattern"`
	Sequence  string `json:"sequence"`
	// Invert selects the records of the range that fail the conditions on the key and the data.
	// It omits the records that it can't test, and counts them as undecoded.
	Invert bool `json:"invert,omitempty"`
}

// Request continues a search if it has a cursor, and otherwise starts a search.
type Request struct {
	Query
	Limit  int    `json:"limit"`  // of the matches in this step
	Whole  bool   `json:"whole"`  // do not cut the data
	Locate bool   `json:"locate"` // set Record.Match
	Cursor []byte `json:"cursor"`
	// Order belongs to Cursor. Without it, the step does not wait for shards that may have earlier matches.
	Order []byte `json:"order"`
	// CountBy is a JSON path. If it is set, the response has Counts instead of the matches.
	CountBy string `json:"countBy,omitempty"`
}

func (r *Request) isOrdered() bool { return len(r.Cursor) == 0 || len(r.Order) > 0 }

// Record is a match: one user record of a stored record. Its data is decoded if Gzip is set.
type Record struct {
	Shard     uint32 `json:"shard"`
	Sequence  string `json:"sequence"`
	ArrivalMs int64  `json:"arrivalMs"`
	tail.Payload
	Part       *int                  `json:"part,omitempty"`       // the index in the aggregate
	ValueIndex *int                  `json:"valueIndex,omitempty"` // the index among several JSON values
	Match      *recordfilter.Excerpt `json:"match,omitempty"`
}

// Totals count from the start of a search. An aggregate is one record.
type Totals struct {
	Scanned      uint64 `json:"scanned"`
	ScannedBytes uint64 `json:"scannedBytes"`
	Total        uint64 `json:"total"`     // records in the range, in the shards that have answered
	Shards       uint64 `json:"shards"`    // how many shards the search reads
	Undecoded    uint64 `json:"undecoded"` // user records that stay encoded (payload.IsEncoded), or that Invert can't test
}

// Response is the result of a step.
type Response struct {
	Records []*Record `json:"records,omitzero"`
	Cursor  []byte    `json:"cursor"`
	Order   []byte    `json:"order"`
	Done    bool      `json:"done"`
	Totals
	Counts *recordfilter.Counts `json:"counts,omitempty"` // of this step's matches
	// Inverted confirms Query.Invert. The commands of 2.0.0 fail without it.
	Inverted bool `json:"inverted,omitempty"`
	// SawBadGzip and SawBadAggregate tell what has stayed undecoded in this step.
	SawBadGzip      bool     `json:"sawBadGzip,omitempty"`
	SawBadAggregate bool     `json:"sawBadAggregate,omitempty"`
	Expired         uint64   `json:"expired"`    // records that were deleted before this step reached them
	Unreadable      []uint32 `json:"unreadable"` // shards that a later step tries again
	Problem         string   `json:"problem"`    // why the first unreadable shard failed
	PauseMs         int      `json:"pauseMs"`    // the advised pause before the next step
	// DeletedBeforeMs is set in the first step if records of the time range may have been deleted before the search began.
	DeletedBeforeMs int64 `json:"deletedBeforeMs,omitempty"`
	// Saw has sentences about why this step has no match, and Warnings about values that the query probably
	// misjudges. Most need the sample of the first step. They quote records, so they must not be logged.
	Saw      []string `json:"saw,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// step is the state of one call.
type step struct {
	call    *operation.Call
	budget  *Budget
	request Request
	filter  *filter
	decoder payload.Decoder
	view    *metadata.View
	stream  *metadata.Stream
	shards  []*shard // the unfinished shards

	sample *recordfilter.Sample // of the records with the wanted key; nil if an earlier step has examined records

	matches atomic.Int64 // how many records have matched, including those that a later step returns
	stopped atomic.Bool  // the workers must return
	resumed atomic.Bool  // a late shard was read
	linger  *time.Timer  // see merge.startLinger

	untested atomic.Pointer[string] // the sequence number of a record that Invert has omitted

	mu     sync.Mutex // protects the fields below while workers run
	answer Response
	counts *recordfilter.Histogram // nil without CountBy
}

// Step authorizes the caller, and runs one step of a search.
func Step(c *operation.Call, budget *Budget, name string, r Request) (*Response, *kinesis.Error) {
	if failure := budget.admit(c.Owner); failure != nil {
		return nil, failure
	}
	defer budget.leave(c.Owner)
	s := &step{call: c, budget: budget, request: r, answer: Response{Records: []*Record{}, Unreadable: []uint32{}}}
	if failure := s.open(name); failure != nil {
		return nil, failure
	}
	budget.searchers.audit(c, s.stream.Name, len(r.Cursor) == 0)
	if s.answer.Scanned == 0 {
		s.sample = new(recordfilter.Sample)
	}
	s.run()
	s.finish()
	s.explain()
	s.answer.Warnings = append(s.answer.Warnings, s.filter.MatchWarnings()...)
	if sequence := s.untested.Load(); sequence != nil {
		s.answer.Warnings = append(s.answer.Warnings, "Records that can't be tested are omitted, such as "+*sequence+".")
	}
	if s.resumed.Load() && s.answer.Shards > 1 && s.counts == nil {
		s.answer.Warnings = append(s.answer.Warnings, "Some matches may be out of order, because a shard was unreadable for a while.")
	}
	return &s.answer, nil
}

// open checks the permissions and the request, and sets the shards. It tries a cursor against the cached metadata first, and
// fetches the newest metadata only if that fails, or for a new search.
func (s *step) open(name string) (failure *kinesis.Error) {
	c, r := s.call, s.request
	if failure := cmp.Or(tail.Authorize(c, name), c.Payer().ChargeRead(0)); failure != nil {
		return failure
	}
	if s.filter, failure = newFilter(r.Query); failure != nil {
		return failure
	}
	s.decoder = s.newDecoder()
	if r.CountBy != "" {
		if s.counts, failure = newHistogram(r.CountBy); failure != nil {
			return failure
		}
	}
	if r.Limit < 0 {
		return kinesis.InvalidArgument("The limit is negative. Leave it out, or pass the most matches that you want in one step.")
	}
	if len(r.Cursor) > 0 {
		if s.view, failure = c.Cached(); failure != nil || s.resume(name) == nil {
			return failure
		}
	}
	// A new search needs the shards of all acknowledged records. A cursor may come from a gateway with
	// newer metadata, which may also have a newer policy.
	if s.view, failure = c.Linearizable(); failure != nil {
		return failure
	}
	if failure := tail.Authorize(c, name); failure != nil {
		return failure
	}
	if len(r.Cursor) > 0 {
		return s.resume(name)
	}
	return s.begin(name)
}

func (s *step) findStream(name string) *kinesis.Error {
	var account string
	s.stream, account = (address.Stream{Name: name}).Find(s.view)
	if s.stream == nil {
		return kinesis.StreamNotFound(name, account)
	}
	return nil
}

// finish adds the shards' counts to the response, and encodes the cursor for the next step.
func (s *step) finish() {
	a := &s.answer
	a.Inverted = s.request.Invert
	if s.counts != nil {
		a.Counts = &s.counts.Counts
	}
	var readParents, healthy, failed []*shard
	earlierBytes := a.ScannedBytes
	for _, sh := range s.shards {
		a.Scanned += sh.scanned
		a.ScannedBytes += sh.scannedBytes
		a.Undecoded += sh.undecoded
		a.Expired += sh.expired
		if sh.problem != "" {
			failed = append(failed, sh)
			a.Unreadable, a.Problem = append(a.Unreadable, sh.Number), cmp.Or(a.Problem, sh.problem)
		} else if !sh.isFinished() {
			healthy = append(healthy, sh)
		} else if sh.State == pb.ShardState_SHARD_STATE_CLOSED && !sh.atOldest {
			readParents = append(readParents, sh) // they tell resume that their children's deleted records are a gap
		}
	}
	// Count only the records that the cursor has passed. A later step counts the records that this step has rolled back, and an
	// aggregate of which this step has returned only some parts.
	s.call.Reader(s.stream.Name).Count(int(a.ScannedBytes - earlierBytes))
	if len(failed) > 0 && !s.stopped.Load() { // nothing else can be read
		a.PauseMs = pauseMs
	}
	// Failed shards go last, so that an unresponsive leader cannot delay placeAll in every step.
	s.shards = slices.Concat(readParents, healthy, failed)
	a.Done, a.Cursor, a.Order = len(healthy)+len(failed) == 0, s.cursor(), s.order()
}
