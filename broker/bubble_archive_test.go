package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"shardstream/broker/membership/link"
	"shardstream/broker/replication/archive"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/bucket"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/datadir"
	"shardstream/test/harness/form"
	"shardstream/test/harness/mutants"
)

// memBucket is a bucket in memory that can fail.
type memBucket struct {
	mu      sync.Mutex
	objects map[string][]byte
	// fault runs before and after each call. op is "put", "get", "list" or "delete", or that and " done".
	fault func(ctx context.Context, op, key string) error
}

var errBucket = errors.New("the bucket is down")

func (b *memBucket) setFault(f func(ctx context.Context, op, key string) error) {
	b.edit(func() { b.fault = f })
}

func (b *memBucket) edit(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.objects == nil {
		b.objects = make(map[string][]byte)
	}
	f()
}

func (b *memBucket) call(ctx context.Context, op, key string, f func()) error {
	var fault func(context.Context, string, string) error
	if b.edit(func() { fault = b.fault }); fault == nil {
		b.edit(f)
		return nil
	}
	if err := fault(ctx, op, key); err != nil {
		return err
	}
	b.edit(f)
	return fault(ctx, op+" done", key)
}

func (b *memBucket) Put(ctx context.Context, key string, content []byte) error {
	return b.call(ctx, "put", key, func() { b.objects[key] = slices.Clone(content) })
}

func (b *memBucket) Get(ctx context.Context, key string) (content []byte, err error) {
	if err = b.call(ctx, "get", key, func() { content = b.objects[key] }); err == nil && content == nil {
		err = errors.New("no such key")
	}
	return content, err
}

func (b *memBucket) Delete(ctx context.Context, key string) error {
	return b.call(ctx, "delete", key, func() { delete(b.objects, key) })
}

func (b *memBucket) List(ctx context.Context, prefix string) (objects []bucket.Object, err error) {
	err = b.call(ctx, "list", prefix, func() {
		for key, content := range b.objects {
			if strings.HasPrefix(key, prefix) {
				objects = append(objects, bucket.Object{Key: key, Size: int64(len(content))})
			}
		}
	})
	for i := memPage; i < len(objects) && err == nil; i += memPage {
		err = b.call(ctx, "list", prefix, func() {})
	}
	return objects, err
}

// memPage is short, so that small tests need several pages.
const memPage = 5

func (b *memBucket) ListPage(ctx context.Context, prefix, after string) (objects []bucket.Object, _ error) {
	keys, err := b.ListAfter(ctx, prefix, after)
	for _, key := range keys {
		b.edit(func() { objects = append(objects, bucket.Object{Key: key, Size: int64(len(b.objects[key]))}) })
	}
	return objects, err
}

func (b *memBucket) ListAfter(ctx context.Context, prefix, after string) ([]string, error) {
	keys := slices.DeleteFunc(b.keys(prefix), func(key string) bool { return key <= after })
	return keys[:min(len(keys), memPage)], b.call(ctx, "list", prefix, func() {})
}

