package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestBubbleStalledLeaderIsCritical cuts the links between a shard's brokers. All of them still reach the raft leader.
func TestBubbleStalledLeaderIsCritical(t *testing.T) {
	for _, name := range []string{"a put waits", "a new leader compares"} {
		t.Run(name, func(t *testing.T) {
			inBubbleCluster(t, 5, func(c *bubbleCluster) {
				var s *pb.Stream
				for i := 0; s == nil || metadata.ReplicaOn(c.state().Shard(s.Id, 0), stream.NodeID(c.raftLeader().name)) != nil; i++ {
					c.ensureStream(fmt.Sprint("s", i), 1)
					s = c.state().StreamByName(fmt.Sprint("s", i))
				}
				c.putTo(s.Id, "old")
				c.awaitSpare(1)
				leader, next, third := c.members(s.Id)
				setCut := func(cut bool) {
					c.net.setCut(leader.machine, next.machine, cut)
					c.net.setCut(leader.machine, third.machine, cut)
					c.net.setCut(next.machine, third.machine, cut)
				}
				expect := func(after time.Duration, want bool) {
					c.t.Helper()
					time.Sleep(after)
					got := health.Examine(c.view()).Findings
					if want != slices.ContainsFunc(got, func(f health.Finding) bool {
						return f.Severity == health.Critical && strings.Contains(f.What, s.Name+"/") && strings.Contains(f.Do, "it waits for n")
					}) {
						c.t.Errorf("want a stall: %v; the findings are %+v", want, got)
					}
				}
				expect(15*time.Second, false)
				setCut(true)
				if name == "a put waits" {
					ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
					defer cancel()
					_, _ = leader.broker().Data().Append(ctx, &pb.AppendRequest{Batches: []*pb.ShardBatch{{
						Shard: &pb.ShardRef{StreamId: s.Id}, Batch: newBubbleBatch(stream.ShardID{Stream: stream.StreamID(s.Id)}, [16]byte{1}, "waits"),
					}}})
				} else {
					leader.kill()
				}
				expect(5*time.Second, false)
				expect(20*time.Second, true)
				setCut(false)
				c.putTo(s.Id, "new")
				expect(0, false)
			}, withTwo)
		})
	}
}
