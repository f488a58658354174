package gateway

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"shardstream/gateway/console/search"
	"shardstream/gateway/console/tail"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// These tests read a mirror that no gateway copies. Its records have the counters 100, 200 and 300.

const mirroredCreatedS = 1000

func mirroredOrigin(o stream.Offset) stream.Origin {
	return stream.Origin{Counter: 100 * uint64(o+1), Second: 2000 + int64(o), ArrivalMs: 2_000_250 + 1000*int64(o)}
}

func mirroredNumber(o stream.Offset) stream.SequenceNumber {
	return mirroredOrigin(o).Sequence(0, mirroredCreatedS)
}

// findsOrigins adds the positions of mirrored shards to the fake broker.
type findsOrigins struct{ fakeData }

func (d findsOrigins) Locate(ctx context.Context, in *pb.LocateRequest, _ ...grpc.CallOption) (*pb.LocateResponse, error) {
	out := &pb.LocateResponse{}
	switch in.Position {
	case pb.Position_POSITION_AT_NUMBER, pb.Position_POSITION_AFTER_NUMBER:
		for o := range stream.Offset(3) {
			if n := mirroredNumber(o).String(); n < in.Number || n == in.Number && in.Position == pb.Position_POSITION_AFTER_NUMBER {
				out.Offset++
			}
		}
	case pb.Position_POSITION_AT_OFFSET:
		n := mirroredNumber(stream.Offset(in.Offset))
		n.Counter--
		out.Number = n.String()
	default:
		return d.fakeData.Locate(ctx, in)
	}
	return out, nil
}

func newMirroredEnv(t *testing.T) (*env, uint64) {
	e := newEnv(t, quickly, func(c *Config, f *fakeBroker) {
		c.Data = func(node, _ string) (pb.DataClient, error) { return findsOrigins{fakeData{f, node}}, nil }
	})
	id := e.create("s", 1)
	ref := &pb.ShardRef{StreamId: id}
	b := stream.NewMirroredBatch(shardOf(ref), [16]byte{1}, 0, []stream.Origin{mirroredOrigin(0), mirroredOrigin(1), mirroredOrigin(2)}, 0)
	for _, data := range []string{"a", "b", "c"} {
		b = b.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte(data)})
	}
	stream.FinishBatch(b, 3)
	_, err := fakeData{e.broker, "n1"}.Append(t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: ref, Batch: b}}})
	must(t, err)
	return e, id
}

func (e *env) markMirrored(id uint64) {
	e.broker.editShard(id, 0, func(s *pb.Shard) { s.Mirrored, s.CreatedMs = true, metadata.SourceCreatedMs(mirroredCreatedS) })
	e.broker.editStream(id, func(s *pb.Stream) { s.Mirror = &pb.Mirror{Id: "id", Tables: []string{"app-1"}, Broken: "no source"} })
}

func TestReadersGetTheNumbersOfTheSource_M2(t *testing.T) {
	e, id := newMirroredEnv(t)
	e.markMirrored(id)
	e.refused("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": []byte("x")},
		"InvalidArgumentException", "Stream s is a mirror, and is read-only until an operator promotes it.")

	next := e.iterator("s", shard0, "AFTER_SEQUENCE_NUMBER", m{"StartingSequenceNumber": mirroredNumber(0).String()})
	for o := stream.Offset(1); o < 3; o++ {
		out := e.read(next, m{"Limit": 1})
		r := out["Records"].([]any)[0].(map[string]any)
		if r["SequenceNumber"] != mirroredNumber(o).String() || fmt.Sprint(r["ApproximateArrivalTimestamp"]) != fmt.Sprint(2000+o, ".250") {
			t.Errorf("offset %d: %v", o, r)
		}
		next = out["NextShardIterator"].(string)
	}

	// A subscriber must resume after the last record that it got, and not at its offset.
	s := e.subscribe(e.consumer("c", id), shard0, "AT_SEQUENCE_NUMBER", m{"SequenceNumber": mirroredNumber(1).String()})
	data, event := s.records(2)
	last := mirroredNumber(2)
	last.Behind = true
	if idle := s.event(); data != "b c" || event["ContinuationSequenceNumber"] != last.String() || idle["ContinuationSequenceNumber"] != last.String() {
		t.Errorf("%s, and then %v", event, idle)
	}
	s = e.subscribe(e.consumer("idle", id), shard0, "LATEST", nil)
	if n := s.event()["ContinuationSequenceNumber"].(string); n <= mirroredNumber(2).String() || n >= mirroredNumber(3).String() {
		t.Errorf("a subscription at the end continues at %s", n)
	}
}

