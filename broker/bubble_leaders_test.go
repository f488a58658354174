package broker

import (
	"testing"
	"time"
)

func withLeadersByLoad(c *bubbleCluster) { c.leadersByLoad = true }

// leaders returns the nodes that lead shards of the load's stream.
func (l *bubbleLoad) leaders() (nodes []*bubbleNode) {
	for _, n := range l.c.nodes {
		if len(leads(l.c.state(), l.stream.Id, n.name)) > 0 {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// TestBubbleLeadersFollowTheLoad kills the one leader of a light group, and then makes its successor busy.
func TestBubbleLeadersFollowTheLoad(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		if n := len(l.leaders()); n != 1 {
			t.Fatalf("a new stream has %d leaders", n)
		}
		first, fault := l.leaders()[0], time.Now()
		first.kill()
		l.expectWritesWithin(fault, afterKill+raftKill)
		bringUp(first)
		c.awaitHealthy()
		epochs := countShards(c.state()).epochs
		time.Sleep(7 * time.Second) // longer than a returned broker waits for leaderships
		if n, moves := len(l.leaders()), countShards(c.state()).epochs-epochs; n != 1 || moves > 0 {
			t.Fatalf("after the restart, there are %d leaders and %d more moves", n, moves)
		}
		burst := time.Now()
		l.leaders()[0].usedCores.Store(2)
		c.await("all nodes lead", func() bool { return len(l.leaders()) == 3 })
		if took := time.Since(burst); took > 5*time.Second {
			t.Errorf("the leaders spread after %v", took)
		}
	}, withLeadersByLoad)
}
