package gateway

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	rnf = "ResourceNotFoundException"
	riu = "ResourceInUseException"
	iae = "InvalidArgumentException"
	lee = "LimitExceededException"
)

// TestCreateStreamModes checks the account's limit for each mode.
func TestCreateStreamModes(t *testing.T) {
	e := newEnv(t)
	e.ok("CreateStream", m{"StreamName": "s", "ShardCount": 1, "StreamModeDetails": m{"StreamMode": "PROVISIONED"}})
	for _, name := range []string{"first", "second", "third"} {
		e.ok("CreateStream", m{"StreamName": name})
	}
	e.refused("CreateStream", m{"StreamName": "big", "ShardCount": 188}, lee,
		"This request would exceed the shard limit for the account 123456789012 in us-east-1. Current shard count for the account: 13. Limit: 200. Number of additional shards that would have resulted from this request: 188. Refer to the AWS Service Limits page (http://docs.aws.amazon.com/general/latest/gr/aws_service_limits.html) for current limits and how to request higher limits.")
	e.refused("CreateStream", m{"StreamName": "fourth"}, lee, "Limit of 3 on-demand streams exceeded for account 123456789012.")
}

func TestCreationTimeIsExact(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	for op, member := range map[string]string{"DescribeStream": "StreamDescription", "DescribeStreamSummary": "StreamDescriptionSummary"} {
		if got := e.ok(op, m{"StreamName": "s"})[member].(m)["StreamCreationTimestamp"]; got != json.Number("1795507200.123") {
			t.Errorf("%s: %v", op, got)
		}
	}
}

func TestPutToAnotherAccount(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.refused("PutRecord", m{"StreamARN": "arn:aws:kinesis:us-east-1:999999999999:stream/s", "Data": []byte("x"), "PartitionKey": "k"},
		rnf, "Stream s under account 999999999999 not found.")
}

func TestDeletingStreamShowsItsShards(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.ok("DeleteStream", m{"StreamName": "s"})
	d := e.ok("DescribeStream", m{"StreamName": "s"})["StreamDescription"].(m)
	if d["StreamStatus"] != "DELETING" || len(d["Shards"].([]any)) != 1 {
		t.Error(d)
	}
}

func TestTransitionDelay(t *testing.T) {
	e := newEnv(t, func(c *Config, f *fakeBroker) { c.TransitionDelay, f.creating = 3*time.Second, true })
	e.ok("CreateStream", m{"StreamName": "s", "ShardCount": 1})
	id := e.broker.streamID("s")
	want := e.clock.now().UnixMilli() + 3000
	if got := e.broker.streams[id].TransitionAfterMs; got != want {
		t.Errorf("create: %d, want %d", got, want)
	}
	e.clock.advance(time.Minute)
	e.ok("DeleteStream", m{"StreamName": "s"})
	if got := e.broker.streams[id].TransitionAfterMs; got != want+60_000 {
		t.Errorf("delete: %d, want %d", got, want+60_000)
	}
}

// TestAwaitedTransitionSucceedsAtTheDeadline checks that a slow creation is no error. The client's
// retry would get ResourceInUseException.
func TestAwaitedTransitionSucceedsAtTheDeadline(t *testing.T) {
	e := newEnv(t, func(c *Config, f *fakeBroker) {
		c.AwaitTransitions, c.RequestTimeout, f.creating = true, time.Second, true
	})
	e.ok("CreateStream", m{"StreamName": "s", "ShardCount": 1})
}

