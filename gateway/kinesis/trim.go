package kinesis

import "fmt"

// A trim deletes a stream's records before some arrival time, ahead of their retention period. A mirror sends TrimsHeader to
// learn about the trims of its source. With any value, a JSON response to GetRecords then has a Trim if the stream is trimmed.
// With the value TrimsLatest, that field must not rely on cached metadata. With TrimsAlways, the response has the field even
// without a trim.
const TrimsHeader, TrimsLatest, TrimsAlways = "X-Shardstream-Trims", "latest", "always"

// ExplicitHashField is an extra field of a record in a JSON response to GetRecords with TrimsHeader. See payload.Stored.ExplicitHash.
const ExplicitHashField = "ShardstreamExplicitHash"

// Trim is an extra field of a JSON response to GetRecords with TrimsHeader, which mirrors and the command tail send.
type Trim struct {
	BeforeMs int64  // the stream is trimmed before this arrival time
	AgeMs    int64  // how long ago that time is
	Offset   uint64 // of the first record, or of the next iterator if there is none
	Skipped  bool   // Offset is beyond the request's iterator
	Mirrored bool   // the counters in the shard's sequence numbers do not follow from offsets
	// A promoted shard belongs to a former mirror, and has both copied records and its own. PromotedS is the creation second in
	// the sequence numbers of its own records, whose counters do follow from offsets. It is 0 for other shards.
	PromotedS int64
	Ordinal   uint64 // 1 plus the number of the shard's records before Offset, including expired ones
	LastCopy  string // the sequence number of the record before Offset, if a trim has ended with that copied record
}

func (t Trim) appendJSON(dst []byte) []byte {
	const format = `"ShardstreamTrim":{"BeforeMs":%d,"AgeMs":%d,"Offset":%d,"Skipped":%t,"Mirrored":%t,"PromotedS":%d,"Ordinal":%d,"LastCopy":%q},`
	return fmt.Appendf(dst, format, t.BeforeMs, t.AgeMs, t.Offset, t.Skipped, t.Mirrored, t.PromotedS, t.Ordinal, t.LastCopy)
}
