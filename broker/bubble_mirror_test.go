package broker

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/admin/lag"
	"shardstream/broker/storage/identity"
	"shardstream/internal/values"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// mirrored is a mirror with one shard, into which a test copies records.
type mirrored struct {
	*bubbleCluster
	ref *pb.ShardRef
}

const (
	sourceShard   = 7
	sourceCreated = 900_000_000 // Unix s, years before the bubble's time
)

// originAt has the gaps of AWS's counters, and a second for each record.
func originAt(o stream.Offset) stream.Origin {
	second := sourceCreated + 1 + int64(o)
	return stream.Origin{Counter: 1<<60 + 10*uint64(o), Second: second, ArrivalMs: second*1000 + 500}
}

func numberAt(o stream.Offset) stream.SequenceNumber {
	return originAt(o).Sequence(sourceShard, sourceCreated)
}

func (c *bubbleCluster) mirror() mirrored {
	c.awaitHealthy()
	id := c.propose(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: "m", ShardCount: 1, NewMirror: &pb.NewMirror{
		Mirror: &pb.Mirror{Id: "id"}, SourceCreatedMs: sourceCreated * 1000,
		Shards: []*pb.SourceShard{{Number: sourceShard, CreatedS: sourceCreated, Range: metadata.NewHashRange(stream.UniformRanges(1)[0])}},
	}}}}).StreamId
	for _, n := range c.nodes {
		c.await("the mirror is active at "+n.name, func() bool {
			return n.broker().meta.State().Stream(id).GetStatus() == pb.StreamStatus_STREAM_STATUS_ACTIVE
		})
	}
	synctest.Wait() // until the replicas have that metadata
	c.awaitHealthy()
	return mirrored{c, &pb.ShardRef{StreamId: id, Shard: sourceShard}}
}

func (m mirrored) leader(shard uint32) *bubbleNode {
	return m.node(metadata.LeaderNode(m.state().Shard(m.ref.StreamId, shard)))
}

func (m mirrored) id(shard uint32) stream.ShardID {
	return stream.ShardID{Stream: stream.StreamID(m.ref.StreamId), Number: shard}
}

// batch returns three copied records.
func (m mirrored) batch(shard uint32, base stream.Offset) stream.Batch {
	b := stream.NewMirroredBatch(m.id(shard), [16]byte{}, base, []stream.Origin{originAt(base), originAt(base + 1), originAt(base + 2)}, 0)
	for range 3 {
		b = b.AppendRecord(stream.Record{Data: make([]byte, 50)})
	}
	stream.FinishBatch(b, 3)
	return b
}

func (m mirrored) append(b stream.Batch, want stream.Kind) {
	m.t.Helper()
	r, err := m.leader(b.Shard().Number).broker().Data().Append(m.t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{
		Shard: &pb.ShardRef{StreamId: m.ref.StreamId, Shard: b.Shard().Number}, Batch: b,
	}}})
	if err != nil || stream.Kind(r.Results[0].Error) != want {
		m.t.Fatalf("got %v, %v, want %v", r, err, want)
	}
}

func (m mirrored) copy(from, to stream.Offset) {
	m.t.Helper()
	for o := from; o < to; o += 3 {
		m.append(m.batch(sourceShard, o), 0)
	}
}

func (m mirrored) locate(request *pb.LocateRequest) *pb.LocateResponse {
	m.t.Helper()
	request.Shard = m.ref
	r, err := m.leader(sourceShard).broker().Data().Locate(m.t.Context(), request)
	if err != nil || r.Error != 0 {
		m.t.Fatal(request, r, err)
	}
	return r
}

func TestBubbleMirroredShardTakesOnlyItsNextRecords_M3_M6(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		m := c.mirror()
		m.copy(0, 6)
		for _, n := range c.nodes {
			if id, err := identity.Load(n.dir, "", "", false); err != nil || id.FormatVersion != identity.NewestFormat {
				c.t.Errorf("an earlier release would open the batches of %s: %+v, %v", n.name, id, err)
			}
		}
		first := m.leader(sourceShard)
		first.kill()
		first.restart()
		first.awaitUp()
		c.awaitHealthy()
		for _, base := range []stream.Offset{0, 3, 5, 7} {
			m.append(m.batch(sourceShard, base), stream.Gap)
		}
		put := func(shard uint32) stream.Batch { return newBubbleBatch(m.id(shard), [16]byte{1}, "put") }
		m.append(put(sourceShard), stream.Invalid)
		m.copy(6, 9)

		c.reshard(&pb.Reshard{StreamId: m.ref.StreamId, Kind: pb.ReshardKind_RESHARD_KIND_PROMOTE})
		time.Sleep(time.Second) // for the metadata of the other nodes
		const child = sourceShard + 3
		if end := c.state().Shard(m.ref.StreamId, sourceShard).FinalOffset; end != 9 {
			c.t.Errorf("the shard ends at %d", end)
		}
		m.append(m.batch(sourceShard, 9), stream.Unavailable)
		m.append(put(sourceShard), stream.Unavailable) // a gateway with old metadata must try again, and then finds the child
		m.append(m.batch(child, 0), stream.Invalid)
		m.append(put(child), 0)
	})
}

