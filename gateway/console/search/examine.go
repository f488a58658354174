package search

import (
	"bytes"
	"cmp"
	"context"
	"math"

	"shardstream/gateway/console/tail"
	"shardstream/internal/payload"
	"shardstream/internal/recordfilter"
	"shardstream/metadata"
	"shardstream/stream"
)

// This file tests records against a search's query. A stored record can hold several user records, called parts, as a KPL
// aggregate or gzip data does. A step is one request of a search.

func (s *step) newDecoder() payload.Decoder {
	d := payload.Decoder{MaxGzip: payload.MaxSearched, SplitJSON: s.filter.ReadsJSON() || s.request.CountBy != ""}
	if !s.request.Invert {
		d.Key = s.filter.key
	}
	return d
}

// partOf and indexOf convert between an index and progress.part, which has the index of the JSON value in its upper 32 bits,
// and the index within the aggregate in its lower 32 bits.
func partOf(i payload.Index) uint64 { return uint64(i.Value)<<32 | uint64(i.Part) }

func indexOf(part uint64) payload.Index {
	return payload.Index{Part: uint32(part), Value: uint32(part >> 32)}
}

// examineRecord examines the record at the shard's position, and reports whether it has reached the
// record's end. A step can stop between two of its user records.
func (w *scanner) examineRecord(ctx context.Context, origin stream.Origin, r stream.Record) (whole bool, err error) {
	w.turn.spend(len(r.Data))
	hasKey := w.filter.key.Matches(r.PartitionKey)
	switch {
	case !hasKey && !w.request.Invert && !payload.LooksAggregated(r.Data):
		return true, nil
	case w.decoder.IsPlain(r.Data):
		return w.examine(ctx, origin, &payload.UserRecord{Key: r.PartitionKey, Data: r.Data}, hasKey)
	}
	return w.examineParts(ctx, origin, r)
}

// examineParts is examineRecord for a record that needs decoding. Its loop allocates, which other records must not pay for.
func (w *scanner) examineParts(ctx context.Context, origin stream.Origin, r stream.Record) (whole bool, _ error) {
	sh := w.shard
	var hashKeys stream.HashRange
	if w.request.Sequence == "" { // a sequence number also finds a resent aggregate
		hashKeys = metadata.HashRange(sh.Shard)
	}
	hasAdvanced := false
	for u := range w.decoder.DecodeFrom(payload.StoredIn(hashKeys, r), indexOf(sh.part)) {
		sh.part = partOf(u.Index)
		sh.atOldest = sh.atOldest && sh.part == 0
		if hasAdvanced && w.mustStop() {
			return false, nil
		}
		if u.Gzip {
			w.turn.spend(len(u.Data))
		}
		if done, err := w.examine(ctx, origin, &u, w.filter.key.Matches(u.Key)); !done {
			return false, err
		}
		hasAdvanced = true
	}
	return true, nil
}

// examine counts a user record, or adds it to the shard's matches, if it matches. hasKey says whether its partition key passes
// the key filter. done is false if a later step must examine the record again.
//
// A record matches if it passes the filter, or with Invert if it fails the filter. An inverted search omits a record whose
// failure proves nothing, because its data is still encoded or the filter can't judge it. It reports that record as undecoded.
func (w *scanner) examine(ctx context.Context, origin stream.Origin, u *payload.UserRecord, hasKey bool) (done bool, err error) {
	passes, invert := false, w.request.Invert
	if hasKey {
		w.sample.Add(u.Data)
		if passes, err = w.filter.Match(ctx, u.Data, &w.scratch); err != nil {
			return false, err
		}
	}
	isUndecoded := payload.IsEncoded(u.Data)
	if isUndecoded {
		w.noteEncoded(u.Data)
	}
	switch {
	case passes == invert:
	case invert && (isUndecoded || (hasKey && !w.filter.CanRuleOut(u.Data))):
		isUndecoded = true
		w.untested.CompareAndSwap(nil, new(w.sequence(origin)))
	case w.values != nil:
		if !w.count(u.Data) {
			return false, nil
		}
	default:
		w.add(w.newRecord(ctx, origin, u))
	}
	if isUndecoded {
		w.shard.undecoded++
	}
	return true, nil
}

func (s *step) noteEncoded(data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if payload.IsGzip(data) {
		s.answer.SawBadGzip = true
	} else {
		s.answer.SawBadAggregate = true
	}
}

// count counts a match, and reports whether the request's limit had room for it.
func (w *scanner) count(data []byte) bool {
	n, limit := w.matches.Add(1), cmp.Or(int64(w.request.Limit), math.MaxInt64)
	if n <= limit {
		w.values.Add(data)
	}
	if n >= limit || w.counts.Size() >= fullCountBytes {
		w.stopped.Store(true)
	}
	return n <= limit
}

// newRecord returns the match for a user record. It copies the data, because the read buffer is released after each read.
func (w *scanner) newRecord(ctx context.Context, origin stream.Origin, u *payload.UserRecord) *Record {
	data, size := u.Data, len(u.Data)
	var match *recordfilter.Excerpt
	// The page marks other matches itself. It can't run the regular expression, because a browser may backtrack for hours.
	if w.request.Locate && !w.request.Invert && (w.request.Regexp != "" || size > tail.MaxData) {
		match = w.filter.Locate(ctx, data)
	}
	if !w.request.Whole {
		data = data[:min(size, tail.MaxData)]
	}
	r := &Record{
		Shard: w.shard.Number, Sequence: w.sequence(origin), ArrivalMs: origin.ArrivalMs, Match: match,
		Payload: tail.Payload{Key: string(u.Key), Data: bytes.Clone(data), Size: size, Gzip: u.Gzip},
	}
	if u.IsPart {
		r.Part = new(int(u.Part))
	}
	if u.IsValue {
		r.ValueIndex = new(int(u.Value))
	}
	return r
}

func (w *scanner) sequence(origin stream.Origin) string {
	return origin.Sequence(w.shard.Number, metadata.CreatedSecond(w.shard.Shard)).String()
}

func (w *scanner) add(r *Record) {
	w.matches.Add(1)
	found := match{r, w.shard, w.shard.progress}
	w.shard.found = append(w.shard.found, found)
	w.foundBytes += found.weight()
}