func TestListShardsTokens(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 5)
	page := func(in m) (ids []string, token any) {
		out := e.ok("ListShards", in)
		for _, s := range out["Shards"].([]any) {
			ids = append(ids, strings.TrimPrefix(s.(m)["ShardId"].(string), "shardId-00000000000"))
		}
		return ids, out["NextToken"]
	}
	ids, token := page(m{"StreamName": "s", "MaxResults": 2, "ExclusiveStartShardId": "shardId-000000000000", "ShardFilter": m{"Type": "AT_LATEST"}})
	if !slices.Equal(ids, []string{"1", "2"}) || token == nil {
		t.Fatal(ids, token)
	}
	// With a token, the KPL also sends MaxResults, and the KCL sends StreamId.
	ids, last := page(m{"NextToken": token, "MaxResults": 10000, "StreamId": "abcdefghijklmnopqrst-abc"})
	if !slices.Equal(ids, []string{"3", "4"}) || last != nil {
		t.Fatal(ids, last)
	}
	// The token keeps the filter, so the next page omits a newly closed shard.
	e.broker.editShard(id, 4, func(s *pb.Shard) {
		s.State, s.ClosedMs = pb.ShardState_SHARD_STATE_CLOSED, e.clock.now().UnixMilli()
	})
	if ids, _ = page(m{"NextToken": token}); !slices.Equal(ids, []string{"3"}) {
		t.Fatal(ids)
	}

	e.broker.remove(id)
	e.refused("ListShards", m{"NextToken": token}, rnf, "Stream s under account 123456789012 not found.")
	e.create("s", 1) // the token must not list a new stream with the same name
	e.refused("ListShards", m{"NextToken": token}, iae, "Invalid NextToken.")
	e.refused("ListShards", m{"NextToken": token, "StreamName": "s"}, iae, "Invalid NextToken.")
	e.clock.advance(301 * time.Second)
	if a := e.call("ListShards", m{"NextToken": token}); a.body["__type"] != "ExpiredNextTokenException" {
		t.Errorf("old token: %s", a.raw)
	}
	list, _ := page(m{"StreamName": "s", "StreamCreationTimestamp": json.Number("1795507200.123")})
	if len(list) != 1 {
		t.Error(list)
	}
	e.refused("ListShards", m{"StreamName": "s", "ExclusiveStartShardId": "x"}, rnf, "Could not find shard x in stream s under account 123456789012.")
	if a := e.call("ListShards", m{"StreamName": "s", "StreamCreationTimestamp": 17}); a.body["__type"] != rnf {
		t.Errorf("another creation time: %s", a.raw)
	}
}

// reshard splits shard 1 into 2 and 3 one hour from now, and merges these into
// 4 an hour later. Shard 0 stays open.
func (e *env) reshard(id uint64) {
	at := func(h time.Duration) int64 { return e.clock.now().Add(h).UnixMilli() }
	whole := stream.UniformRanges(4)
	add := func(number uint32, from, to int, created int64, parents ...uint32) *pb.Shard {
		return &pb.Shard{
			StreamId: id, Number: number, State: pb.ShardState_SHARD_STATE_OPEN, CreatedMs: created, Parents: parents,
			Range:    metadata.NewHashRange(stream.HashRange{Start: whole[from].Start, End: whole[to].End}),
			Replicas: []*pb.Replica{{Id: 90, NodeId: "n1"}}, Leader: 90,
		}
	}
	shut := func(number uint32, when int64) {
		e.broker.editShard(id, number, func(s *pb.Shard) {
			s.State, s.ClosedMs = pb.ShardState_SHARD_STATE_CLOSED, when
			s.FinalOffset = uint64(e.broker.logs[stream.ShardID{Stream: stream.StreamID(id), Number: number}].end)
		})
	}
	for n := uint32(2); n < 5; n++ {
		e.broker.mu.Lock()
		e.broker.logs[stream.ShardID{Stream: stream.StreamID(id), Number: n}] = &fakeLog{}
		e.broker.mu.Unlock()
	}
	shut(1, at(time.Hour))
	e.broker.addShard(id, add(2, 2, 2, at(time.Hour)+1, 1))
	e.broker.addShard(id, add(3, 3, 3, at(time.Hour)+1, 1))
	shut(2, at(2*time.Hour))
	shut(3, at(2*time.Hour))
	e.broker.addShard(id, add(4, 2, 3, at(2*time.Hour)+1, 2, 3))
}

