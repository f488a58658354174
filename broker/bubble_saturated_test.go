package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/broker/storage/diskhealth"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// saturateDisk makes each sync slow, and every eighth far slower. The phase shifts these bursts between the nodes.
func (n *bubbleNode) saturateDisk(phase int) {
	var syncs atomic.Int64
	n.disk.OnSync(func() {
		if syncs.Add(1)%8 == int64(phase) {
			time.Sleep(6 * slowSync)
		} else {
			time.Sleep(slowSync)
		}
	})
}

// backfill puts large batches into a stream's first shard as fast as they are acknowledged, and counts the failures.
func (c *bubbleCluster) backfill(id uint64) (failed *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	data, value := c.leaderData(id), strings.Repeat("x", 500<<10)
	failed = new(atomic.Int64)
	var producers sync.WaitGroup
	for producer := range 4 {
		producers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				var request [16]byte
				copy(request[:], fmt.Sprint(producer, n))
				r, err := data.Append(c.t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{
					Shard: &pb.ShardRef{StreamId: id}, Batch: newBubbleBatch(stream.ShardID{Stream: stream.StreamID(id)}, request, value),
				}}})
				if err != nil || r.Results[0].Error != 0 {
					failed.Add(1)
					time.Sleep(time.Second)
				}
			}
		})
	}
	return failed, func() { cancel(); producers.Wait() }
}

func TestBubbleSaturationIsNoFault(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.ensureStream("backfill", 1)
		time.Sleep(10 * time.Second) // the leaders settle
		id, raftLeader := c.state().StreamByName("backfill").Id, c.raftLeader()
		before := c.state().Shard(id, 0)
		for _, n := range c.nodes {
			n.slowDisk()
		}
		failed, stop := c.backfill(id)
		defer stop()
		time.Sleep(5 * time.Second)
		for i, n := range c.nodes {
			n.saturateDisk(2 * i)
			defer n.disk.OnSync(nil)
		}
		time.Sleep(20 * time.Second)

		if shard := c.state().Shard(id, 0); shard.Version != before.Version || c.raftLeader() != raftLeader {
			c.t.Errorf("the Raft leader or the shard has changed: %v", shard)
		}
		if failed.Load() > 0 || c.slowVerdicts() > 0 {
			c.t.Errorf("%d failed puts and %d verdicts", failed.Load(), c.slowVerdicts())
		}
		findings := health.Examine(c.view()).Findings
		isReported := slices.ContainsFunc(findings, func(f health.Finding) bool {
			return strings.Contains(f.What, "the disks are saturated") && strings.Contains(f.What, "stream backfill")
		})
		if !isReported || slices.ContainsFunc(findings, func(f health.Finding) bool { return f.Severity != health.Note }) {
			c.t.Errorf("status: %v", findings)
		}

		follower := c.nodes[slices.IndexFunc(c.nodes, func(n *bubbleNode) bool { return n.name != metadata.LeaderNode(before) })]
		resume := follower.hangDisk()
		defer resume()
		took := c.await("the hung follower is evicted", func() bool { return len(c.state().Shard(id, 0).InSync) == 2 })
		if took > 2*diskhealth.MaxTolerance {
			c.t.Errorf("the eviction took %v", took)
		}
	}, func(c *bubbleCluster) { c.journalBudget = 1 << 30 }) // see withoutCheckpoints
}
