package broker

import (
	"slices"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// connections returns the number of open connections between two machines.
func (n *bubbleNet) connections(a, b string) (count int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.local == a && c.remote == b {
			count++
		}
	}
	return count
}

func TestBubbleOnlyPartnersHaveReplicationStreams(t *testing.T) {
	inBubbleCluster(t, 5, func(c *bubbleCluster) {
		const streamsOfAPair = 4 // two lanes in each direction
		// Raft's connections all lead to its leader, so they do not matter between the others.
		count := func() map[[2]string]int {
			time.Sleep(25 * time.Second) // the brokers have compared their metadata
			counts, others := make(map[[2]string]int), c.followers()
			for i, a := range others {
				for _, b := range others[:i] {
					counts[[2]string{a.name, b.name}] = c.net.connections(a.machine, b.machine)
				}
			}
			return counts
		}
		time.Sleep(12 * time.Second) // all five nodes become voters
		without := count()

		c.ensureStream("s", 1)
		c.awaitHealthy()
		id := c.state().StreamByName("s").Id
		lacksReplica := func(node string) bool { return metadata.ReplicaOn(c.state().Shard(id, 0), stream.NodeID(node)) == nil }
		for pair, n := range count() {
			want := without[pair] + streamsOfAPair
			if slices.ContainsFunc(pair[:], lacksReplica) {
				want = without[pair]
			}
			if n != want {
				c.t.Errorf("beside one shard, %v have %d connections, want %d", pair, n, want)
			}
		}

		propose(c.t, c.raftLeader().broker(), &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s"}}})
		for pair, n := range count() {
			if n != without[pair] {
				c.t.Errorf("after the shard's deletion, %v have %d connections, want %d", pair, n, without[pair])
			}
		}
	})
}
