// Package judge checks the history of a run: what clients put and read must fit the promises
// of a stream, its queue and its mappings. It has no I/O. Histories come from package run, or from tests that plant a
// fault.
//
// It assumes that the application puts each value once (an SDK may send it more often), and
// that no record expires during the run.
package judge

import (
	"time"
)

// Time is the time since the start of a run. All clients use the same monotonic clock.
type Time = time.Duration

// Outcome is the result of a put, as far as its client knows it.
type Outcome int

const (
	Unknown      Outcome = iota // no answer, or an unclear one: the record is stored once or not at all
	Acknowledged                // the record is at Place
	Refused                     // the record is certainly not stored
)

type Place struct{ Shard, Sequence string }

// Put is an application's put of one record.
type Put struct {
	Key, Value       string
	Called, Returned Time
	Outcome          Outcome
	Place            Place // if Acknowledged
}

// Record is a record as a reader got it.
type Record struct {
	Sequence   string
	Key, Value string
	ArrivalMs  int64
	At         Time // when the reader got it
}

// From is the kind of position at which a reading begins.
type From int

// The positions are those of GetShardIterator.
const (
	TrimHorizon From = iota
	Latest
	AtSequence
	AfterSequence
	AtTimestamp
)

// Reading has the records that one reader got from one shard, without a gap as far as the
// reader knows.
type Reading struct {
	Reader, Shard string
	From          From
	Sequence      string // for AtSequence and AfterSequence
	TimestampMs   int64  // for AtTimestamp
	Started       Time   // when the reader asked for the position
	Records       []Record
	CaughtUp      []CaughtUp
	// Final marks the reading of a whole shard after the run. Each shard has one final reading, and
	// the judge compares everything else with it.
	Final bool
}

// CaughtUp records that the server reported no further records.
type CaughtUp struct {
	Asked   Time // when the reader sent the request
	Records int  // number of records that the reader had after the answer
}

// Shard is a shard as ListShards returns it after the run.
type Shard struct {
	ID      string
	Parents []string
}

// History is what clients did with one stream in a run, and what they got.
type History struct {
	// StartedMs is the wall clock at Time 0, Unix ms. If it is 0, arrival times are not
	// compared with real time.
	StartedMs int64
	Puts      []Put
	Readings  []Reading
	Shards    []Shard
	Mappings  []Mapping
	Queue     *Queue // nil if the stream has none
	Auto      bool   // the stream distributes records itself, so a key has no order across shards
}

// Violation is a broken promise.
type Violation struct {
	Check string // name of the check, such as Lost
	Text  string
}

// Less reports whether sequence number a is numerically less than b. Neither may have leading zeros.
func Less(a, b string) bool { return len(a) < len(b) || len(a) == len(b) && a < b }
