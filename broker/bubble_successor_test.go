package broker

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"shardstream/broker/storage/datadir"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
)

// TestBubbleOldCopyWaitsForARaftLeader_I18 starts an old copy beside one newer disk. The old copy must
// keep its metadata until the other voters have a raft leader, because they may never get one.
func TestBubbleOldCopyWaitsForARaftLeader_I18(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.ensureStream("s", 1)
		old, third := c.followers()[0], c.followers()[1]
		synctest.Wait() // so that no file changes while it is copied
		restore := old.copyData()
		old.killAndWait()
		bringUp(old) // in a new incarnation, which the copy lacks
		c.awaitHealthy()
		third.killAndWait()
		old.killAndWait()
		restore()
		time.Sleep(5 * time.Second) // until the raft leader has stepped down
		old.restart()
		old.expectErrors()
		time.Sleep(10 * time.Second)
		old.killAndWait()
		if held, err := raftfsm.HasState(old.dir + "/raft"); !held || err != nil {
			t.Fatal("the old copy has given up its metadata")
		}
		third.restart()
		old.restartAsNewServer("")
	})
}

// TestBubbleKilledWhileRefounding fails each durable step of a founder's move to the successor in
// turn. The next start must finish the move.
func TestBubbleKilledWhileRefounding(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.ensureStream("s", 1)
		n, request := c.nodes[0], &pb.RefoundRequest{SuccessorId: uuid.New().String(), Founder: true}
		recovery := n.broker().recovery
		request.DiskId = n.broker().identity.DiskID
		if _, err := recovery.Refound(t.Context(), request); err == nil {
			t.Fatal("a node leaves a cluster that has a raft leader")
		}
		c.nodes[1].killAndWait()
		c.nodes[2].killAndWait()
		n.expectErrors()
		c.await("the node accepts the order", func() bool { _, err := recovery.Refound(t.Context(), request); return err == nil })
		n.process.Wait()
		if !errors.Is(n.died(), ErrRestart) {
			t.Fatal(n.died())
		}
		restore := n.copyData()
		defer datadir.OnDurableStep.Store(nil)
		for last, killed := 1, true; killed; last++ {
			restore()
			restore = n.copyData()
			steps := 0
			kill := func(path string) error {
				if _, err := os.Stat(n.dir + "/" + successorOrderFile); err == nil && strings.HasPrefix(path, n.dir) {
					if steps++; steps == last {
						return errKilledThere
					}
				}
				return nil
			}
			datadir.OnDurableStep.Store(&kill)
			n.restart()
			n.expectErrors()
			c.await("the node is killed or up", func() bool { return n.died() != nil || n.broker() != nil })
			if killed = n.died() != nil; killed {
				n.killAndWait()
				n.restart()
				n.expectErrors()
				n.awaitUp()
			} else if last < 6 {
				t.Errorf("the move has only %d steps", last-1)
			}
			state := n.broker().meta.State()
			if shards := state.Shards(state.StreamByName("s").GetId()); state.Cluster().Id != request.SuccessorId || len(shards) != 4 || !metadata.AwaitsCopy(shards[0]) {
				t.Fatalf("killed at step %d: %v with %v", last, state.Cluster(), shards)
			}
			n.killAndWait()
		}
	})
}