func (b *memBucket) keys(prefix string) (keys []string) {
	b.edit(func() { keys = slices.Sorted(maps.Keys(b.objects)) })
	return slices.DeleteFunc(keys, func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

const testLocalTime = 2 * time.Second

// withArchive sets one bucket for all nodes. A chunk has about ten of the tests' records.
func withArchive(b *memBucket, after time.Duration) func(*bubbleCluster) {
	return func(c *bubbleCluster) {
		c.archive = func(string) archive.Config {
			return archive.Config{Bucket: b, Location: "the bucket", After: after, ChunkBytes: 1100, CacheBytes: 20_000}
		}
	}
}

// archived is one shard, and the records that a test has put into it.
type archived struct {
	*bubbleLoad
	shard  *bubbleShard
	ref    *pb.ShardRef
	values []string // by offset
	times  []int64  // when each record was put, Unix ms
}

func (c *bubbleCluster) archivedShard() *archived {
	c.ensureStream("s", 1)
	l := &bubbleLoad{c: c, stream: c.state().StreamByName("s"), conns: link.NewConns(c.net.dialer(bubbleClientMachine))}
	l.ctx, l.stop = context.WithCancel(context.Background())
	c.loads = append(c.loads, l)
	c.awaitHealthy()
	return &archived{bubbleLoad: l, shard: &bubbleShard{put: make(map[string]*bubblePut)}, ref: &pb.ShardRef{StreamId: l.stream.Id}}
}

func (a *archived) add(records int, pause time.Duration) {
	for range records {
		value := fmt.Sprint(len(a.shard.put))
		request := a.shard.newRequest(value, bubblePut{})
		a.times, a.values = append(a.times, time.Now().UnixMilli()), append(a.values, value)
		a.c.await("a put is acknowledged", func() bool { _, ok := a.put(a.shard, value, request, true); return ok })
		time.Sleep(pause)
	}
}

func (a *archived) meta() *pb.Shard { return a.c.state().Shard(a.stream.Id, 0) }

func (a *archived) key(replica uint64) stream.ReplicaKey {
	return stream.ReplicaKey{Shard: stream.ShardID{Stream: stream.StreamID(a.stream.Id)}, Replica: stream.ReplicaID(replica)}
}

// logStarts returns the lowest and the highest start of the shard's logs on running nodes.
func (a *archived) logStarts() (low, high int) {
	low = len(a.times)
	for _, r := range a.meta().Replicas {
		if b := a.c.node(r.NodeId).broker(); b != nil {
			start := int(b.records.Replica(a.key(r.Id)).Start())
			low, high = min(low, start), max(high, start)
		}
	}
	return low, high
}

func (a *archived) awaitTrimmed(offset int) {
	a.c.t.Helper()
	a.c.await(fmt.Sprint("all logs begin at ", offset), func() bool {
		time.Sleep(100 * time.Millisecond)
		low, _ := a.logStarts()
		return low >= offset
	})
}

// read returns the offsets of the records that one read returns.
func (a *archived) read(from int) (r *pb.ReadResponse, offsets []int, err error) {
	err = a.atLeader(a.shard, func(ctx context.Context, data pb.DataClient) (err error) {
		if r, err = data.Read(ctx, &pb.ReadRequest{Shard: a.ref, Offset: uint64(from), MaxRecords: 7, MaxBytes: 1 << 20}); err == nil && r.Error != 0 {
			err = stream.WithReason(stream.Errorf(stream.Kind(r.Error), "", "%s", r.Detail), stream.Reason(r.Reason))
		}
		return err
	})
	for _, b := range r.GetBatches() {
		for o, record := range stream.Batch(b).Records() {
			if offsets = append(offsets, int(o)); int(o) >= len(a.values) || string(record.Data) != a.values[o] {
				a.c.t.Errorf("offset %d has the record %s (T3)", o, record.Data)
			}
		}
	}
	return r, offsets, err
}

// expect reads the shard from its beginning, and wants all records from an offset on.
func (a *archived) expect(first int) {
	a.c.t.Helper()
	for from, want := 0, first; want < len(a.times); from = want {
		var r *pb.ReadResponse
		var offsets []int
		a.c.await("a read succeeds", func() bool {
			var err error
			r, offsets, err = a.read(from)
			time.Sleep(10 * time.Millisecond)
			return err == nil && !r.Settling
		})
		if len(offsets) == 0 || max(from, int(r.LogStart)) != want {
			a.c.t.Fatalf("a read from %d returns %v and the start %d, want offset %d", from, offsets, r.LogStart, want)
		}
		for _, o := range offsets {
			if want++; o != want-1 {
				a.c.t.Fatalf("a read from %d returns %v, want offset %d", from, offsets, want-1)
			}
		}
	}
}

func (a *archived) expectRefusal(from int, why string) {
	a.c.t.Helper()
	if r, offsets, err := a.read(from); stream.KindOf(err) != stream.Unavailable || !strings.Contains(err.Error(), why) {
		a.c.t.Fatalf("a read from %d returns %v, the start %d and %v, want a retryable error with %q", from, offsets, r.GetLogStart(), err, why)
	}
}

func (a *archived) locate(p pb.Position, ms int64) (offset int) {
	a.c.t.Helper()
	must(a.c.t, a.atLeader(a.shard, func(ctx context.Context, data pb.DataClient) error {
		r, err := data.Locate(ctx, &pb.LocateRequest{Shard: a.ref, Position: p, TimeMs: ms})
		if offset = int(r.GetOffset()); err == nil && r.Error != 0 {
			err = errors.New(r.Detail)
		}
		return err
	}))
	return offset
}

func (a *archived) leaderNode() *bubbleNode { return a.c.node(a.leader(0)) }

// moveLeader makes a node lead the shard.
func (a *archived) moveLeader(to *bubbleNode) {
	a.c.t.Helper()
	shard := a.meta()
	replica := metadata.ReplicaOn(shard, stream.NodeID(to.name))
	move := &pb.ReplicaChange{StreamId: shard.StreamId, Shard: shard.Number, Version: shard.Version, ReplicaId: replica.Id}
	command := &pb.Command{Op: &pb.Command_MoveLeaders{MoveLeaders: &pb.MoveLeaders{Moves: []*pb.ReplicaChange{move}}}}
	if _, err := a.c.raftLeader().broker().meta.Propose(a.c.t.Context(), command); err != nil {
		a.c.t.Fatal(err)
	}
	a.c.await("the leader has moved", func() bool { time.Sleep(100 * time.Millisecond); return a.leaderNode() == to })
}

func (a *archived) awaitProblem(n *bubbleNode, text string) {
	a.c.t.Helper()
	a.c.await(n.name+" reports: "+text, func() bool {
		time.Sleep(100 * time.Millisecond)
		return strings.Contains(n.broker().host.Archive.Status().GetProblem(), text)
	})
}

// TestBubbleArchiveReaders_T3 checks each kind of reader on a shard that is partly archived, and then wholly.
func TestBubbleArchiveReaders_T3(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(205, 10*time.Millisecond)
		version := a.meta().Version
		for _, trimmed := range []int{190, 205} {
			a.awaitTrimmed(trimmed)
			a.expect(0)
			for o, ms := range a.times {
				if got := a.locate(pb.Position_POSITION_AT_TIME, ms); got != o {
					c.t.Fatalf("the time of offset %d is at %d", o, got)
				}
			}
			if got := a.locate(pb.Position_POSITION_TRIM_HORIZON, 0); got != 0 {
				c.t.Errorf("the oldest record is %d", got)
			}
		}
		if n := len(b.keys("chunks/")); n > 25 || a.meta().Version != version {
			c.t.Errorf("%d chunks, and the shard's version went from %d to %d", n, version, a.meta().Version)
		}
		node := c.nodes[0].broker()
		p, err := node.Data().Progress(a.ctx, &pb.ProgressRequest{Shards: []*pb.ProgressQuery{{Shard: a.ref, Offsets: []uint64{55}}}})
		must(c.t, err)
		if s := p.Shards[0]; s.Start != 0 || s.Readers[0].ArrivalMs > a.times[55] || s.Readers[0].ArrivalMs < a.times[45] {
			c.t.Errorf("the progress is %v, but the record arrived at %d", s, a.times[55])
		}
		// A queue learns from the marks which records have expired.
		_ = node.host.WatchMarks(a.ctx, a.stream.Id, func(e *pb.MarksEvent) error {
			if m := e.Marks[0]; m.LogStart != 0 || m.HighWatermark != 205 {
				c.t.Errorf("the mark is %v", m)
			}
			return context.Canceled
		})
		a.running.Go(func() { a.followTail(a.shard) })
		c.await("the tail has all records", func() bool {
			a.shard.mu.Lock()
			defer a.shard.mu.Unlock()
			return len(a.shard.tailed) == 205
		})
	}, withArchive(b, testLocalTime))
}

