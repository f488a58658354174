package broker

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/rpc"
	"shardstream/internal/shardread"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

// referralShard is a shard whose replicas are all in the zone "z".
type referralShard struct {
	t                 *testing.T
	ref               *pb.ShardRef
	leader, near, far *bubbleNode
	puts              byte
}

func newReferralShard(c *bubbleCluster) *referralShard {
	c.ensureStream("orders", 1)
	c.awaitSpare(1)
	s := &referralShard{t: c.t, ref: &pb.ShardRef{StreamId: allShards(c.state())[0].StreamId}}
	s.leader, s.near, s.far = c.members(s.ref.StreamId)
	return s
}

func (s *referralShard) put(batches, size int) {
	for range batches {
		s.puts++
		b := newBubbleBatch(stream.ShardID{Stream: stream.StreamID(s.ref.StreamId)}, [16]byte{s.puts}, strings.Repeat("x", size))
		out, err := s.leader.broker().Data().Append(s.t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: s.ref, Batch: b}}})
		if err != nil || out.Results[0].Error != 0 {
			s.t.Fatal(out, err)
		}
	}
	time.Sleep(50 * time.Millisecond) // for the late copy
}

func (s *referralShard) read(zone string) *pb.ReadResponse {
	out, err := s.leader.broker().Data().Read(s.t.Context(), &pb.ReadRequest{
		Shard: s.ref, MaxRecords: 100, MaxBytes: 1 << 20, Zone: zone, Avoid: []string{s.far.name},
	})
	testkit.Must(s.t, err)
	return out
}

func TestBubbleReferralCoversWhatTheFollowerHas(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		s := newReferralShard(c)
		s.put(1, 10)
		if out := s.read("z"); out.Referral != nil || len(out.Batches) != 1 {
			c.t.Errorf("a small response has the referral %v and %d batches", out.Referral, len(out.Batches))
		}
		s.put(2, 8<<10)
		c.net.setCut(s.leader.machine, s.near.machine, true)
		s.put(2, 8<<10)
		if out := s.read("elsewhere"); out.Referral != nil || len(out.Batches) != 5 {
			c.t.Errorf("a zone without a replica gets the referral %v and %d batches", out.Referral, len(out.Batches))
		}
		out := s.read("z")
		if r := out.Referral; r.GetNodeId() != s.near.name || r.Start != 0 || r.End != 3 || len(out.Batches) != 2 {
			c.t.Fatalf("got the referral %v and %d batches, want the three records of %s, and two batches", r, len(out.Batches), s.near.name)
		}
		local, err := s.near.broker().Data().ReadReferred(c.t.Context(), out.Referral)
		if !shardread.HasDigest(local.GetBatches(), out.Referral.Digest) {
			c.t.Errorf("the follower returned other batches (error %v)", err)
		}
		beyond := proto.CloneOf(out.Referral)
		beyond.End++
		all, err := s.near.broker().Data().ReadReferrals(c.t.Context(), &pb.ReadReferralsRequest{Referrals: []*pb.Referral{beyond, {}, out.Referral}})
		testkit.Must(c.t, err)
		if r := all.Responses; len(r[0].Batches)+len(r[1].Batches) > 0 || !shardread.HasDigest(r[2].Batches, out.Referral.Digest) {
			c.t.Errorf("of three referrals, the follower must serve only the last: %v", all)
		}
		out.Referral.End++
		if _, err := s.near.broker().Data().ReadReferred(c.t.Context(), out.Referral); rpc.KindOf(err) != stream.NotFound {
			c.t.Errorf("a read beyond the follower's log returned %v", err)
		}
		c.net.setCut(s.leader.machine, s.near.machine, false)
	}, withTwo)
}