func TestListShardsFilters(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 2)
	start := e.clock.now()
	e.reshard(id)
	secs := func(d time.Duration) any { return json.Number(fmt.Sprint(start.Add(d).UnixMilli()/1000) + ".123") }
	list := func(filter m) string {
		in := m{"StreamName": "s"}
		if filter != nil {
			in["ShardFilter"] = filter
		}
		var ids []string
		for _, s := range e.ok("ListShards", in)["Shards"].([]any) {
			ids = append(ids, s.(m)["ShardId"].(string)[19:])
		}
		return strings.Join(ids, "")
	}
	check := func(name string, filter m, want string) {
		t.Helper()
		if got := list(filter); got != want {
			t.Errorf("%s: shards %s, want %s", name, got, want)
		}
	}
	check("after the shards, by a gateway whose time is behind", m{"Type": "AT_TIMESTAMP", "Timestamp": secs(3 * time.Hour)}, "04")
	e.clock.advance(3 * time.Hour)
	check("none", nil, "01234")
	check("FROM_TRIM_HORIZON", m{"Type": "FROM_TRIM_HORIZON"}, "01234")
	check("AT_TRIM_HORIZON, young stream", m{"Type": "AT_TRIM_HORIZON"}, "01")
	check("AT_LATEST", m{"Type": "AT_LATEST"}, "04")
	check("AFTER_SHARD_ID", m{"Type": "AFTER_SHARD_ID", "ShardId": "shardId-000000000002"}, "34")
	check("AT_TIMESTAMP before all", m{"Type": "AT_TIMESTAMP", "Timestamp": 1}, "01")
	check("AT_TIMESTAMP 30 min", m{"Type": "AT_TIMESTAMP", "Timestamp": secs(30 * time.Minute)}, "01")
	check("AT_TIMESTAMP 90 min", m{"Type": "AT_TIMESTAMP", "Timestamp": secs(90 * time.Minute)}, "023")
	check("AT_TIMESTAMP of the close", m{"Type": "AT_TIMESTAMP", "Timestamp": secs(time.Hour)}, "01")
	check("AT_TIMESTAMP future", m{"Type": "AT_TIMESTAMP", "Timestamp": secs(99 * time.Hour)}, "04")
	check("FROM_TIMESTAMP before all", m{"Type": "FROM_TIMESTAMP", "Timestamp": 1}, "01234")
	check("FROM_TIMESTAMP 90 min", m{"Type": "FROM_TIMESTAMP", "Timestamp": secs(90 * time.Minute)}, "0234")
	check("FROM_TIMESTAMP future", m{"Type": "FROM_TIMESTAMP", "Timestamp": secs(99 * time.Hour)}, "04")

	// Age alone does not expire a shard, because the metadata may exclude gaps
	// from the retention.
	e.clock.advance(24*time.Hour - 90*time.Minute)
	check("none, not expired yet", nil, "01234")
	check("AT_TRIM_HORIZON, not expired yet", m{"Type": "AT_TRIM_HORIZON"}, "01")
	e.broker.expire(id, 1)
	check("none, trimmed", nil, "0234")
	check("AT_TRIM_HORIZON, trimmed", m{"Type": "AT_TRIM_HORIZON"}, "023")
	check("AT_TIMESTAMP before the horizon", m{"Type": "AT_TIMESTAMP", "Timestamp": 1}, "023")
	check("FROM_TIMESTAMP before the horizon", m{"Type": "FROM_TIMESTAMP", "Timestamp": 1}, "0234")
}

func TestSequenceNumberRange(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 2)
	e.reshard(id)
	e.clock.advance(3 * time.Hour)
	shards := e.ok("ListShards", m{"StreamName": "s"})["Shards"].([]any)
	created := e.clock.now().Add(-3 * time.Hour).Unix()
	split := shards[1].(m)
	if got := split["SequenceNumberRange"].(m)["EndingSequenceNumber"]; got != stream.EndSequence(1, created, created+3599).String() {
		t.Errorf("closed shard: %v", split)
	}
	if got := split["SequenceNumberRange"].(m)["StartingSequenceNumber"]; got != stream.StartSequence(1, created).String() {
		t.Errorf("start of the shard: %v", split)
	}
}

func TestDescribeLimits(t *testing.T) {
	e := newEnv(t)
	e.create("a", 3)
	e.ok("CreateStream", m{"StreamName": "b"})
	e.create("gone", 5)
	e.ok("DeleteStream", m{"StreamName": "gone"})
	want := map[string]any{
		"ShardLimit": json.Number("200"), "OpenShardCount": json.Number("7"),
		"OnDemandStreamCount": json.Number("1"), "OnDemandStreamCountLimit": json.Number("3"),
		"ChannelCount": json.Number("0"), "ChannelCountLimit": json.Number("10000"),
	}
	if out := e.ok("DescribeLimits", m{}); !maps.Equal(out, want) {
		t.Errorf("%v, want %v", out, want)
	}
}