// TestBubbleArchiveFailovers_T1 kills the leader at each step, with a bucket that fails and loses answers.
func TestBubbleArchiveFailovers_T1(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		a := c.archivedShard()
		for _, step := range []string{"put", "put done", "list done", "trim"} {
			victim, reached, uploaded := a.leaderNode(), make(chan struct{}), make(chan struct{})
			reach, upload := sync.OnceFunc(func() { close(reached) }), sync.OnceFunc(func() { close(uploaded) })
			a.add(25, time.Millisecond)
			b.setFault(func(ctx context.Context, op, key string) error {
				if strings.HasPrefix(key, "stamps/") {
					return nil
				} else if op == "put done" {
					upload()
				}
				select {
				case <-uploaded:
				default:
					if step == "list done" { // the check of the marker between upload and commit
						return nil
					}
				}
				if op == step {
					reach()
					_ = wait.For(ctx, time.Second)
					return errBucket
				}
				return nil
			})
			if a.add(25, time.Millisecond); step == "trim" {
				a.awaitTrimmed(len(a.times) - 20)
			} else {
				<-reached
				time.Sleep(100 * time.Millisecond)
			}
			if _, high := a.logStarts(); high > int(metadata.ArchivedEnd(a.meta())) {
				c.t.Fatalf("a log begins at %d, after the archived end (T1)", high)
			}
			victim.cutPower(1, false)
			a.add(15, 200*time.Millisecond)
			b.setFault(nil)
			bringUp(victim)
			c.awaitHealthy()
			a.expect(0)
		}
		a.awaitTrimmed(len(a.times) - 20)
		a.expect(0)
	}, withArchive(b, testLocalTime))
}

// TestBubbleArchiveDeposedLeader lets a leader finish its upload after another leader has archived the same records.
func TestBubbleArchiveDeposedLeader(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		a := c.archivedShard()
		old, first, resume := a.leaderNode(), make(chan struct{}, 1), make(chan struct{})
		a.add(4, 0)
		b.setFault(func(_ context.Context, op, key string) error {
			if op == "put" && strings.HasPrefix(key, "chunks/") {
				b.setFault(nil)
				first <- struct{}{}
				<-resume
			}
			return nil
		})
		<-first
		old.stall(true)
		old.expectErrors()
		a.add(40, time.Millisecond)
		c.await("the next leader has archived", func() bool { return metadata.ArchivedEnd(a.meta()) >= 30 })
		old.stall(false)
		close(resume)
		c.awaitHealthy()
		a.awaitTrimmed(25)
		a.expect(0)
	}, withArchive(b, testLocalTime))
}

// TestBubbleArchiveNewReplicaAndReshard checks that a new disk copies no archived records, and that a closed
// shard is archived to its end.
func TestBubbleArchiveNewReplicaAndReshard(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(55, time.Millisecond)
		c.reshard(&pb.Reshard{StreamId: a.stream.Id, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: 2})
		a.awaitTrimmed(55)
		fresh := a.leaderNode()
		fresh.join()
		c.await("the new disk is in sync", func() bool {
			r := metadata.ReplicaOn(a.meta(), stream.NodeID(fresh.name))
			return c.healthy() && r.GetId() > 3 && slices.Contains(a.meta().InSync, r.Id)
		})
		a.moveLeader(fresh)
		a.expect(0)
		if n := fresh.broker().records.Stats().Appends; n != 0 {
			c.t.Errorf("the new disk has copied %d batches", n)
		}
	}, withArchive(new(memBucket), testLocalTime))
}

