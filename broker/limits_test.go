package broker

import (
	"bytes"
	"testing"
	"time"

	"shardstream/broker/replication/shards"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// limited opens a node whose shards have limits, with a clock that the test sets.
func limited(t *testing.T) (b *Broker, s *pb.Stream, now *time.Duration) {
	t.Helper()
	b = open(t, t.TempDir(), func(c *Config) { c.ShardLimits = true })
	t.Cleanup(func() { closeBroker(t, b) })
	now = new(time.Duration)
	b.host.Limits = shards.NewLimits(func() time.Duration { return *now })
	s = streamNamed(t, b, "orders", 2)
	awaitServed(t, b, s)
	if !b.meta.State().Broker("test").ShardLimits {
		t.Fatal("the metadata does not show that the node has limits")
	}
	return b, s, now
}

// send appends count records of the given size in one batch. It retries until the node
// serves the shard. The codec varies with the request and the attempt, which must make no difference.
func send(t *testing.T, b *Broker, s *pb.Stream, request, invocation byte, attempt uint16, count, size int, part bool) *pb.AppendResult {
	t.Helper()
	for {
		batch := stream.NewBatch(nil, stream.ShardID{Stream: stream.StreamID(s.Id)}, [16]byte{request}, [16]byte{invocation}, attempt)
		for i := range count {
			batch = batch.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: bytes.Repeat([]byte("d"), size-1), Ordinal: uint16(i)})
		}
		stream.FinishBatch(batch, count)
		if codec := []stream.Codec{stream.NoCodec, stream.S2, stream.Zstd}[(uint16(request)+attempt)%3]; codec != stream.NoCodec {
			if batch = batch.Compress(nil, codec); count > 100 && !batch.Compressed() {
				t.Fatal("the records do not compress")
			}
		}
		r, err := b.Data().Append(t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{
			Shard: &pb.ShardRef{StreamId: s.Id}, Batch: batch, Part: part,
		}}})
		must(t, err)
		if r.Results[0].Error != pb.ErrorKind_ERROR_KIND_UNAVAILABLE {
			return r.Results[0]
		}
		time.Sleep(time.Millisecond)
	}
}

func mustStore(t *testing.T, r *pb.AppendResult, base uint64) {
	t.Helper()
	if r.Error != 0 || r.BaseOffset != base {
		t.Fatalf("%v, want offset %d", r, base)
	}
}

// mustThrottle checks that the node has refused the batch, and how many leading records it
// would accept.
func mustThrottle(t *testing.T, r *pb.AppendResult, records uint32) {
	t.Helper()
	if r.Error != pb.ErrorKind_ERROR_KIND_THROTTLED || r.Admitted != records {
		t.Fatalf("%v, want %d records admitted", r, records)
	}
}

func TestTrafficCountsEachRecordOnce(t *testing.T) {
	b, s, _ := limited(t)
	mustStore(t, send(t, b, s, 1, 1, 1, 600, 10, false), 0)
	mustStore(t, send(t, b, s, 4, 1, 2, 600, 10, false), 0) // a repeat
	mustThrottle(t, send(t, b, s, 2, 0, 0, 500, 10, false), 400)
	mustStore(t, send(t, b, s, 2, 0, 0, 400, 10, true), 600)
	for range 6 {
		_, err := b.Data().Read(t.Context(), &pb.ReadRequest{Shard: &pb.ShardRef{StreamId: s.Id}, MaxRecords: 3, MaxBytes: 1 << 20})
		must(t, err)
	}
	startTail(t, b.Data(), s, func(r *pb.TailRequest) { r.Offset = 900 }).event() // as a mapping does
	got, err := b.Data().Traffic(t.Context(), &pb.TrafficRequest{})
	must(t, err)
	if len(got.Shards) != 1 {
		t.Fatalf("%v, want no row for the idle shard", got)
	}
	for counter, want := range map[stream.Counter]uint64{
		stream.WriteRecords: 1000, stream.WriteBytes: 10_000, stream.Writes: 2, stream.ThrottledRecords: 100,
		stream.Reads: 5, stream.ReadBytes: 150, stream.ThrottledReads: 1, stream.Lags: 5, stream.OtherReadBytes: 1000,
	} {
		if got.Counters[counter] != want {
			t.Errorf("counter %d is %d, want %d", counter, got.Counters[counter], want)
		}
	}
}

func TestWritesAreLimited(t *testing.T) {
	b, s, now := limited(t)
	mustStore(t, send(t, b, s, 1, 0, 0, 600, 10, false), 0)
	mustThrottle(t, send(t, b, s, 2, 0, 0, 500, 10, false), 400)
	mustStore(t, send(t, b, s, 2, 0, 0, 400, 10, true), 600)
	mustThrottle(t, send(t, b, s, 3, 0, 0, 1, 10, false), 0)
	if r := put(t, b, s, 1, "another shard"); r.Error != 0 {
		t.Fatal(r)
	}
	*now += time.Second
	mustStore(t, send(t, b, s, 4, 0, 0, 4, 256<<10, false), 1000)
	mustThrottle(t, send(t, b, s, 5, 0, 0, 1, 10, false), 0)
}

