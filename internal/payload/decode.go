// Package payload turns a stored record into its user records. It has the only code that reads the three layers in which
// producers wrap them: aggregates of the Kinesis Producer Library (KPL), gzip, and several JSON values in one record.
//
// A channel, which delivers a stream to S3 or Iceberg, names user records by their Index. Gateways of two releases may write the
// same range of records, and must then produce the same output. So a change to what this package yields needs a new keys.Version,
// which is the version of the channels' rules.
package payload

import (
	"iter"

	"shardstream/stream"
)

// Stored is a record as its shard has it.
type Stored struct {
	Key, Data []byte
	// Shard and ExplicitHash serve only to recognise a resent aggregate: one whose user records the KPL has put again after a
	// reshard, so that readers must drop it (see IsResent).
	//
	// Shard is the range of hash keys of the record's shard. Zero means unknown, and no aggregate then counts as resent.
	Shard stream.HashRange
	// ExplicitHash means that a Shardstream gateway is known to have routed the record by an explicit hash key, as the KPL asks
	// for an aggregate. Without this mark, no aggregate is dropped: with Shardstream, every KPL version resends all user records,
	// but with AWS, some resend only a part. A mirror copies the mark from its source, so records from AWS never have it.
	ExplicitHash bool
}

// StoredIn describes a record of a shard.
func StoredIn(shard stream.HashRange, r stream.Record) Stored {
	return Stored{Key: r.PartitionKey, Data: r.Data, Shard: shard, ExplicitHash: r.ExplicitHash}
}

// Index orders the user records of one stored record.
type Index struct {
	Part  uint32 // in the aggregate
	Value uint32 // among the JSON values of the part
}

// UserRecord is a record as its producer has meant it. It shares the memory of the stored record, unless Gzip is set.
type UserRecord struct {
	Key, Data []byte
	Index
	IsPart  bool // it comes from an aggregate
	IsValue bool // it is one of several JSON values
	Gzip    bool // Data was decompressed
}

// IsEncoded reports whether data starts as gzip or as an aggregate. If that is still true of a user record from Decode, the data
// was corrupt, exceeded Decoder.MaxGzip, or had one more layer than Decode opens. A filter can't look into such data, so a reader
// that filters must report the record instead of treating it as a mismatch.
func IsEncoded(data []byte) bool { return IsGzip(data) || LooksAggregated(data) }

// A Decoder has a reader's choices. The zero value only opens aggregates.
type Decoder struct {
	// Key skips the user records of other partition keys before the cost of decompressing them. It does not skip an
	// aggregate that stays encoded, because that may contain the key.
	Key stream.KeyFilter
	// MaxGzip is the most bytes to which a user record may decompress. With 0, gzip data stays compressed.
	MaxGzip int
	// SplitJSON is for readers that expect JSON. To others, the lines of a record are one text.
	SplitJSON bool
}

// IsPlain reports whether data is certain to be its record's only user record. It spares most records the cost of Decode.
func (d *Decoder) IsPlain(data []byte) bool {
	return !IsEncoded(data) && (!d.SplitJSON || isOneContainer(data))
}

// Decode yields the user records of a stored record in order. It decompresses one at a time.
func (d *Decoder) Decode(s Stored) iter.Seq[UserRecord] { return d.DecodeFrom(s, Index{}) }

// DecodeFrom is like Decode, but skips the user records before an index.
func (d *Decoder) DecodeFrom(s Stored, from Index) iter.Seq[UserRecord] {
	return func(yield func(UserRecord) bool) {
		for part := range Open(s).Parts {
			mayHaveKey := d.Key.Matches(part.Key) || LooksAggregated(part.Data)
			if part.Part < from.Part || !mayHaveKey {
				continue
			}
			for u := range d.Expand(part) {
				isDue := u.Part > from.Part || u.Value >= from.Value
				if isDue && !yield(u) {
					return
				}
			}
		}
	}
}

// Expand is the step of Decode that follows Open: it decompresses one part, and splits it into its JSON values.
func (d *Decoder) Expand(part UserRecord) iter.Seq[UserRecord] {
	return func(yield func(UserRecord) bool) {
		u := part
		if d.MaxGzip > 0 {
			u.Data, u.Gzip = gunzip(u.Data, d.MaxGzip)
		}
		var values iter.Seq[[]byte]
		if d.SplitJSON && !IsEncoded(u.Data) {
			values = JSONValues(u.Data)
		}
		if values == nil {
			yield(u)
			return
		}
		u.IsValue = true
		for u.Data = range values {
			if !yield(u) {
				return
			}
			u.Value++
		}
	}
}