// TestBubbleArchiveHalfOn_T1 has a broker with another bucket, and then one without a bucket.
func TestBubbleArchiveHalfOn_T1(t *testing.T) {
	t.Parallel()
	b, other := new(memBucket), new(memBucket)
	var mu sync.Mutex
	configs := make(map[string]archive.Config)
	configure := func(node string, b bucket.Bucket) {
		mu.Lock()
		defer mu.Unlock()
		configs[node] = archive.Config{Bucket: b, After: testLocalTime, ChunkBytes: 1100}
	}
	configure("n1", b)
	configure("n2", b)
	configure("n3", other)
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(50, time.Millisecond)
		time.Sleep(5 * testLocalTime)
		a.awaitProblem(a.leaderNode(), "--archive")
		if _, high := a.logStarts(); high != 0 {
			c.t.Fatalf("a log begins at %d", high)
		}
		restart := func(n *bubbleNode, b bucket.Bucket) {
			configure(n.name, b)
			n.killAndWait()
			bringUp(n)
			c.awaitHealthy()
		}
		restart(c.nodes[2], b)
		a.awaitTrimmed(30)
		leader := c.node(a.meta().Replicas[0].NodeId)
		restart(leader, nil)
		a.moveLeader(leader)
		time.Sleep(time.Second)
		a.expectRefusal(0, "without the cluster's archive")
	}, func(c *bubbleCluster) {
		c.archive = func(node string) archive.Config { mu.Lock(); defer mu.Unlock(); return configs[node] }
	})
}

// TestBubbleArchiveFaults_T1 checks that no fault of the bucket frees the disk, or lets a reader skip records.
func TestBubbleArchiveFaults_T1(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(50, time.Millisecond)
		a.awaitTrimmed(50)
		chunks := b.keys("chunks/")
		var saved map[string][]byte
		for _, f := range []struct {
			name, refusal string
			stops         bool // the fault stops the uploads
			cause         func()
		}{
			{"down", "is down", true, func() { b.fault = func(context.Context, string, string) error { return errBucket } }},
			{"hangs", "has not responded", true, func() {
				b.fault = func(ctx context.Context, _, _ string) error { <-ctx.Done(); return ctx.Err() }
			}},
			{"read-only", "", true, func() {
				b.fault = func(_ context.Context, op, _ string) error { return map[string]error{"put": errBucket}[op] }
			}},
			{"refuses chunks", "", true, func() {
				b.fault = func(_ context.Context, op, key string) error {
					return map[string]error{"put chunks": errBucket}[op+" "+key[:6]]
				}
			}},
			{"emptied", "has not found the marker", true, func() { clear(b.objects) }},
			{"first missing", "is missing", false, func() { delete(b.objects, chunks[0]) }},
			{"damaged", "fails its checksum", false, func() { b.objects[chunks[0]] = b.objects[chunks[1]] }},
		} {
			c.t.Log(f.name)
			time.Sleep(time.Minute) // until the cache is empty
			b.edit(func() { saved = maps.Clone(b.objects); f.cause() })
			before := len(a.times)
			if f.stops {
				a.add(30, time.Millisecond)
				time.Sleep(3 * time.Minute)
				if _, high := a.logStarts(); high > before {
					c.t.Fatalf("the log begins at %d", high)
				}
				if _, offsets, err := a.read(before); len(offsets) == 0 {
					c.t.Fatalf("the log's records need the bucket: %v", err)
				}
				if behind := c.nodes[0].broker().host.Archive.Status().BehindMs; behind < 60_000 {
					c.t.Errorf("the archive is %d ms behind", behind)
				}
			}
			if f.refusal != "" {
				a.expectRefusal(0, f.refusal)
			}
			if c.nodes[0].broker().host.Archive.Status().Problem == "" {
				c.t.Error("the status has no problem")
			}
			b.edit(func() { b.objects, b.fault = saved, nil })
			a.awaitTrimmed(len(a.times))
			a.expect(0)
		}
	}, withArchive(b, testLocalTime))
}

// TestBubbleArchiveExpires_T2 follows the chunks through the retention, an outage of the bucket that is
// longer than the retention, and the stream's deletion.
func TestBubbleArchiveExpires_T2(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		time.Sleep(30 * time.Minute) // so that a sweep comes soon after the expiry
		a.add(35, time.Second)
		time.Sleep(6 * time.Hour)
		a.add(35, time.Second)
		time.Sleep(time.Until(time.UnixMilli(a.times[14]).Add(24*time.Hour + 100*time.Millisecond)))
		if got := a.locate(pb.Position_POSITION_TRIM_HORIZON, 0); got != 15 {
			c.t.Errorf("the oldest record is %d, want 15", got)
		}
		a.expect(15)
		all := b.keys("chunks/")
		for a.meta().Archive.Start == 0 {
			time.Sleep(time.Minute)
		}
		a.expectStored(b, 0)
		time.Sleep(58 * time.Minute)
		if now := b.keys("chunks/"); !slices.Equal(now, all) {
			c.t.Fatalf("within an hour, %d of %d chunks are left (T2)", len(now), len(all))
		}
		time.Sleep(2 * time.Hour)
		if now := b.keys("chunks/"); len(now) != len(all)/2 {
			c.t.Errorf("%d of %d chunks are left, want half", len(now), len(all))
		}
		a.expect(35)
		a.expectStored(b, 0)

		if form.Long() { // each simulated day takes seconds
			b.setFault(func(context.Context, string, string) error { return errBucket })
			a.add(5, 0)
			time.Sleep(24*time.Hour + 2*time.Minute)
			a.add(25, 0)
			a.expect(75)
			b.setFault(nil)
			time.Sleep(2 * time.Hour)
			a.awaitTrimmed(100)
			a.expect(75)
		}

		propose(c.t, c.nodes[0].broker(), &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s"}}})
		time.Sleep(2*time.Hour + time.Minute)
		if left := b.keys("chunks/"); len(left) > 0 {
			c.t.Errorf("the deleted stream has left %v", left)
		}
	}, withArchive(b, time.Hour))
}

