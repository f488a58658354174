package backup

import (
	"sync/atomic"
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/form"
)

func TestReadShardsReadsEachPackOnce(t *testing.T) {
	shards, runs := form.Size(20, 1000), form.Size(1, 10)*runsOfDay
	s := newSynthetic(t, shards)
	m := agedLocation(t, s, runs, interval, true)
	r, err := NewReader(t.Context(), m.overS3(t), Choice{})
	must(t, err)
	from := make(map[*Shard]uint64)
	next := make([]atomic.Uint64, shards)
	for number := range uint32(shards) {
		shard, err := r.Shard(t.Context(), stream.ShardID{Stream: wide, Number: number})
		must(t, err)
		from[shard] = uint64(1 + number%7)
		next[number].Store(from[shard])
	}
	endOf := func(number uint32) uint64 { return uint64(runs) - uint64(number%5) }

	m.requests.Store(0)
	must(t, r.ReadShards(t.Context(), from, func(shard *Shard, batches []stream.Batch) error {
		number := shard.ID.Number
		for _, b := range batches {
			if want := next[number].Swap(uint64(b.End())); uint64(b.Base()) != want || b.Shard() != shard.ID {
				t.Errorf("shard %d continues with offset %d of shard %s, want %d", number, b.Base(), b.Shard(), want)
			}
		}
		if next[number].Load() == endOf(number) {
			return ErrEnough
		}
		return nil
	}))
	for number := range uint32(shards) {
		if got := next[number].Load(); got != endOf(number) {
			t.Errorf("shard %d was read up to %d, want %d", number, got, endOf(number))
		}
	}
	if requests := m.requests.Load(); requests > int64(2*runs+10) {
		t.Errorf("%d requests for %d packs", requests, runs)
	}
}
