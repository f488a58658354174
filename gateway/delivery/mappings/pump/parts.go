package pump

import (
	"context"

	"shardstream/internal/payload"
	"shardstream/stream"
)

// This file turns stored records into entries. As on AWS, a function and its filters get the stored bytes of each user
// record, so a mapping neither decompresses nor splits JSON values.

// addRecord adds the stored record at the position st.end to the cycle, as one entry or as one for each part, and advances
// st.end. The cycle can become full within an aggregate. A record that yields no entry at all is counted in st.passed.
func (s *shard) addRecord(ctx context.Context, st *cycle, record stream.Record, at arrival, scratch *[]byte) (err error) {
	first, entries := st.end, len(st.entries)
	var dropped outcome
	switch content := s.open(record); {
	case content == nil:
		dropped, err = s.addEntry(ctx, st, record, at, scratch)
		if err != nil {
			return err
		}
	case content.IsResent():
		dropped = outcomeHandled // as its other copy is
	default:
		dropped, err = s.addParts(ctx, st, content, at, scratch)
		if st.end.offset == first.offset { // the cycle ends within the aggregate
			return err
		}
	}
	st.end = position{offset: first.offset + 1}
	if first.part == 0 && len(st.entries) == entries {
		st.pass(dropped, 1) // otherwise its entries count for it
	}
	return err
}

// addParts adds the parts of an aggregate from the cycle's end on, and returns the highest outcome of those that the filters drop.
func (s *shard) addParts(ctx context.Context, st *cycle, content *payload.Content, at arrival, scratch *[]byte) (dropped outcome, _ error) {
	entries := len(st.entries)
	for part := range content.Parts {
		if part.Part < st.end.part {
			continue
		}
		st.end.part = part.Part
		if len(st.entries) > entries && s.isFull(st) {
			return dropped, nil
		}
		f, err := s.addEntry(ctx, st, recordOf(part), at, scratch)
		dropped = max(dropped, f)
		if err != nil {
			return dropped, err
		}
	}
	st.end = position{offset: st.end.offset + 1}
	return dropped, nil
}

// open returns the content of an aggregate, or nil if the mapping takes the record as one entry. A forwarder gets whole
// aggregates, and deaggregates them itself. It does not know the shard's hash keys, so it can't recognize an aggregate that the
// KPL has resent. open therefore opens those for a forwarder too, and addRecord drops them.
func (s *shard) open(record stream.Record) *payload.Content {
	if !payload.LooksAggregated(record.Data) {
		return nil
	}
	stored := payload.StoredIn(s.hashKeys, record)
	opens := s.job.unpacks || (s.job.forwards && payload.IsResent(stored))
	if !opens {
		return nil
	}
	if content := payload.Open(stored); content.IsAggregate() {
		return &content
	}
	return nil
}

func recordOf(part payload.UserRecord) stream.Record {
	return stream.Record{PartitionKey: part.Key, Data: part.Data}
}
