package lag

import (
	"cmp"
	"encoding/json"
	"slices"

	pb "shardstream/proto/shardstream/v1"
)

// A measurement describes the errors of mappings and channels only in the product's own words, because the stored
// texts can quote records (I31).

// OnlyForReaders replaces a stored error for callers who may not read the stream.
const OnlyForReaders = "a key that may read the stream sees the error"

// ownWords returns an error without the text of a function or a store, or "" if there is no error.
func ownWords(e *pb.ChannelError) string {
	if e.GetText() == "" {
		return ""
	}
	return cmp.Or(e.Cause, OnlyForReaders)
}

// withoutResponse returns a failure record without the function's headers, which 1.0.0 stored as they came.
func withoutResponse(record string) string {
	var members map[string]json.RawMessage
	if json.Unmarshal([]byte(record), &members) != nil || members["responseContext"] == nil {
		return record
	}
	delete(members, "responseContext")
	rest, _ := json.Marshal(members) // they were valid
	return string(rest)
}

// Withhold removes a function's texts from a checkpoint.
func Withhold(c *pb.MappingCheckpoint) {
	if c.Error != nil {
		c.Error.Text = ownWords(c.Error)
	}
	c.LastFailureRecord = withoutResponse(c.LastFailureRecord)
}

// Reveal returns the consumer with the stored texts of a mapping's errors, for a caller who may read the stream.
// It does not change n, which callers share.
func (n *Consumer) Reveal() *Consumer {
	if n.Mapping == nil || n.Mapping.Progress == nil || n.Mapping.Progress.saved == nil {
		return n
	}
	c, m, p := *n, *n.Mapping, *n.Mapping.Progress
	c.Mapping, m.Progress, c.Shards, p.FailureRecords = &m, &p, slices.Clone(c.Shards), slices.Clone(p.FailureRecords)
	p.Error = p.saved.Summary().Error.GetText()
	for i, row := range c.Shards {
		if row.Error != "" {
			c.Shards[i].Error = p.saved[row.Number].GetError().GetText()
		}
	}
	for i, r := range p.FailureRecords {
		p.FailureRecords[i].Record = p.saved[r.Shard].GetLastFailureRecord()
	}
	p.saved = nil
	return &c
}
