package broker

import (
	"os"
	"strings"
	"testing"
)

// cloneTo returns a machine with a copy of the node's disk.
func (n *bubbleNode) cloneTo(machine string) *bubbleNode {
	t := n.cluster.t
	clone := &bubbleNode{cluster: n.cluster, name: n.name, machine: machine, dir: t.TempDir(), disk: n.disk.Clone()}
	must(t, os.CopyFS(clone.dir, os.DirFS(n.dir)))
	makeDirs(t, clone.disk, clone.dir)
	return clone
}

func TestBubbleCopyGivesWayToRunningBroker_I28(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.awaitHealthy()
		n := c.follower()
		refused := func(clone *bubbleNode) {
			clone.start()
			defer clone.killAndWait()
			clone.expectErrors()
			c.await("the copy's start ends", func() bool { return clone.died() != nil || clone.broker() != nil })
			if err := clone.died(); err == nil || !strings.Contains(err.Error(), "already runs at "+n.machine) {
				c.t.Fatalf("the copy: %v", err)
			}
			c.awaitHealthy()
			must(c.t, n.died())
		}
		old := n.cloneTo("10.0.0.8")
		refused(n.cloneTo("10.0.0.7"))
		if seen := n.broker().group.DuplicateNodes(); len(seen) > 0 {
			c.t.Errorf("the copy has joined gossip: %v", seen)
		}

		n.killAndWait()
		n.machine = "10.0.0.9"
		bringUp(n)
		c.awaitHealthy()
		refused(old)
	})
}
