package gateway

import (
	"testing"

	"shardstream/gateway/console/search"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestSearchSkipsNothingAtADeposedLeader(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	log := e.broker.logs[stream.ShardID{Stream: stream.StreamID(id)}]
	e.put("s", "k", "first")
	e.put("s", "k", "second")
	in := search.Request{Cursor: e.searchStep("s", search.Request{Limit: 1}).Cursor}

	e.broker.mu.Lock()
	e.broker.lags, e.broker.shown = true, nil
	e.broker.mu.Unlock()
	e.broker.editShard(id, 0, func(sh *pb.Shard) { sh.Epoch++ })
	whole := *log
	log.batches, log.end = log.batches[:1], 1
	if out := e.searchOn(&in); out.Done || out.Expired != 0 || len(out.Unreadable) != 1 {
		t.Fatalf("at the deposed leader: %+v", out)
	}
	*log = whole
	if out := e.searchOn(&in); !out.Done || out.Expired != 0 || out.data() != "second" {
		t.Errorf("at the new leader: %+v", out)
	}
}
