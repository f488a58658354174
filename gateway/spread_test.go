package gateway

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// switchDistribution switches a stream to or from AUTO, and reports whether it is AUTO now.
func (f *fakeBroker) switchDistribution(id uint64) (auto bool) {
	f.editStream(id, func(s *pb.Stream) {
		auto = !s.AutoDistribution
		s.Mode, s.AutoDistribution, s.AutoEndedMs = pb.StreamMode_STREAM_MODE_ON_DEMAND, auto, f.now().UnixMilli()
	})
	return auto
}

// spreadPut puts keyless records of one size in one call, and adds their bytes to their shards in got.
func (e *env) spreadPut(got map[any]int, count, size int) {
	records := slices.Repeat([]m{{"Data": make([]byte, size)}}, count)
	for _, r := range e.ok("PutRecords", m{"StreamName": "s", "Records": records})["Records"].([]any) {
		got[r.(m)["ShardId"]] += size
	}
}

func wantEven(t *testing.T, got map[any]int, shards, slack int) {
	t.Helper()
	if bytes := slices.Sorted(maps.Values(got)); len(bytes) != shards || got[nil] > 0 || bytes[shards-1]-bytes[0] > slack {
		t.Errorf("%v, want %d shards that differ by at most %d", got, shards, slack)
	}
	clear(got)
}

func TestSpreadByBytes(t *testing.T) {
	e, got := newEnv(t), map[any]int{}
	id := e.create("s", 4)
	e.broker.switchDistribution(id)
	for i := range 80 { // taking turns would give all large records to one shard
		e.spreadPut(got, 1, []int{1000, 10, 10, 10}[i%4])
	}
	wantEven(t, got, 4, 1000)
	e.spreadPut(got, 256, 4<<10)
	wantEven(t, got, 4, 0)

	var leader uint64
	e.broker.editShard(id, 2, func(s *pb.Shard) { leader, s.Leader = s.Leader, 0 })
	for range 30 {
		e.spreadPut(got, 1, 2000)
	}
	wantEven(t, got, 3, 0)
	e.broker.editShard(id, 2, func(s *pb.Shard) { s.Leader = leader })
	for range 8 { // the shard does not make up for its outage
		e.spreadPut(got, 1, 2000)
	}
	wantEven(t, got, 4, 4000)

	e.spreadPut(got, 500, 100) // one run
	wantEven(t, got, 1, 0)
}

func TestSpreadInShortRunsUnderLimits(t *testing.T) {
	e, got := newEnv(t, func(_ *Config, f *fakeBroker) { f.nodes[0].ShardLimits = true }), map[any]int{}
	e.broker.switchDistribution(e.create("s", 4))
	e.spreadPut(got, 500, 1)
	wantEven(t, got, 4, 64)
}

// TestSpreadCountsEscapedDataOnce sends data that makes the gateway start again with the exact decoder.
func TestSpreadCountsEscapedDataOnce(t *testing.T) {
	e, got := newEnv(t), map[any]int{}
	e.broker.switchDistribution(e.create("s", 4))
	plain := strings.Repeat("AAAA", 1000)
	body := []byte(`{"StreamName":"s","Records":[{"Data":""},{"Data":"` + plain + `\/\/\/\/` + plain + `"}]}`)
	for range 4 {
		got[e.do(e.request("Kinesis_20131202.PutRecords", "application/x-amz-json-1.1", body)).body["Records"].([]any)[1].(m)["ShardId"]]++
	}
	wantEven(t, got, 4, 0)
}

// TestLaggingGatewayLearnsOfAuto_I22 sends puts to a gateway that has missed the switch to AUTO.
func TestLaggingGatewayLearnsOfAuto_I22(t *testing.T) {
	for _, c := range []struct {
		key     any
		attempt string
		asked   int // shards
	}{{nil, "1", 0}, {"k", "2", 4}} {
		e := newEnv(t)
		id := e.create("s", 4)
		e.broker.editStream(id, func(s *pb.Stream) { s.Mode = pb.StreamMode_STREAM_MODE_ON_DEMAND })
		e.broker.mu.Lock()
		e.broker.lags = true
		auto := e.broker.editStreamLocked(id, func(s *pb.Stream) { s.AutoDistribution = true })
		e.broker.publishLocked(&pb.MetadataEvent{Streams: []*pb.Stream{auto}})
		e.broker.mu.Unlock()
		a := e.call("PutRecord", m{"StreamName": "s", "PartitionKey": c.key, "Data": []byte("x")},
			"Amz-Sdk-Invocation-Id", "11111111-2222-4333-8444-555555555555", "Amz-Sdk-Request", "attempt="+c.attempt)
		if a.status != 200 || len(e.broker.finds) != c.asked {
			t.Errorf("%+v: %s, after asking %v", c, a.raw, e.broker.finds)
		}
	}
}

// TestDedupQueryFailsAfterThrottledShardCloses gives up on a record that the last round did not route.
func TestDedupQueryFailsAfterThrottledShardCloses(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.OfflineWait = time.Millisecond })
	id, batches := e.create("s", 2), 0
	e.broker.switchDistribution(id)
	e.broker.mu.Lock()
	e.broker.onAppend = func(string, stream.ShardID) (stream.Kind, error) {
		switch batches++; batches {
		case 2:
			return stream.Throttled, nil
		case 3: // the only batch of the second round
			_, ev := e.broker.reshardLocked(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_MERGE, AdjacentShard: 1})
			e.broker.publishLocked(ev)
			e.broker.onFind = func(stream.ShardID) stream.Kind { return stream.Offline }
		}
		return stream.Unavailable, nil
	}
	e.broker.mu.Unlock()
	a := e.call("PutRecords", m{"StreamName": "s", "Records": slices.Repeat([]m{{"Data": make([]byte, 150<<10)}}, 2)},
		"Amz-Sdk-Invocation-Id", replayedID, "Amz-Sdk-Request", "attempt=2")
	if a.status != 503 {
		t.Errorf("%d %s, want status 503", a.status, a.raw)
	}
}