func TestBubbleNumbersLeadToTheirRecordsInLogAndArchive_M2(t *testing.T) {
	t.Parallel()
	bucket := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		m := c.mirror()
		m.copy(0, 45)
		log := c.nodes[0].broker().records.Replicas()[0]
		c.await("the log has given records to the archive", func() bool { time.Sleep(time.Second); return log.Start() > 20 })
		const end = 60
		m.copy(45, end)
		const at, after = pb.Position_POSITION_AT_NUMBER, pb.Position_POSITION_AFTER_NUMBER
		for o := range stream.Offset(end + 1) {
			between, before := numberAt(o), m.locate(&pb.LocateRequest{Position: pb.Position_POSITION_AT_OFFSET, Offset: uint64(o)}).Number
			between.Counter -= 5
			for request, want := range map[*pb.LocateRequest]stream.Offset{
				{Position: at, Number: numberAt(o).String()}: o, {Position: after, Number: numberAt(o).String()}: min(o+1, end),
				{Position: at, Number: between.String()}: o, {Position: after, Number: between.String()}: o,
				{Position: at, Number: before}: o, {Position: after, Number: before}: o,
				{Position: pb.Position_POSITION_AT_TIME, TimeMs: originAt(o).ArrivalMs}:     o,
				{Position: pb.Position_POSITION_AT_TIME, TimeMs: originAt(o).ArrivalMs + 1}: min(o+1, end),
			} {
				if got := m.locate(request).Offset; got != uint64(want) {
					c.t.Fatalf("%v leads to %d, want %d", request, got, want)
				}
			}
		}
	}, withArchive(bucket, testLocalTime))
}

func TestBubbleLagAndRewindInAMirroredShard(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		m, b, ctx := c.mirror(), c.nodes[0].broker(), c.t.Context()
		m.copy(0, 30)
		createLeaseTable(c.t, []*Broker{b})
		text := func(name, value string) *pb.Attribute {
			return &pb.Attribute{Name: name, Value: &pb.Value{Type: pb.Value_TYPE_S, Scalar: []byte(value)}}
		}
		for name, checkpoint := range map[string]stream.Offset{"billing": 9, "search": 27} {
			leaseAt(c.t, []*Broker{b}, &pb.LeaseRequest{Call: &pb.LeaseRequest_CreateTable{
				CreateTable: &pb.Table{Name: name, Key: []*pb.KeyPart{{Name: "leaseKey", Type: pb.Value_TYPE_S}}, Tags: map[string]string{lag.StreamTag: "m"}},
			}})
			lease := &pb.Item{Attributes: []*pb.Attribute{text("checkpoint", numberAt(checkpoint).String()), text("leaseKey", stream.ShardName(sourceShard))}}
			leaseAt(c.t, []*Broker{b}, &pb.LeaseRequest{Call: &pb.LeaseRequest_Write{Write: &pb.WriteItems{
				Writes: []*pb.WriteItem{{Kind: pb.WriteItem_KIND_PUT, Table: name, Item: lease}},
			}}})
		}
		cluster := b.lagCluster()()
		expect := func(billing uint64) {
			c.t.Helper()
			list, err := cluster.Measure(ctx, lag.Filter{})
			must(c.t, err)
			got := ""
			for _, n := range list {
				if got += n.Problem; n.Lag != nil {
					got += fmt.Sprintf("%s %d; ", n.Name, n.Lag.Records)
				}
			}
			if want := fmt.Sprintf("billing %d; search 2; ", billing); got != want {
				c.t.Errorf("got %q, want %q", got, want)
			}
		}
		expect(20)
		for to, left := range map[values.StreamPosition]uint64{
			{Latest: true}: 0, {At: time.UnixMilli(originAt(17).ArrivalMs)}: 13, {Oldest: true}: 30,
			{Sequence: numberAt(0).String()}: 30, {Sequence: numberAt(17).String()}: 13, {Sequence: numberAt(29).String(), After: true}: 0,
		} {
			steps, err := cluster.PlanRewind(ctx, lag.Filter{Name: "billing"}, to, 0)
			if err != nil || len(steps) != 1 || steps[0].After != left {
				c.t.Fatalf("to %v: got %+v, %v", to, steps, err)
			}
			must(c.t, cluster.Rewind(ctx, steps))
			expect(left)
		}

		if needed := neededByMappings(c.state()); !needed("id", -1) || needed("another id", -1) {
			c.t.Error("a sweep must keep the assignments and the status of existing mirrors only")
		}
	})
}
