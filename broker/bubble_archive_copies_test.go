package broker

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/replication/archive"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// locations gives each node its own --archive. The location "" stands for none.
type locations struct {
	after   time.Duration
	buckets map[string]*memBucket
	first   string   // of the nodes that were not moved
	moved   sync.Map // by node
}

func newLocations(first string, after time.Duration) *locations {
	return &locations{after: after, first: first, buckets: map[string]*memBucket{"old": {}, "new": {}}}
}

func (l *locations) option(c *bubbleCluster) {
	c.archive = func(node string) archive.Config {
		at, _ := l.moved.LoadOrStore(node, l.first)
		if at == "" {
			return archive.Config{}
		}
		return archive.Config{Bucket: l.buckets[at.(string)], Location: at.(string), After: l.after, ChunkBytes: 1100}
	}
}

// copy adds the objects of the old location to the new one.
func (l *locations) copy() {
	from, to := l.buckets["old"], l.buckets["new"]
	from.edit(func() { to.edit(func() { maps.Copy(to.objects, from.objects) }) })
}

// move restarts the nodes with another location, one after the other.
func (l *locations) move(to string, nodes ...*bubbleNode) {
	for _, n := range nodes {
		l.moved.Store(n.name, to)
		n.killAndWait()
		bringUp(n)
		n.cluster.awaitHealthy()
	}
}

// TestBubbleArchiveRollingMove_T1 moves the archive one broker at a time. No record may leave the disks
// while the brokers have different copies.
func TestBubbleArchiveRollingMove_T1(t *testing.T) {
	t.Parallel()
	l := newLocations("old", testLocalTime)
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(25, time.Millisecond)
		a.awaitTrimmed(15)
		time.Sleep(testLocalTime)
		l.copy()
		archived := int(metadata.ArchivedEnd(a.meta()))
		for _, n := range c.nodes[:2] {
			l.move("new", n)
			a.add(25, time.Millisecond)
			time.Sleep(3 * testLocalTime)
			if _, high := a.logStarts(); high > archived {
				c.t.Fatalf("a log begins at %d, but only one copy has the records from %d on", high, archived)
			}
		}
		for _, n := range c.nodes {
			a.awaitProblem(n, "not copies of it")
		}
		if _, err := a.check(false); err == nil {
			c.t.Error("an operator can give up chunks that another location may have")
		}
		other := &pb.FindStampRequest{Key: "stamps/other/1_0000000000000001_n1.stamp"}
		if r, err := c.nodes[0].broker().Data().FindStamp(a.ctx, other); err == nil {
			c.t.Errorf("another cluster gets the answer %v, which stops its uploads", r)
		}
		l.move("new", c.nodes[2])
		a.awaitTrimmed(60)
		a.expect(0)
		l.move("", c.nodes[2])
		a.awaitProblem(c.nodes[2], "--archive new,")
	}, l.option)
}

// TestBubbleArchiveMoveLacksChunks_T1 moves to a copy that lacks the newest chunks. The leader stores
// them again while its log has their records. Otherwise it reports them, although nobody reads.
func TestBubbleArchiveMoveLacksChunks_T1(t *testing.T) {
	t.Parallel()
	l := newLocations("old", time.Minute)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a, n := c.archivedShard(), c.nodes[0]
		a.add(15, time.Millisecond)
		a.awaitTrimmed(15)
		l.copy()
		a.add(35, time.Millisecond)
		c.await("the full chunks are archived", func() bool { time.Sleep(time.Second); return metadata.ArchivedEnd(a.meta()) >= 35 })
		l.move("new", n)
		a.awaitTrimmed(50)
		a.expect(0)

		a.add(25, time.Millisecond)
		c.await("the full chunks are archived", func() bool { time.Sleep(time.Second); return metadata.ArchivedEnd(a.meta()) >= 65 })
		b, complete, archived := l.buckets["new"], map[string][]byte(nil), metadata.ArchivedEnd(a.meta())
		b.edit(func() { complete, b.objects = b.objects, l.buckets["old"].objects }) // as after a remount
		a.awaitProblem(n, "copy the rest")
		time.Sleep(2 * time.Minute)
		if _, high := a.logStarts(); high != 50 {
			c.t.Errorf("the log begins at %d, but the bucket lacks the records from 50 on", high)
		}
		if end := metadata.ArchivedEnd(a.meta()); end != archived {
			c.t.Errorf("the archive has grown to %d, which hides the missing chunks from the next leader", end)
		}
		b.edit(func() { maps.Copy(b.objects, complete) })
		a.awaitTrimmed(75)
		a.expect(0)
	}, l.option)
}

