package shards

import (
	"testing"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/broker/membership/load"
	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/recordlog"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

func TestPlanOfANewShardIgnoresOtherReplicas(t *testing.T) {
	h := loneHost(t)
	id := stream.ShardID{Stream: stream.StreamID(h.createStream(t, &pb.CreateStream{Name: "s", ShardCount: 1}))}
	other := newHost(h.node, 1, h.records, h.meta, h.env, h.logger)
	other.shards.put(id, h.shard(id))
	next := uint32(0)
	create := func(n int) {
		var keys []stream.ReplicaKey
		for range n {
			next++
			keys = append(keys, stream.ReplicaKey{Shard: stream.ShardID{Stream: 1000, Number: next}, Replica: 1000})
		}
		must(t, h.records.Create(keys))
	}
	cost := func(replicas int) uint64 {
		create(replicas)
		least := ^uint64(0) // other goroutines allocate too
		for range 5 {
			create(1)
			other.pending[id] = struct{}{}
			least = min(least, testkit.Allocated(func() { must(t, other.reconcileShards(t.Context(), h.meta.State())) }))
		}
		return least
	}
	if few, many := cost(100), cost(10_000); many > 2*few {
		t.Errorf("a plan allocates %d bytes beside 100 replicas, and %d beside 10,000", few, many)
	}
}

// openStream creates a stream whose shards accept records when it returns.
func (h *Host) openStream(t *testing.T, shards uint32) uint64 {
	t.Helper()
	id := h.createStream(t, &pb.CreateStream{Name: "s", ShardCount: shards})
	state := h.meta.State()
	for _, shard := range state.Shards(id) {
		h.shard(stream.ShardID{Stream: stream.StreamID(id), Number: shard.Number}).SetView(ViewOf(state, shard, false))
	}
	return id
}

// put stores a record in a shard, and returns its arrival time.
func (s *hosted) put(t *testing.T) int64 {
	t.Helper()
	b := stream.NewBatch(nil, s.Key().Shard, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{PartitionKey: []byte("k")})
	stream.FinishBatch(b, 1)
	done := make(chan error, 1)
	_, arrival, err := s.Append(b, replica.AppendOptions{}, func(err error) { done <- err })
	must(t, err)
	must(t, <-done)
	return arrival
}

func TestTrimsThatSearchAreRare(t *testing.T) {
	h := loneHost(t)
	s := h.shard(stream.ShardID{Stream: stream.StreamID(h.openStream(t, 1))})
	first := s.put(t)
	view := ViewOf(h.meta.State(), h.meta.State().Shard(uint64(s.Key().Shard.Stream), 0), false)
	view.Version, view.CreatedMs = view.Version+100, first+time.Hour.Milliseconds() // moves the next arrival time
	s.SetView(view)
	last := s.put(t)
	for _, c := range []struct {
		cutoff int64
		start  stream.Offset
	}{{first + trimEvery.Milliseconds(), 0}, {first + trimSlack.Milliseconds(), 1}, {last, 1}, {last + 1, 2}} {
		if h.trim(s, c.cutoff); s.log.Start() != c.start {
			t.Errorf("%d ms after the first record, the log starts at %d, want %d", c.cutoff-first, s.log.Start(), c.start)
		}
	}
}

func TestAppendAllocatesLittleForEachBatch(t *testing.T) {
	const shards = 200
	h := loneHost(t)
	id, data := h.openStream(t, shards), &Data{Host: h, Load: new(load.Meter)}
	var requests []*pb.AppendRequest
	for n := range 41 {
		req := &pb.AppendRequest{}
		for number := range uint32(shards) {
			b := stream.NewBatch(nil, stream.ShardID{Stream: stream.StreamID(id), Number: number}, [16]byte{1, byte(n)}, [16]byte{2, byte(n)}, 1)
			b = b.AppendRecord(stream.Record{PartitionKey: []byte("k")})
			stream.FinishBatch(b, 1)
			req.Batches = append(req.Batches, &pb.ShardBatch{Shard: &pb.ShardRef{StreamId: id, Shard: number}, Batch: b})
		}
		requests = append(requests, req)
	}
	n := 0
	each := testing.AllocsPerRun(len(requests)-1, func() {
		response, err := data.Append(t.Context(), requests[n])
		must(t, err)
		for _, r := range response.Results {
			if r.Error != 0 || r.BaseOffset != uint64(n) {
				t.Fatalf("request %d: %v", n, r)
			}
		}
		n++
	}) / shards
	if each > 3 { // a callback, a waiter, and growing slices
		t.Errorf("%.1f allocations for each batch", each)
	}
}

// fixedMetadata has a state that the host's goroutines do not follow.
type fixedMetadata struct {
	link.Metadata
	state *metadata.State
}

func (m fixedMetadata) State() *metadata.State { return m.state }

func TestServingEndsWithTheMetadata(t *testing.T) {
	h := loneHost(t)
	id := stream.ShardID{Stream: stream.StreamID(h.openStream(t, 1))}
	before := h.meta.State()
	after := applied(t, before, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s"}}},
		&pb.Command{Op: &pb.Command_RemoveStream{RemoveStream: &pb.RemoveStream{StreamId: uint64(id.Stream)}}})
	other := newHost(h.node, 1, h.records, nil, h.env, h.logger)
	other.shards.put(id, h.shard(id))
	for _, state := range []*metadata.State{before, before, after, after} {
		other.meta = fixedMetadata{state: state}
		if _, err := other.serving(id); (err == nil) != (state == before) {
			t.Errorf("at index %d: %v", state.Index(), err)
		}
	}
}

func TestShardTable(t *testing.T) {
	table, a, b := make(shardTable), new(hosted), new(hosted)
	at := func(n uint32) stream.ShardID { return stream.ShardID{Stream: 1, Number: n} }
	table.put(at(9), a)
	table.put(at(2), b)
	if table.get(at(9)) != a || table.get(at(3)) != nil || table.get(at(^uint32(0))) != nil || table.get(stream.ShardID{}) != nil || len(table.all()) != 2 {
		t.Errorf("wrong lookups in %v", table)
	}
	if table.remove(at(3)) != nil || table.remove(at(9)) != a || table.get(at(2)) != b || table.remove(at(2)) != b || len(table) > 0 {
		t.Errorf("wrong removals; left is %v", table)
	}
}

func TestTimeOnDisk(t *testing.T) {
	day := &pb.Stream{RetentionHours: 24}
	for _, c := range []struct {
		stream             *pb.Stream
		archiveAfter, want time.Duration
	}{
		{day, 0, 24 * time.Hour},
		{day, time.Hour, time.Hour},
		{day, 48 * time.Hour, 24 * time.Hour},
		{&pb.Stream{RetentionHours: 24, LeaseStore: true}, time.Hour, recordlog.UntilTrimmed},
	} {
		if got := (&Host{archiveAfter: c.archiveAfter}).onDiskFor(c.stream); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