// TestBubbleArchiveBeforeAHole checks that only their age expires archived records. Expiry also trims a
// hole at the log's start, and so moves the start beyond the archived end.
func TestBubbleArchiveBeforeAHole(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(15, 0)
		a.awaitTrimmed(15)
		a.add(5, 0)
		c.nodes[0].broker().records.Replica(a.key(a.meta().Leader)).TrimTo(17)
		for range 2 {
			for from, want := range map[int]int{0: 0, 14: 14, 15: 17} {
				if _, offsets, err := a.read(from); len(offsets) == 0 || offsets[0] != want {
					c.t.Fatalf("a read from %d returns %v, %v", from, offsets, err)
				}
			}
			a.awaitTrimmed(20)
		}
	}, withArchive(new(memBucket), testLocalTime))
}

// recoverFrom recovers the offline shard from a node's copy.
func (a *archived) recoverFrom(n *bubbleNode, replica uint64) {
	a.c.await("the shard is recovered", func() bool {
		time.Sleep(100 * time.Millisecond)
		end := uint64(n.broker().records.Replica(a.key(replica)).End())
		return a.c.propose(&pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
			StreamId: a.stream.Id, Version: a.meta().Version, ReplicaId: replica, NodeId: n.name,
			Incarnation: a.c.state().Broker(n.name).Incarnation, LostFrom: end, LostTo: end,
		}}}).Error == 0
	})
}

// TestBubbleArchiveRecoveredShard recovers a shard from a copy that ends before the archive does. The
// archived records must stay, and an uncommitted chunk must not hide the new records at its offsets.
func TestBubbleArchiveRecoveredShard(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 5, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(5, 0)
		replicas := a.meta().Replicas
		behind := c.node(replicas[2].NodeId)
		behind.killAndWait()
		a.add(30, time.Millisecond)
		a.awaitTrimmed(15)
		time.Sleep(testLocalTime)
		b.setFault(func(_ context.Context, op, key string) error {
			return map[string]error{"put done chunks": errBucket}[op+" "+key[:6]]
		})
		a.add(20, time.Millisecond)
		time.Sleep(testLocalTime)
		c.node(replicas[0].NodeId).killAndWait()
		c.node(replicas[1].NodeId).killAndWait()
		b.setFault(nil)
		bringUp(behind)
		a.recoverFrom(behind, replicas[2].Id)
		end := int(metadata.ArchivedEnd(a.meta()))
		if a.times, a.values = a.times[:end], a.values[:end]; end < 20 || len(b.keys("chunks/")) <= end/10 {
			c.t.Fatalf("the archive ends at %d, and has %v", end, b.keys("chunks/"))
		}
		bringUp(c.node(replicas[0].NodeId), c.node(replicas[1].NodeId))
		a.add(40, time.Millisecond)
		a.awaitTrimmed(end + 20)
		a.expect(0)
	}, withArchive(b, testLocalTime))
}

// refound recovers the cluster from the first node's logs and a copy of its raft directory. It returns
// the successor's id.
func (a *archived) refound(oldRaft string) string {
	c, n := a.c, a.c.nodes[0]
	replica := metadata.ReplicaOn(a.meta(), stream.NodeID(n.name)).Id
	c.nodes[1].killAndWait()
	c.nodes[2].killAndWait()
	n.expectErrors()
	node := n.broker()
	order := &pb.RefoundRequest{SuccessorId: uuid.New().String(), Founder: true, DiskId: node.identity.DiskID}
	c.await("the node accepts the order", func() bool { _, err := node.recovery.Refound(a.ctx, order); return err == nil })
	n.process.Wait()
	must(c.t, errors.Join(os.RemoveAll(n.dir+"/raft"), os.CopyFS(n.dir+"/raft", os.DirFS(oldRaft))))
	bringUp(n)
	a.recoverFrom(n, replica)
	return order.SuccessorId
}

// TestBubbleArchiveSuccessor_T2 recovers a cluster from metadata that is older than the log's start.
// The successor must read all records, and delete none of the previous cluster's chunks.
func TestBubbleArchiveSuccessor_T2(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		a, n, oldRaft := c.archivedShard(), c.nodes[0], c.t.TempDir()
		a.add(25, time.Millisecond)
		a.awaitTrimmed(15)
		synctest.Wait()
		must(c.t, os.CopyFS(oldRaft, os.DirFS(n.dir+"/raft")))
		a.add(50, time.Millisecond)
		a.awaitTrimmed(60)
		previous := c.state()
		b.setFault(func(context.Context, string, string) error { return errBucket })
		successor := a.refound(oldRaft)
		time.Sleep(time.Second)
		a.expectRefusal(40, "has not found the archive's end")
		b.setFault(nil)
		a.expect(0)
		inherited := b.keys("chunks/" + previous.Cluster().Id)
		a.awaitTrimmed(75)
		a.expect(0)
		if len(b.keys("chunks/"+successor)) != 1 || len(b.keys("archives/"+previous.Cluster().Archive.Id+".")) != 1 {
			c.t.Errorf("the successor has not stored its chunk and its ownership key: %v", b.keys(""))
		}
		if !slices.Equal(b.keys("chunks/"+previous.Cluster().Id), inherited) {
			c.t.Error("the successor has changed the previous cluster's chunks")
		}
	}, withArchive(b, testLocalTime))
}

