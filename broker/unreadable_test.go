package broker

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"shardstream/broker/control/recall"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Older releases have left intact replicas suspect.
func TestSuspectReplicaThatVerifiesIsServedAgain_I27(t *testing.T) {
	b := open(t, t.TempDir())
	defer closeBroker(t, b)
	s := streamNamed(t, b, "orders", 1)
	put(t, b, s, 0, "intact")
	mine := b.meta.State().Shard(s.Id, 0).Replicas[0]
	_, err := b.control.Propose(t.Context(), &pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{
		NodeId: mine.NodeId, Incarnation: b.meta.State().Broker(mine.NodeId).Incarnation, Replicas: []*pb.ReplicaRef{{StreamId: s.Id, ReplicaId: mine.Id}},
	}}})
	must(t, err)
	awaitRead(t, b, s, 0, "[intact]")
}

func TestLateMountOfTheJournal_I27(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	s := streamNamed(t, b, "orders", 1)
	put(t, b, s, 0, "intact")
	closeBroker(t, b)
	journal, away := filepath.Join(dir, "journal"), filepath.Join(t.TempDir(), "away")
	must(t, os.Rename(journal, away))
	if _, err := Open(t.Context(), Config{DataDir: dir, DefaultNodeID: "test", Lone: true}); !errors.Is(err, stream.Unavailable) {
		t.Fatalf("without journal/: %v", err)
	}
	must(t, errors.Join(os.RemoveAll(journal), os.Rename(away, journal)))
	b = open(t, dir)
	defer closeBroker(t, b)
	awaitRead(t, b, s, 0, "[intact]")
}

func TestBubbleUnreadableJournal_I27(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		time.Sleep(recall.SaveEvery + time.Second) // until the node has saved that it has peers
		n := c.follower()
		n.killAndWait()
		n.disk.FailIf(func(op, name string) error {
			if op == "read" && strings.Contains(name, "/J-") {
				return unix.EIO
			}
			return nil
		})
		n.restart()
		n.expectErrors()
		c.await("the start fails", func() bool { return errors.Is(n.died(), stream.Unavailable) })

		// If only sectors stay bad, the other brokers repair the replicas.
		n.disk.FailIf(nil)
		for name := range n.disk.Files() {
			for page := int64(8); page < 16 && strings.Contains(name, "/J-"); page++ {
				n.disk.BreakBlock(name, page*4096)
			}
		}
		n.restart()
		n.expectErrors()
		n.awaitUp()
		if len(n.broker().records.Recovery().Corruption) == 0 {
			t.Error("the bad sectors have damaged nothing")
		}
		c.await("the damage is repaired", func() bool { return len(n.broker().records.Corruption()) == 0 && c.healthy() })
		l.expectWritesWithin(time.Now(), afterRestart)
	})
}

// A single node whose journal has lost a whole replica must still have a loss to accept.
func TestWhollyLostReplicaCanBeGivenUp(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	s := streamNamed(t, b, "orders", 1)
	put(t, b, s, 0, "lost")
	closeBroker(t, b)
	must(t, os.WriteFile(filepath.Join(dir, "journal", "J-000000000001.log"), make([]byte, 4096), 0o644))
	closeBroker(t, open(t, dir))
	b = open(t, dir)
	listed, err := b.Cluster().ListDamage(t.Context(), &pb.ListDamageRequest{})
	must(t, err)
	_, err = b.Cluster().AcceptDamage(t.Context(), &pb.AcceptDamageRequest{By: "test", Damage: listed.Damage})
	must(t, err)
	awaitRead(t, b, s, 0, "[]")
	mustStore(t, put(t, b, s, 0, "new"), listed.Damage[0].End)
	awaitRead(t, b, s, 0, "[new]")
	closeBroker(t, b)
}
