package broker

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestBubbleForgottenShards follows a merged shard with archived records until nothing is left of it.
func TestBubbleForgottenShards(t *testing.T) {
	t.Parallel()
	longUnless(t, false) // each simulated day takes seconds
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a, n := c.archivedShard(), c.nodes[0]
		id, replica := a.stream.Id, a.key(a.meta().Leader)
		a.add(25, time.Second)
		c.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtHi: 1 << 63})
		c.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_MERGE, Shard: 1, AdjacentShard: 2})
		time.Sleep(24*time.Hour + metadata.ForgetAfter/2)
		if sh := a.meta(); sh.State != pb.ShardState_SHARD_STATE_EXPIRED || sh.Forgotten || len(b.keys("chunks/")) == 0 {
			c.t.Fatalf("soon after its expiry, the shard is %v, and has the chunks %v", sh, b.keys("chunks/"))
		}
		time.Sleep(2 * time.Hour)
		if shards, left := c.state().Shards(id), b.keys("chunks/"); len(shards) != 1 || len(left) > 0 {
			c.t.Fatalf("the shards %v and the chunks %v are left", shards, left)
		}

		// A broker that was down all that time would still have its replica.
		must(c.t, n.broker().records.Create([]stream.ReplicaKey{replica}))
		n.killAndWait()
		bringUp(n)
		c.await("the replica is deleted", func() bool { return n.broker().records.Replica(replica) == nil })

		c.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, Shard: 3, SplitAtHi: 1 << 63})
		ctx, cancel := context.WithTimeout(context.Background(), link.ProposeTimeout)
		defer cancel()
		watch, err := n.broker().Cluster().WatchMetadata(ctx, gatewayWatch())
		must(c.t, err)
		if e, err := watch.Recv(); len(e.GetShards()) != 3 || metadata.NextNumber(e.Shards) != 6 {
			c.t.Errorf("a watch begins with the shards %v: %v", e.GetShards(), err)
		}
	}, withArchive(b, time.Hour))
}

// TestBubbleArchiveOfIdleShards counts the calls to the bucket while only tags change.
func TestBubbleArchiveOfIdleShards(t *testing.T) {
	t.Parallel()
	calls := func(shards uint32, tags int) int64 {
		b, counted := new(memBucket), new(atomic.Int64)
		inBubbleCluster(t, 1, func(c *bubbleCluster) {
			c.ensureStream("s", shards)
			a := c.archivedShard()
			a.add(25, 0)
			time.Sleep(2 * time.Minute)
			a.awaitTrimmed(25)
			b.setFault(func(_ context.Context, op, _ string) error {
				if !strings.HasSuffix(op, "done") {
					counted.Add(1)
				}
				return nil
			})
			end := time.Now().Add(time.Minute)
			for i := range tags {
				tag := &pb.AddTags{StreamId: a.stream.Id, Tags: map[string]string{"k": strings.Repeat("v", i)}, Limit: 1}
				propose(c.t, c.nodes[0].broker(), &pb.Command{Op: &pb.Command_AddTags{AddTags: tag}})
			}
			time.Sleep(time.Until(end))
			b.setFault(nil)
		}, withArchive(b, 40*time.Second))
		return counted.Load()
	}
	if few, many := calls(1, 0), calls(100, 20); many > few+3 {
		t.Errorf("%d calls for one shard, and %d for a hundred", few, many)
	}
}