// TestBubbleArchiveSuccessorLacksChunks_T3 loses chunks that the successor's metadata does not know.
// Readers must wait for their records, and get them when the chunks are back.
func TestBubbleArchiveSuccessorLacksChunks_T3(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(keys []string) []string{
		"first": func(keys []string) []string { return keys[:1] },
		"last":  func(keys []string) []string { return keys[len(keys)-1:] },
		"all":   func(keys []string) []string { return keys },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := new(memBucket)
			inBubbleCluster(t, 3, func(c *bubbleCluster) {
				a, oldRaft := c.archivedShard(), c.t.TempDir()
				a.add(1, testLocalTime)
				synctest.Wait()
				must(c.t, os.CopyFS(oldRaft, os.DirFS(c.nodes[0].dir+"/raft")))
				a.add(34, time.Millisecond)
				time.Sleep(3 * testLocalTime)
				a.awaitTrimmed(20)
				lost, saved := lose(b.keys("chunks/")), make(map[string][]byte)
				firstLost := b.offsetsIn(lost[0])[0]
				b.edit(func() {
					for _, key := range lost {
						saved[key] = b.objects[key]
						delete(b.objects, key)
					}
				})
				a.refound(oldRaft)
				c.await("the successor has found the archive's end", func() bool {
					time.Sleep(100 * time.Millisecond)
					return !a.meta().Archive.Unsure
				})
				a.expectRefusal(firstLost, "is missing")
				b.edit(func() { maps.Copy(b.objects, saved) })
				a.expect(0)
			}, withArchive(b, testLocalTime))
		})
	}
}

// TestBubbleArchiveReplacedCluster_T2 checks that a cluster deletes nothing after a successor's ownership key.
func TestBubbleArchiveReplacedCluster_T2(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(15, 0)
		a.awaitTrimmed(15)
		must(c.t, b.Put(a.ctx, b.keys("archives/")[0]+".001", []byte("ownership key")))
		propose(c.t, c.nodes[0].broker(), &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s"}}})
		time.Sleep(2 * time.Hour)
		if a.awaitProblem(c.nodes[0], "stop this cluster"); len(b.keys("chunks/")) != 2 {
			c.t.Errorf("the bucket has %v", b.keys(""))
		}
	}, withArchive(b, time.Minute))
}

// TestBubbleArchiveBackInTime_T3 starts a lone node from an old copy, so new records get the offsets of archived ones.
func TestBubbleArchiveBackInTime_T3(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a, n := c.archivedShard(), c.nodes[0]
		a.add(15, time.Millisecond)
		a.awaitTrimmed(15)
		n.killAndWait()
		restore := n.copyData()
		bringUp(n)
		a.add(4, time.Millisecond)
		a.awaitTrimmed(19)
		n.killAndWait()
		restore()
		bringUp(n)
		a.times, a.values = a.times[:15], a.values[:15]
		a.add(20, time.Millisecond)
		a.awaitProblem(n, "delete the objects below stamps/")
		for _, key := range b.keys("stamps/") {
			must(c.t, b.Delete(a.ctx, key))
		}
		a.awaitProblem(n, "has records that the shard lacks")
		time.Sleep(2 * time.Minute)
		a.expect(0)
		must(c.t, b.Delete(a.ctx, slices.Max(b.keys("chunks/"))))
		a.awaitTrimmed(35)
		a.expect(0)
	}, withArchive(b, testLocalTime))
}

// TestBubbleArchiveDivergedCopy_T3 recovers a shard from a deposed leader's copy. That copy has
// uncommitted records at offsets for which the archive has acknowledged ones.
func TestBubbleArchiveDivergedCopy_T3(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 5, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(5, 0)
		deposed, replica := a.leaderNode(), a.meta().Leader
		var others []*bubbleNode
		for _, r := range a.meta().Replicas {
			if r.Id != replica {
				others = append(others, c.node(r.NodeId))
			}
		}
		killOthers := func() { others[0].killAndWait(); others[1].killAndWait() }
		killOthers()
		var putting sync.WaitGroup
		for i := range 30 {
			request := a.shard.newRequest(fmt.Sprint("uncommitted", i), bubblePut{})
			putting.Go(func() { a.put(a.shard, fmt.Sprint("uncommitted", i), request, false) })
		}
		time.Sleep(100 * time.Millisecond)
		if end := deposed.broker().records.Replica(a.key(replica)).DurableEnd(); end != 35 {
			c.t.Fatalf("the leader's log ends at %d", end)
		}
		deposed.killAndWait()
		putting.Wait()
		bringUp(others...)
		a.add(25, time.Millisecond)
		c.await("the next leader has archived", func() bool { return metadata.ArchivedEnd(a.meta()) >= 20 })
		killOthers()
		bringUp(deposed)
		a.recoverFrom(deposed, replica)
		bringUp(others...)
		c.await("a read returns an archived record", func() bool { _, offsets, _ := a.read(5); return len(offsets) > 0 })
	}, withArchive(new(memBucket), time.Minute))
}

