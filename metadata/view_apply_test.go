package metadata

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// viewOfSize returns a view whose stream 1 has this many shards, and whose other streams have none.
func viewOfSize(streams, shards int) *View {
	e := &pb.MetadataEvent{Index: 1, Reset_: true}
	for id := range uint64(streams) {
		e.Streams = append(e.Streams, &pb.Stream{Id: id + 1, Name: fmt.Sprint("s", id+1)})
	}
	for n, keys := range stream.UniformRanges(shards) {
		e.Shards = append(e.Shards, &pb.Shard{StreamId: 1, Number: uint32(n), State: pb.ShardState_SHARD_STATE_OPEN, Range: NewHashRange(keys)})
	}
	return new(View).Apply([]*pb.MetadataEvent{e})
}

func TestViewKeepsRoutesIfNoShardChanges(t *testing.T) {
	old := viewOfSize(1, 4)
	next := old.Apply([]*pb.MetadataEvent{{Index: 2, Streams: []*pb.Stream{{Id: 1, Name: "s1", Tags: map[string]string{"a": "b"}}}}})
	was, is := old.Stream(1), next.Stream(1)
	if !is.SharesShards(was) || !sameList(is.Routes, was.Routes) || !is.Settled(1) || len(is.Tags) != 1 || len(was.Tags) != 0 {
		t.Errorf("before %+v, after %+v", was, is)
	}
}

// TestViewFollowsRandomSteps compares a view after each step with a view that is built at once.
func TestViewFollowsRandomSteps(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	// Short names of two letters are often prefixes of each other. The ids share few buckets.
	newName := func() (name string) {
		for range 1 + rng.IntN(4) {
			name += string("ab"[rng.IntN(2)])
		}
		return name
	}
	streams, shards := map[uint64]*pb.Stream{}, map[uint64][]*pb.Shard{}
	atOnce := func() *View {
		e := &pb.MetadataEvent{Reset_: true}
		for id, s := range streams {
			e.Streams, e.Shards = append(e.Streams, s), append(e.Shards, shards[id]...)
		}
		return new(View).Apply([]*pb.MetadataEvent{e})
	}
	m, want := new(View), new(View)
	for index := range uint64(500) {
		var step []*pb.MetadataEvent
		changed := map[uint64]bool{}
		for range 1 + rng.IntN(3) {
			e, id, name := &pb.MetadataEvent{Index: index}, uint64(rng.IntN(3)+rng.IntN(6)*buckets), newName()
			switch kind := rng.IntN(6); {
			case kind < 2 && !slices.ContainsFunc(slices.Collect(maps.Values(streams)), func(s *pb.Stream) bool { return s.Name == name }):
				streams[id] = &pb.Stream{Id: id, Name: name, LeaseStore: rng.IntN(5) == 0}
				e.Streams = []*pb.Stream{streams[id]}
			case streams[id] == nil:
				continue
			case kind == 2:
				delete(streams, id)
				delete(shards, id)
				e.RemovedStreams = []uint64{id}
			default:
				n := rng.IntN(min(len(shards[id])+1, 4))
				s := shardOf(id, uint32(n), pb.ShardState_SHARD_STATE_OPEN, 3-n, 3-n)
				if s.Leader = uint64(rng.IntN(2)); rng.IntN(5) == 0 {
					s.State, s.ClosedMs = pb.ShardState_SHARD_STATE_CLOSED, rng.Int64N(2)
				}
				shards[id] = slices.Replace(shards[id], n, min(n+1, len(shards[id])), s)
				e.Shards = []*pb.Shard{s}
			}
			step, changed[id] = append(step, e), true
		}
		if step == nil {
			continue
		}
		old, wantOld := m, want
		m, want = m.Apply(step), atOnce()
		if !reflect.DeepEqual(slices.Collect(m.All), slices.Collect(want.All)) || !reflect.DeepEqual(slices.Collect(old.All), slices.Collect(wantOld.All)) {
			t.Fatalf("step %d: the new view is wrong, or the earlier view has changed", index)
		}
		for before, after := range m.Changes(old) {
			id := cmp.Or(before, after).Id
			if !changed[id] || before != old.Stream(id) || after != m.Stream(id) {
				t.Fatalf("step %d: Changes yields %v and %v", index, before, after)
			}
			delete(changed, id)
		}
		for id := range changed {
			if old.Stream(id) != nil || m.Stream(id) != nil {
				t.Fatalf("step %d: Changes skips stream %d", index, id)
			}
		}
		after := newName()
		var got, later []string
		for v := range m.StreamsAfter(after) {
			got = append(got, v.Name)
		}
		for id, s := range streams {
			if v := m.StreamByName(s.Name); v == nil || v != m.Stream(id) {
				t.Fatalf("step %d: %q is %v", index, s.Name, v)
			}
			if s.Name > after && !IsLedger(s) {
				later = append(later, s.Name)
			}
		}
		if slices.Sort(later); !slices.Equal(got, later) || len(m.AllNames()) != len(streams) {
			t.Fatalf("step %d: after %q come %q, not %q; all names: %q", index, after, got, later, m.AllNames())
		}
	}
}
