// Package delivery defines how a stream's records reach a bucket or a table: in rounds, which a
// gateway plans in the metadata and then gives to a sink.
//
// A round is a numbered, fixed set of offset ranges, at most one for each shard. An attempt is one gateway's try to deliver a
// round, and several attempts can overlap. A dead letter is a stored note that names a record that the sink has rejected. A
// redelivery is a series of rounds that try the records of dead letters again. A cluster has forked if a copy of its disks runs
// under the same cluster id, and so plans the same round numbers for other records.
package delivery

import (
	"context"
	"iter"

	"shardstream/internal/foreign"
	"shardstream/internal/payload"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// FromTag is the tag with which CreateChannel asks for older records. Its value is trim-horizon, latest,
// or a time as RFC 3339. Later changes of the tag have no effect.
const FromTag = "shardstream:from"

// Tries is how often an attempt tries to store one object or file, once it has stored another one.
// Otherwise a round with many of them would never finish at a store that sometimes fails.
const Tries = 3

// Sink writes the rounds of one channel to its destination.
type Sink interface {
	// Check returns an error if the channel can't deliver to the destination.
	Check(ctx context.Context) error
	// Deliver stores each record of a round exactly once, as data or as a dead letter (D1). That also
	// holds if other attempts of the round have run, or run at the same time, or end much later.
	Deliver(ctx context.Context, r Round) (Result, error)
}

// Round is one attempt to deliver a planned round.
type Round struct {
	// Cluster is the cluster's id. It changes with a restore, after which numbers may repeat.
	Cluster string
	Number  uint64 // from 1
	Plan    *pb.ChannelRound
	Jobs    int // how many ranges the sink may work on at a time
	// Read returns the records of a range in order. It omits records that have expired or were lost.
	// In a redelivery, it returns only the records that have dead letters. It is safe for concurrent use.
	Read func(context.Context, *pb.ChannelRange) iter.Seq2[Record, error]
	// Progress reports that the attempt is not stuck. A read of records also counts as progress.
	Progress func()
	// LastMarker is the Marker of the previous round's Result.
	LastMarker *pb.ChannelMark
	// Warn shows a cause and its cure in the channel's status. forked means that another history of this
	// cluster has delivered. Warn succeeds only while the round is unfinished, so whatever the sink has
	// seen before the call does not come from a later round of this cluster.
	Warn func(ctx context.Context, text string, forked bool) error
}

// Record is a decrypted record. Its bytes are valid until the iterator continues.
type Record struct {
	Offset uint64
	stream.Origin
	payload.Stored
	// Parts is set in a redelivery if only these parts of the record have dead letters. It is sorted, and has no duplicates.
	Parts []Part
}

// Result describes a delivered round.
type Result struct {
	Totals     *pb.ChannelTotals
	LastObject string
	Reason     string          // the Message of the last DeadLetter; "" if another attempt has written them
	Marker     *pb.ChannelMark // the channel's newest mark in the destination; nil if unknown
	// UnknownNames has some of the fields that the records have and the schema lacks, the most frequent first.
	UnknownNames []string
}

// Fatal is an error that no retry and no operator can mend. It makes the channel FAILED.
type Fatal struct {
	Reason string
	text   foreign.Text // Reason with its foreign parts
}

// FatalOf makes an error of a store or a catalog fatal.
func FatalOf(err error) *Fatal { return &Fatal{err.Error(), foreign.Of(err)} }

func (f *Fatal) Unwrap() error { return f.text }

func (f *Fatal) Error() string { return f.Reason }

// DeadLetter explains why a record was not delivered. It never contains the record's data.
type DeadLetter struct {
	Offset uint64
	stream.Origin
	Part    Part
	Code    string // such as INVALID_JSON
	Message string
}

// DeadLetters stores dead letters of a range. index counts the calls for that range from 0. A retry stores no letter twice.
type DeadLetters func(ctx context.Context, r *pb.ChannelRange, index int, letters []DeadLetter) error