// TestBubbleArchiveHasCorruptRecords_T3 damages a record that is archived, but still in the log. Readers
// must not skip it after an operator has accepted the damage.
func TestBubbleArchiveHasCorruptRecords_T3(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a, n := c.archivedShard(), c.nodes[0]
		a.add(2, 0)
		request := a.shard.newRequest("damaged value", bubblePut{})
		a.times, a.values = append(a.times, 0), append(a.values, "damaged value")
		a.put(a.shard, "damaged value", request, false)
		a.add(22, time.Millisecond)
		time.Sleep(2 * time.Minute)
		n.killAndWait()
		for name, size := range n.disk.Files() {
			f, err := n.disk.Open(name, vfs.ReadOnly)
			must(c.t, err)
			content := make([]byte, size)
			_, _ = f.ReadAt(content, 0)
			if i := datadir.Index(content, "damaged value"); i >= 0 {
				must(c.t, n.disk.Flip(name, int64(i)*8))
			}
		}
		n.restart()
		n.expectErrors()
		n.awaitUp()
		listed, err := n.broker().Cluster().ListDamage(a.ctx, &pb.ListDamageRequest{})
		if err != nil || len(listed.Damage) != 1 {
			c.t.Fatal(listed, err)
		}
		c.await("the shard is offline", func() bool { return a.meta().Leader == 0 })
		_, err = n.broker().Cluster().AcceptDamage(a.ctx, &pb.AcceptDamageRequest{By: "test", Damage: listed.Damage})
		must(c.t, err)
		a.expect(0)
	}, withArchive(new(memBucket), time.Hour))
}

// TestBubbleArchiveUploadsDuringExpiry has many shards whose expiry needs slow listings. The other
// shards' uploads must not wait for all those listings.
func TestBubbleArchiveUploadsDuringExpiry(t *testing.T) {
	t.Parallel()
	const shards, latency = 60, 900 * time.Millisecond
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		c.ensureStream("wide", shards)
		c.awaitHealthy()
		wide := &bubbleLoad{c: c, stream: c.state().StreamByName("wide"), conns: a.conns, ctx: a.ctx}
		for _, pause := range []time.Duration{23 * time.Hour, 55 * time.Minute} {
			for n := range uint32(shards) {
				s := &bubbleShard{number: n, put: make(map[string]*bubblePut)}
				request := s.newRequest(pause.String(), bubblePut{})
				c.await("a put is acknowledged", func() bool { _, ok := wide.put(s, pause.String(), request, true); return ok })
			}
			time.Sleep(pause)
		}
		expiring := make(chan struct{})
		begin := sync.OnceFunc(func() { close(expiring) })
		b.setFault(func(ctx context.Context, op, key string) error {
			if op == "list" && strings.HasPrefix(key, fmt.Sprintf("chunks/%s/%d/", c.state().Cluster().Id, wide.stream.Id)) {
				begin()
				_ = wait.For(ctx, latency)
			}
			return nil
		})
		<-expiring
		a.add(25, 0)
		if took := c.await("the records are archived", func() bool { return metadata.ArchivedEnd(a.meta()) > 0 }); took > 5*time.Second {
			c.t.Errorf("the upload has waited for %v", took)
		}
		c.await("all first chunks have expired", func() bool {
			time.Sleep(time.Second)
			return !slices.ContainsFunc(c.state().Shards(wide.stream.Id), func(sh *pb.Shard) bool { return sh.Archive.Start != 1 })
		})
	}, withArchive(b, 10*time.Minute))
}

// TestBubbleArchiveOneShardFails checks that a shard whose uploads fail does not slow the other shards' uploads.
func TestBubbleArchiveOneShardFails(t *testing.T) {
	t.Parallel()
	besideBadUploads(t, func(context.Context) error { return errBucket }, 0)
}

func TestBubbleArchiveOneShardIsSlow(t *testing.T) {
	t.Parallel()
	besideBadUploads(t, func(ctx context.Context) error { return wait.For(ctx, 50*time.Second) }, 20)
}

