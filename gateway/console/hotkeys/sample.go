package hotkeys

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"shardstream/stream"
)

// TooFewRecords is the NoSplit of a shard with less than LeastRecords in the period.
const TooFewRecords = "the shard has too few recent records"

const (
	// Above maxKeys, an entry stands for rare keys with about 1/maxKeys of the records or of the bytes.
	maxKeys = 500
	// A prediction needs LeastRecords, and keys that route leastRouted of the load.
	LeastRecords = 20
	leastRouted  = 0.9
	// dominantShare is the share of the load from which one key makes a split nearly useless.
	dominantShare = 0.75
	// stepShare is the share of the records or of the bytes that ends a step.
	stepShare = 0.005
)

// Sample describes the partition keys of a shard's records in a period. An aggregate is one record.
type Sample struct {
	FromMs  int64 `json:"fromMs"`
	ToMs    int64 `json:"toMs"`
	Records int   `json:"records"` // of the period
	Bytes   int   `json:"bytes"`
	Sampled int   `json:"sampled"` // the records that were read

	Keys      []KeyCount `json:"keys"`                // the busiest first
	Dominated bool       `json:"dominated,omitempty"` // by the first key

	Split   *Split `json:"split,omitempty"`
	NoSplit string `json:"noSplit,omitempty"` // why the sample can't predict a split
}

// KeyCount is one partition key's estimated part of the period.
type KeyCount struct {
	Key string `json:"key"`
	// Hash is empty if the key did not route the records. The log does not store explicit hash keys.
	Hash    string  `json:"hash,omitempty"`
	Records int     `json:"records"`
	Bytes   int     `json:"bytes"`
	Share   float64 `json:"share"` // of the shard's load, by the write limit that each uses most
}

// Split predicts how a split at any hash key divides the load.
type Split struct {
	Steps []Step `json:"steps"` // by hash; not empty
	// Balance is the split point that leaves the busier child the least load. It is empty if there is only one key.
	Balance string `json:"balance,omitempty"`
}

// Step has the shares of the records and of the bytes whose hash keys are at most Hash.
type Step struct {
	Hash    string  `json:"hash"`
	Records float64 `json:"records"`
	Bytes   float64 `json:"bytes"`

	hash stream.HashKey
}

// Exact returns the sample of records that were all read.
func Exact(counts Counts) *Sample { return newSample(counts, int(counts.total().Records)) }

// RefuseSplit withdraws the prediction, and with it the claim that one key dominates.
func (s *Sample) RefuseSplit(reason string) {
	s.Split, s.Dominated, s.NoSplit = nil, false, reason
}

func newSample(counts Counts, sampled int) *Sample {
	total := counts.total()
	s := &Sample{Records: round(total.Records), Bytes: round(total.Bytes), Sampled: sampled, Keys: []KeyCount{}}
	listed := thin(counts)
	for _, key := range listed.busiestFirst() {
		a := listed[key]
		count := KeyCount{Key: key.Name, Records: round(a.Records), Bytes: round(a.Bytes), Share: a.load() / total.load()}
		if key.Routed {
			count.Hash = key.Hash.String()
		}
		s.Keys = append(s.Keys, count)
	}
	routed := maps.Clone(counts)
	maps.DeleteFunc(routed, func(key Key, _ Amount) bool { return !key.Routed })
	switch {
	case sampled < LeastRecords:
		s.RefuseSplit(TooFewRecords)
	case routed.total().load() < leastRouted*total.load():
		s.RefuseSplit("producers choose the shard with explicit hash keys, which the stream does not store")
	default:
		s.Split, s.Dominated = predictSplit(routed), s.Keys[0].Share >= dominantShare
	}
	return s
}

func (c Counts) busiestFirst() []Key {
	return slices.SortedFunc(maps.Keys(c), func(a, b Key) int {
		return cmp.Or(cmp.Compare(c[b].load(), c[a].load()), cmp.Compare(a.Name, b.Name))
	})
}

// thin shortens counts to at most about twice maxKeys keys with the same total. A key is rare if it has less than 1/maxKeys of
// both the records and the bytes. Rare keys are merged into groups until a group is not rare, and each group is listed under
// its busiest key.
func thin(counts Counts) Counts {
	if len(counts) <= maxKeys {
		return counts
	}
	least := counts.total().times(1.0 / maxKeys)
	isRare := func(a Amount) bool { return a.Records < least.Records && a.Bytes < max(1, least.Bytes) }
	thinned := make(Counts)
	var standIn Key
	for _, key := range counts.busiestFirst() {
		if !isRare(counts[key]) {
			thinned[key] = counts[key]
			continue
		}
		if group, exists := thinned[standIn]; !exists || !isRare(group) {
			standIn = key
		}
		thinned[standIn] = thinned[standIn].Plus(counts[key])
	}
	return thinned
}

func round(x float64) int { return int(math.Round(x)) }

// predictSplit walks through the keys in the order of their hashes. It adds a step whenever the cumulative share has grown by
// stepShare, and finds the gap between two keys at which a split leaves the busier child the least load.
func predictSplit(counts Counts) *Split {
	keys := slices.SortedFunc(maps.Keys(counts), func(a, b Key) int { return a.Hash.Compare(b.Hash) })
	split, total := new(Split), counts.total()
	var lower Amount
	var last Step
	leastPeak := math.Inf(1)
	for i, key := range keys {
		lower = lower.Plus(counts[key])
		step := Step{Records: lower.Records / total.Records, Bytes: lower.Bytes / max(1, total.Bytes), hash: key.Hash}
		isLast := i == len(keys)-1
		if isLast || max(step.Records-last.Records, step.Bytes-last.Bytes) >= stepShare {
			step.Hash = key.Hash.String()
			split.Steps, last = append(split.Steps, step), step
		}
		if peak := max(lower.load(), total.minus(lower).load()); !isLast && peak < leastPeak {
			leastPeak, split.Balance = peak, between(key.Hash, keys[i+1].Hash).String()
		}
	}
	return split
}

// between returns a hash key in the middle of (low, high].
func between(low, high stream.HashKey) stream.HashKey {
	gap := high.Sub(low)
	return high.Sub(stream.HashKey{Hi: gap.Hi >> 1, Lo: gap.Hi<<63 | gap.Lo>>1})
}