// TestRepeatsPassTheLimits_I22 checks that a repeat gets its answer although the limits are
// used up, and that no record is stored twice if a batch was stored in part.
func TestRepeatsPassTheLimits_I22(t *testing.T) {
	b, s, now := limited(t)
	mustStore(t, send(t, b, s, 1, 0, 0, 600, 10, false), 0)
	mustThrottle(t, send(t, b, s, 2, 9, 1, 500, 10, false), 400)
	mustStore(t, send(t, b, s, 2, 9, 1, 400, 10, true), 600)
	mustStore(t, send(t, b, s, 2, 9, 1, 400, 10, true), 600) // the answer was lost
	mustStore(t, send(t, b, s, 1, 0, 0, 600, 10, false), 0)

	// The SDK retries the whole batch when the limits have room for it.
	*now += time.Second
	mustThrottle(t, send(t, b, s, 3, 9, 2, 500, 10, false), 400)
	mustStore(t, send(t, b, s, 3, 9, 2, 400, 10, true), 600)

	// The SDK retries after the leader has admitted a part, but before the part arrives. The leader
	// stores the whole retry.
	mustStore(t, send(t, b, s, 4, 0, 0, 600, 10, false), 1000)
	mustThrottle(t, send(t, b, s, 5, 8, 1, 500, 10, false), 400)
	*now += time.Second
	mustStore(t, send(t, b, s, 6, 8, 2, 500, 10, false), 1600)
	mustStore(t, send(t, b, s, 5, 8, 1, 400, 10, true), 1600)

	awaitServed(t, b, s)
	*now += time.Minute
	if records, kind := readAll(t, b, s, 0); kind != 0 || len(records) != 2100 {
		t.Errorf("%d records, %v", len(records), kind)
	}
}

func TestReadsAreLimited(t *testing.T) {
	b, s, now := limited(t)
	for i, size := range []int{10 << 20, 5 << 20, 10} {
		mustStore(t, send(t, b, s, byte(i+1), 0, 0, 1, size, false), uint64(i))
		*now += time.Minute
	}
	read := func(from uint64, records uint32) pb.ErrorKind {
		t.Helper()
		r, err := b.Data().Read(t.Context(), &pb.ReadRequest{
			Shard: &pb.ShardRef{StreamId: s.Id}, Offset: from, MaxRecords: records, MaxBytes: 10 << 20,
		})
		must(t, err)
		return r.Error
	}
	const throttled = pb.ErrorKind_ERROR_KIND_THROTTLED
	for i := range 6 {
		if got, want := read(3, 10), i == 5; (got == throttled) != want {
			t.Fatalf("empty read %d: %v", i, got)
		}
	}
	for i, step := range []struct {
		after   time.Duration
		from    uint64
		records uint32
		want    pb.ErrorKind
	}{
		{time.Minute, 0, 10_000, 0}, // 10 MiB use up five seconds
		{0, 0, 10_000, throttled},
		{5*time.Second - 1, 3, 1, throttled},
		{1, 1, 1, 0}, // only the records that the gateway returns count, not the whole batches
		{2500*time.Millisecond - 1, 3, 1, throttled},
		{1, 3, 1, 0},
	} {
		*now += step.after
		if got := read(step.from, step.records); got != step.want {
			t.Fatalf("step %d: %v, want %v", i, got, step.want)
		}
	}
}

func TestIteratorsAreLimited(t *testing.T) {
	b, s, now := limited(t)
	locate := func(p pb.Position, iterator bool) pb.ErrorKind {
		t.Helper()
		r, err := b.Data().Locate(t.Context(), &pb.LocateRequest{Shard: &pb.ShardRef{StreamId: s.Id}, Position: p, Iterator: iterator})
		must(t, err)
		return r.Error
	}
	for i := range 6 {
		position := pb.Position_POSITION_NONE
		if i%2 == 0 {
			position = pb.Position_POSITION_LATEST
		}
		if got, want := locate(position, true), i == 5; (got == pb.ErrorKind_ERROR_KIND_THROTTLED) != want {
			t.Errorf("call %d: %v", i, got)
		}
	}
	if got := locate(pb.Position_POSITION_LATEST, false); got != 0 {
		t.Errorf("a call that is not for GetShardIterator: %v", got)
	}
	*now += time.Second / 5
	if got := locate(pb.Position_POSITION_TRIM_HORIZON, true); got != 0 {
		t.Error(got)
	}
}

// TestSubscriptionsAreLimited checks that the limit delays a subscription's records instead of
// refusing the call.
func TestSubscriptionsAreLimited(t *testing.T) {
	b, s, now := limited(t)
	const size = 128 << 10
	for i := range 48 { // 6 MiB
		mustStore(t, send(t, b, s, byte(i+1), 0, 0, 1, size, false), uint64(i))
		*now += time.Second
	}
	subscribed := func(consumer string) *tailClient {
		return startTail(t, b.Data(), s, func(r *pb.TailRequest) {
			r.MaxSilenceMs = 1
			r.Subscription = &pb.Subscription{Consumer: consumer, ConsumerCreatedS: 1, Id: make([]byte, 16)}
		})
	}
	// upTo returns the number of records before the next event without records.
	upTo := func(r *tailClient) (n int) {
		for {
			e := r.event()
			if len(e.Batches) == 0 {
				return n
			}
			n += len(e.Batches)
		}
	}
	r := subscribed("a")
	// An event has up to 256 KiB, and the last event may exceed the limit.
	for _, want := range []int{2 << 20 / size, 0} {
		if n := upTo(r); n < want || n > want+1 {
			t.Fatalf("%d records, want %d", n, want)
		}
	}
	if n := upTo(subscribed("b")); n < 2<<20/size {
		t.Errorf("another consumer gets only %d records", n)
	}
	all := startTail(t, b.Data(), s)
	all.records(48) // a Tail call without a subscription has no limit
	total := 16
	for range 3 {
		*now += time.Second
		total += upTo(r)
	}
	if total < 47 || total > 48 {
		t.Errorf("%d records after three more seconds, want 48", total)
	}
}