// besideBadUploads applies a fault to one shard's uploads. That shard must still archive some records.
func besideBadUploads(t *testing.T, fault func(context.Context) error, records uint64) {
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		c.ensureStream("broken", 1)
		c.awaitHealthy()
		broken := &archived{
			bubbleLoad: &bubbleLoad{c: c, stream: c.state().StreamByName("broken"), conns: a.conns, ctx: a.ctx},
			shard:      &bubbleShard{put: make(map[string]*bubblePut)},
		}
		b.setFault(func(ctx context.Context, op, key string) error {
			if op == "put" && strings.Contains(key, fmt.Sprintf("/%d/0.0/", broken.stream.Id)) {
				return fault(ctx)
			} else if op == "put" && strings.HasPrefix(key, "chunks/") {
				_ = wait.For(ctx, time.Second)
			}
			return nil
		})
		broken.add(25, 0)
		a.add(125, 0)
		c.await("the uploads begin", func() bool { time.Sleep(time.Second); return metadata.ArchivedEnd(a.meta()) > 0 })
		if took := c.await("ten chunks are archived", func() bool { return metadata.ArchivedEnd(a.meta()) >= 100 }); took > 15*time.Second {
			c.t.Errorf("ten uploads of a second have taken %v", took)
		}
		time.Sleep(3 * time.Minute)
		if end := metadata.ArchivedEnd(broken.meta()); end < records {
			c.t.Errorf("the slow shard has archived %d records", end)
		}
	}, withArchive(b, time.Minute))
}

// TestArchiveMutants removes one rule of the archive at a time, and wants a test to fail. Without
// SHARDSTREAM_LONG, it only checks that the edits match the code.
func TestArchiveMutants(t *testing.T) {
	const read, upload, sweep = "broker/replication/archive/read.go", "broker/replication/archive/upload.go", "broker/replication/archive/sweep.go"
	const sending = "broker/replication/archive/sending.go"
	const stamps, check, keys = "broker/replication/archive/stamps.go", "broker/replication/archive/check.go", "broker/replication/archive/keys.go"
	for _, m := range []struct {
		name, test string
		edit       mutants.Edit
	}{
		{"trim before commit", "Failovers", mutants.Edit{sending, "j.uploaded += s.bytes\n", "j.uploaded += s.bytes\nj.TrimTo(stream.Offset(s.to))\n"}},
		{"commit without upload", "Faults", mutants.Edit{sending, "key, content); err != nil {", "key, content); false {"}},
		{"mended under another name", "MendsEachForm", mutants.Edit{check, `c.key == "" || c.Compressed()`, "true"}},
		{"gap taken for expiry", "Faults", mutants.Edit{read, "if maxRecords > 1 {", `if c.key == "" { from = c.To; continue } else {`}},
		{"half on", "HalfOn", mutants.Edit{upload, "lacking[id] = r.NodeId", ""}},
		{"no marker", "Faults", mutants.Edit{"broker/replication/archive/archive.go", "case slices.Contains(markers, markerOf(cluster)):", "case cluster.Archive != nil:"}},
		{"no grace", "Expires", mutants.Edit{sweep, "a.sweep(ctx, swept, old)", "a.sweep(ctx, nil, a.control.Meta.State())"}},
		{"no ownership key", "Replaced", mutants.Edit{sweep, "key > ownershipKey(cluster)", "false"}},
		{"sure successor", "Successor", mutants.Edit{"metadata/archive.go", "Unsure: true", "Unsure: false"}},
		{"successor skips", "SuccessorLacks", mutants.Edit{upload, "case afterMs >= j.Cutoff || j.allowed:", "case false:"}},
		{"one era", "RecoveredShard", mutants.Edit{"metadata/position.go", "if r.BehindEnd {", "if r == nil {"}},
		{"no comparison", "BackInTime", mutants.Edit{upload, "err == nil && differs", "err == nil && differs && false"}},
		{"marks of the log", "Readers", mutants.Edit{"broker/replication/shards/watermarks.go", "h.Archive.Start(h.whole(s))", "s.Start(h.cutoff(s))"}},
		{"copy taken for the bucket", "RollingMove", mutants.Edit{stamps, `case answer.GetProblem() != "":`, "case false:"}},
		{"newest chunks unchecked", "MoveLacks", mutants.Edit{check, `case c.key != "":`, "case true:"}},
		{"trim without the check", "MoveLacks", mutants.Edit{upload, "&& j.verified && ctx.Err()", "&& ctx.Err()"}},
		{"copy of the disks uploads", "CopyOfDisks", mutants.Edit{stamps, `if unknownStamp(cluster, keys) != "" {`, "if false {"}},
		{"copy of the disks deletes", "CopyOfDisks", mutants.Edit{sweep, "return false, nil // the rounds", "return true, nil // the rounds"}},
		{"objection ignored", "Objection", mutants.Edit{sweep, "rival == nil || time.Since(rival.at) >= grace", "rival == nil || true"}},
		{"archive unknown to a successor", "OlderMetadata", mutants.Edit{"broker/successor.go", "b.cfg.Archive.Bucket != nil", "false"}},
		{"loss taken for expiry", "MissingUnlessExpired", mutants.Edit{upload, "j.Cutoff || j.allowed:", "j.Cutoff:"}},
		{"outage taken for a loss", "GiveUp", mutants.Edit{check, "err = a.noMarker(cluster)", "err = nil"}},
		{"more skipped than given up", "GiveUp", mutants.Edit{keys, "min(c.To, span.End, until)", "min(c.To, span.End, max(until, c.To))"}},
	} {
		mutant := mutants.Mutant{Name: m.name, Rule: m.name, Edits: []mutants.Edit{m.edit}}
		mutant.Catch(t, false, `--- FAIL(?s:.*)\.go:\d+: (.*)`, "-run", "BubbleArchive"+m.test+"|Test"+m.test+"_T3", ".", "./replication/archive")
	}
}
