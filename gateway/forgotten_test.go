package gateway

import (
	"fmt"
	"testing"
	"time"

	"shardstream/gateway/console/search"
	"shardstream/gateway/console/tail"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestClientsCannotTellForgottenFromExpired compares the answers before and after the metadata forgets
// the first shard. A tail and a search that have begun before must continue.
func TestClientsCannotTellForgottenFromExpired(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	old := e.put("s", "k", "0")["SequenceNumber"].(string)
	iterator := e.ok("GetShardIterator", m{"StreamName": "s", "ShardId": stream.ShardName(0), "ShardIteratorType": "TRIM_HORIZON"})["ShardIterator"]
	e.clock.advance(time.Minute)
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": "0", "NewStartingHashKey": halfKey})
	e.putNumbers(4, 8)
	at, _, _ := e.drainTail(tail.Request{})
	begun := search.Request{Limit: 1}
	begun.Cursor = e.searchStep("s", begun).Cursor
	e.broker.expire(id, 0)
	answers := func() (all string) {
		for _, a := range []answer{
			e.call("ListShards", m{"StreamName": "s"}),
			e.call("ListShards", m{"StreamName": "s", "ShardFilter": m{"Type": "AT_TRIM_HORIZON"}}),
			e.call("ListShards", m{"StreamName": "s", "ExclusiveStartShardId": stream.ShardName(0)}),
			e.call("DescribeStream", m{"StreamName": "s"}),
			e.call("GetRecords", m{"ShardIterator": iterator}),
			e.call("GetShardIterator", m{"StreamName": "s", "ShardId": stream.ShardName(0), "ShardIteratorType": "AT_SEQUENCE_NUMBER", "StartingSequenceNumber": old}),
		} {
			all += fmt.Sprintf("%d %s\n", a.status, a.raw)
		}
		return all + e.searchStep("s", search.Request{Query: search.Query{Sequence: old}}).Message
	}
	want := answers()
	e.broker.editStream(id, func(s *pb.Stream) { s.ForgottenMs = e.broker.shards[id][0].ClosedMs })
	e.broker.editShard(id, 0, func(s *pb.Shard) { s.Forgotten = true })
	if got := answers(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}

	if out := e.searchOn(&begun); len(out.Records) != 4 || !out.Done {
		t.Errorf("the search continues with %q", out.data())
	}
	e.finds(search.Query{Shards: []uint32{2}}, "5 7")
	for i := 2; i <= 4; i++ {
		e.putNumbers(4*i, 4*i+4)
		var shown int
		if at, shown, _ = e.drainTail(at); shown != 4 {
			t.Errorf("poll %d shows %d of 4 records", i, shown)
		}
	}
}