func TestSearchInAMirrorFindsNoOtherRecord(t *testing.T) {
	e, id := newMirroredEnv(t)
	e.markMirrored(id)
	if out := e.finds(search.Query{Sequence: mirroredNumber(1).String()}, "b"); out.Records[0].Sequence != mirroredNumber(1).String() {
		t.Errorf("got %+v", out.Records)
	}
	missing := mirroredNumber(1)
	missing.Counter--
	if out := e.searchStep("s", search.Request{Query: search.Query{Sequence: missing.String()}}); out.status != 404 {
		t.Errorf("%d %s, with %q", out.status, out.Message, out.data())
	}
}

// The metadata has the time of the last copy, which is before the records' own times if the source's clock is ahead.
func TestReplayOfAClosedMirroredShard(t *testing.T) {
	e, id := newMirroredEnv(t)
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": shard0, "NewStartingHashKey": halfKey})
	e.markMirrored(id)
	e.broker.editShard(id, 0, func(s *pb.Shard) { s.LastArrivalMs = 1 })
	if out, _ := e.pollTail("s", tail.Request{FromMs: new(mirroredOrigin(1).ArrivalMs)}); len(out.Records) != 2 || out.Records[0].Sequence != mirroredNumber(1).String() {
		t.Errorf("got %+v", out.Records)
	}
}

func TestFiltersOfMirroredShardsUseTheTimesOfTheSource(t *testing.T) {
	e, id := newMirroredEnv(t)
	e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": shard0, "NewStartingHashKey": halfKey})
	e.markMirrored(id)
	end := stream.EndSequence(0, mirroredCreatedS, 2999).String()
	e.broker.editShard(id, 0, func(s *pb.Shard) { s.SourceEnd = end })
	for child := uint32(1); child <= 2; child++ {
		e.broker.editShard(id, child, func(s *pb.Shard) { s.Mirrored, s.CreatedMs = true, metadata.SourceCreatedMs(3000) })
	}
	lists := func(filter m, want string) {
		t.Helper()
		got := ""
		for _, s := range e.ok("ListShards", m{"StreamName": "s", "ShardFilter": filter})["Shards"].([]any) {
			got += s.(map[string]any)["ShardId"].(string)[len(shard0)-1:]
		}
		if got != want {
			t.Errorf("%v: got the shards %s, want %s", filter, got, want)
		}
	}
	lists(m{"Type": "AT_TRIM_HORIZON"}, "0")
	lists(m{"Type": "AT_TIMESTAMP", "Timestamp": 1}, "0")
	lists(m{"Type": "AT_TIMESTAMP", "Timestamp": 3000.5}, "0") // the parent may have records of its children's first second
	lists(m{"Type": "AT_TIMESTAMP", "Timestamp": 3001}, "12")
	lists(m{"Type": "FROM_TIMESTAMP", "Timestamp": 2000}, "012")
	lists(m{"Type": "FROM_TIMESTAMP", "Timestamp": 3001}, "12")
	if a := e.call("ListShards", m{"StreamName": "s"}); !strings.Contains(string(a.raw), end) {
		t.Errorf("%s lacks the source's end", a.raw)
	}
	e.broker.expire(id, 0)
	lists(m{"Type": "AT_TRIM_HORIZON"}, "12")
}

func TestFirstWriteUnlocksATableThatNoMirrorCopies_M5(t *testing.T) {
	e, id := newMirroredEnv(t)
	e.markMirrored(id)
	e.lease("", e.clock.now(), "CreateTable", newTable("other"), "ACTIVE")
	_, err := fakeData{e.broker, "n1"}.Lease(t.Context(), &pb.LeaseRequest{Call: &pb.LeaseRequest_CreateTable{
		CreateTable: &pb.Table{Name: "app-1", Mirror: "id", Key: []*pb.KeyPart{{Name: "k", Type: pb.Value_TYPE_S}}},
	}})
	must(t, err)
	e.lease("", e.clock.now(), "UpdateItem", increment, "is a mirror's copy")
	e.broker.editStream(id, func(s *pb.Stream) { s.Mirror = nil })
	e.lease("", e.clock.now(), "UpdateItem", increment, "{}")
	e.lease("", e.clock.now(), "GetItem", `{`+ownItem+`}`, `{"N":"1"}`)
}
