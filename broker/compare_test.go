package broker

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"shardstream/broker/control/controller"
	"shardstream/broker/membership/link"
	pb "shardstream/proto/shardstream/v1"
)

// plantDifference kills the node, and changes a tag in its raft log. The entry keeps a valid checksum,
// like an entry that only this node has applied.
func (n *bubbleNode) plantDifference() {
	c := n.cluster
	c.t.Helper()
	added := c.propose(&pb.Command{Op: &pb.Command_AddTags{AddTags: &pb.AddTags{
		StreamId: c.state().Streams()[0].Id, Tags: map[string]string{"owner": "right"}, Limit: 50,
	}}})
	c.await("the node has the tag", func() bool { return n.broker().meta.State().Index() >= added.Index })
	n.killAndWait()
	store, err := raftboltdb.NewBoltStore(filepath.Join(n.dir, "raft", "raft.db"))
	must(c.t, err)
	var entry raft.Log
	must(c.t, store.GetLog(added.Index, &entry))
	entry.Data = bytes.Replace(entry.Data, []byte("right"), []byte("wrong"), 1)
	sealed := append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, entry.Index), entry.Term), byte(entry.Type))
	binary.BigEndian.PutUint32(entry.Extensions[1:], crc32.Checksum(append(sealed, entry.Data...), crc32.MakeTable(crc32.Castagnoli)))
	must(c.t, store.StoreLog(&entry))
	must(c.t, store.Close())
}

func (n *bubbleNode) metadataCheck() *pb.MetadataCheck {
	n.cluster.t.Helper()
	status, err := n.broker().Cluster().NodeStatus(context.Background(), &pb.NodeStatusRequest{})
	must(n.cluster.t, err)
	return status.MetadataCheck
}

// TestBubbleMetadataDiffers_I26 follows a broker with wrong metadata from the report to the cure.
func TestBubbleMetadataDiffers_I26(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		l.slow.Store(true)
		n := c.follower()
		n.plantDifference()
		n.restart()
		n.expectErrors()
		n.awaitUp()
		if took := c.await("the node is outvoted", func() bool { return n.broker().comparer.Last().Outvoted }); took > 5*time.Second {
			t.Errorf("the node has noticed the difference only %v after its start", took)
		}
		for range 4 { // the node gets the raft leadership at least once, because a stopped leader has only one other successor
			_ = c.raftLeader().broker().meta.TransferLeadership(context.Background())
			time.Sleep(3 * time.Second)
			if c.raftLeader() == n {
				t.Fatal("the node keeps the raft leadership")
			}
		}
		state := c.raftLeader().broker().meta.State()
		if b := state.Broker(n.name); b.State != pb.BrokerState_BROKER_STATE_FENCED || n.broker().host.Leading() > 0 {
			t.Errorf("the node is %v, and leads %d shards", b.State, n.broker().host.Leading())
		}
		if !n.broker().cluster.leaderless() || n.broker().CheckMetadata() == nil {
			t.Error("gateways keep watching the node, or it is ready")
		}
		if got := n.metadataCheck(); !got.Outvoted || len(got.DiffersFrom) != 2 {
			t.Errorf("the node reports %v", got)
		}
		l.awaitWrites(time.Now())

		n.join()
		n.awaitUp()
		c.awaitHealthy()
		cured := c.state().Index()
		c.await("all nodes agree", func() bool {
			for _, o := range c.nodes {
				if got := o.broker().comparer.Last(); got.Index < cured || len(got.DiffersFrom) > 0 {
					return false
				}
			}
			return true
		})
	})
}

// TestBubbleMetadataDiffersWithoutMajority checks that two voters report a difference and keep
// working, because neither knows which of them is wrong.
func TestBubbleMetadataDiffersWithoutMajority(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.ensureStream("s", 2)
		leader, wrong, down := c.raftLeader(), c.followers()[0], c.followers()[1]
		leader.expectErrors()
		wrong.plantDifference()
		down.killAndWait()
		wrong.restart()
		wrong.expectErrors()
		wrong.awaitUp()
		for _, n := range []*bubbleNode{leader, wrong} {
			c.await(n.name+" reports the difference", func() bool { return len(n.broker().comparer.Last().DiffersFrom) == 1 })
			if n.metadataCheck().Outvoted {
				t.Errorf("%s is outvoted by one voter", n.name)
			}
		}
		down.restart()
		down.expectErrors()
		c.await("the third voter decides", func() bool {
			return wrong.broker().comparer.Last().Outvoted && len(leader.broker().comparer.Last().DiffersFrom) == 0
		})
	})
}

// TestBubbleIdleBrokersCompare checks that the comparison needs neither puts nor commands, and that
// a broker has no digest for another release.
func TestBubbleIdleBrokersCompare(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		n := c.follower().broker()
		time.Sleep(2 * controller.NoteEvery) // until the metadata has the journals' last frames
		last := c.state().Index()
		if took := c.await("a new comparison", func() bool { return n.comparer.Last().Index > last }); took > controller.SampleEvery+link.HeartbeatEvery {
			t.Errorf("the next comparison took %v", took)
		}
		for release, want := range map[string]bool{n.comparer.Release(): true, "another": false} {
			digest, err := n.comparer.DigestAt(context.Background(), &pb.DigestRequest{Index: n.comparer.Last().Index, Release: release})
			if err != nil || (len(digest) > 0) != want {
				t.Errorf("release %q gets the digest %x, %v", release, digest, err)
			}
		}
	})
}
