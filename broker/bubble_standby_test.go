package broker

import (
	"testing"
	"testing/synctest"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestBubbleQueueFollowsTheMirrorThatReplacesItsStream(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		m := c.mirror()
		m.copy(0, 3)
		ledger := c.createQueue("q", m.ref.StreamId)
		expect := func(first uint64, records int) {
			c.t.Helper()
			var r *pb.ReceiveResponse
			c.await("the queue has a leader", func() bool {
				r, _ = c.nodes[0].broker().Data().Receive(c.t.Context(), &pb.ReceiveRequest{Ledger: ledger, Limit: 10, WaitMs: 2000, VisibilityMs: 600_000})
				return r != nil && r.Error == pb.ErrorKind_ERROR_KIND_NONE
			})
			if len(r.Deliveries) != records || records > 0 && r.Deliveries[0].Receipt.Offset != first {
				c.t.Fatalf("got %v, want %d records from offset %d", r, records, first)
			}
		}
		follow := func(f *pb.FollowSource) {
			f.StreamId = m.ref.StreamId
			c.propose(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: f}})
		}
		expect(0, 3)
		follow(&pb.FollowSource{Promote: true})
		c.propose(&pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: "m", Fenced: true}}})
		m.ref.StreamId = c.propose(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: "m", ShardCount: 1, NewMirror: &pb.NewMirror{
			Mirror: &pb.Mirror{Id: "back"}, SourceCreatedMs: sourceCreated * 1000, Replaces: m.ref.StreamId,
			Shards: []*pb.SourceShard{{Number: sourceShard, CreatedS: sourceCreated, Range: metadata.NewHashRange(stream.UniformRanges(1)[0])}},
		}}}}).StreamId
		c.await("the mirror is active", func() bool {
			return c.state().Stream(m.ref.StreamId).GetStatus() == pb.StreamStatus_STREAM_STATUS_ACTIVE
		})
		synctest.Wait()
		c.awaitHealthy()
		m.copy(0, 6)
		expect(0, 0)
		follow(&pb.FollowSource{Standbys: []*pb.StandbyPosition{{Id: "q", Offsets: map[uint32]uint64{sourceShard: 2}}}})
		expect(0, 0)
		follow(&pb.FollowSource{Promote: true})
		expect(2, 4)
	})
}