func (a *archived) deleteStream() {
	propose(a.c.t, a.c.nodes[0].broker(), &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s"}}})
}

// TestBubbleArchiveCopyOfDisks_T4 starts a copy of the disks after the original has continued. The copy
// must change no chunk, and object.
func TestBubbleArchiveCopyOfDisks_T4(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a, n := c.archivedShard(), c.nodes[0]
		a.add(15, 0)
		a.awaitTrimmed(15)
		n.killAndWait()
		startCopy := n.copyData()
		bringUp(n)
		time.Sleep(time.Second)
		n.killAndWait()
		chunks := b.keys("chunks/")
		startCopy()
		bringUp(n)
		a.add(25, 0)
		time.Sleep(2 * time.Minute)
		a.expect(0)
		a.deleteStream()
		time.Sleep(2 * time.Hour)
		if now := b.keys("chunks/"); !slices.Equal(now, chunks) {
			c.t.Fatalf("the copy has changed the chunks from %v to %v", chunks, now)
		}
		a.awaitProblem(n, "a copy of this cluster's disks has written")
		if len(b.keys("stamps/"+c.state().Cluster().Id+"/objection")) != 1 {
			c.t.Errorf("the copy has not objected: %v", b.keys("stamps/"))
		}
	}, withArchive(b, time.Minute))
}

// TestBubbleArchiveObjection_T4 checks that a cluster deletes nothing while a copy of its disks objects,
// but keeps uploading, and that it continues when the copy has stopped.
func TestBubbleArchiveObjection_T4(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a, n := c.archivedShard(), c.nodes[0]
		copyRuns, stopCopy := context.WithCancel(a.ctx)
		defer stopCopy()
		objection := "stamps/" + c.state().Cluster().Id + "/objection"
		a.running.Go(func() {
			for ; copyRuns.Err() == nil; time.Sleep(10 * time.Second) {
				_ = b.Put(copyRuns, objection, []byte("x"))
			}
		})
		a.add(15, 0)
		a.awaitTrimmed(15)
		a.awaitProblem(n, "stop the copy")
		a.deleteStream()
		time.Sleep(2*time.Hour + time.Minute)
		if len(b.keys("chunks/")) != 2 {
			c.t.Fatalf("the bucket has %v", b.keys(""))
		}
		stopCopy()
		time.Sleep(2 * time.Hour)
		if left, problem := b.keys("chunks/"), n.broker().host.Archive.Status().Problem; len(left) > 0 || problem != "" || len(b.keys("stamps/")) != 1 {
			c.t.Errorf("the bucket has %v, and the problem is %q", b.keys(""), problem)
		}
	}, withArchive(b, 4*time.Minute))
}

// TestBubbleArchiveOlderMetadata_T3 recovers a cluster from metadata that does not know the archive.
func TestBubbleArchiveOlderMetadata_T3(t *testing.T) {
	t.Parallel()
	l := newLocations("", testLocalTime)
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		a, oldRaft := c.archivedShard(), c.t.TempDir()
		a.add(35, time.Millisecond)
		synctest.Wait()
		must(c.t, os.CopyFS(oldRaft, os.DirFS(c.nodes[0].dir+"/raft")))
		l.move("old", c.nodes...)
		a.awaitTrimmed(20)
		a.refound(oldRaft)
		a.expect(0)
	}, l.option)
}

// TestBubbleArchiveOrdinaryLife_T4 checks that no ordinary event looks like a copy of the bucket or of the disks.
func TestBubbleArchiveOrdinaryLife_T4(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		a := c.archivedShard()
		continues := func(after string) {
			c.awaitHealthy()
			next := len(a.times)
			a.add(25, 0)
			a.awaitTrimmed(next + 1)
			for _, n := range c.nodes {
				if problem := n.broker().host.Archive.Status().Problem; problem != "" {
					c.t.Fatalf("after %s, %s reports: %s", after, n.name, problem)
				}
			}
		}
		continues("the start")

		for _, step := range []string{"put", "put done"} {
			n, stamping := a.leaderNode(), make(chan struct{})
			reached := sync.OnceFunc(func() { close(stamping) })
			b.setFault(func(ctx context.Context, op, key string) error {
				if op == step && strings.HasSuffix(key, n.name+".stamp") {
					reached()
					<-ctx.Done()
				}
				return ctx.Err()
			})
			a.add(25, 0)
			<-stamping
			n.killAndWait()
			b.setFault(nil)
			bringUp(n)
			continues("a crash at the stamp's " + step)
		}

		n := a.leaderNode()
		n.join()
		n.expectErrors()
		n.awaitUp()
		continues("a new disk")

		b.setFault(func(ctx context.Context, op, _ string) error {
			if !strings.HasSuffix(op, " done") {
				_ = wait.For(ctx, 6*time.Second)
			}
			return ctx.Err()
		})
		a.add(25, 0)
		time.Sleep(time.Minute)
		continues("the bucket has become slow")
	}, withArchive(b, testLocalTime))
}
