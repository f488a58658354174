package rounds

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// observedBroker counts the looks. If it is silent, it never answers them.
type observedBroker struct {
	pb.DataClient
	silent        bool
	perShard      time.Duration // how long each query takes
	calls, shards atomic.Int64
}

func (b *observedBroker) Progress(ctx context.Context, in *pb.ProgressRequest, _ ...grpc.CallOption) (*pb.ProgressResponse, error) {
	b.calls.Add(1)
	b.shards.Add(int64(len(in.Shards)))
	if b.silent {
		return nil, wait.For(ctx, time.Hour)
	}
	if b.perShard > 0 {
		if err := wait.For(ctx, time.Duration(len(in.Shards))*b.perShard); err != nil {
			return nil, err
		}
	}
	return b.DataClient.Progress(ctx, in)
}

// as makes a worker call b instead of the node.
func (b *observedBroker) as(node string) func(*worker) {
	return func(w *worker) {
		others := w.Broker
		b.DataClient, _ = others(nil, node)
		w.Broker = func(m *metadata.View, called string) (pb.DataClient, error) {
			if called == node {
				return b, nil
			}
			return others(m, called)
		}
	}
}

// addIdleStream adds a stream with channels and one shard on a node. It shares the records of the world's shard 0.
func (w *world) addIdleStream(name, node string, channels int, freshness uint32) {
	defer func(id uint64) { w.ID = id }(w.ID)
	w.ID = w.Must(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: name, ShardCount: 1, Placement: []*pb.ReplicaNodes{{NodeIds: []string{node}}}}}}).StreamId
	w.Must(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{
		NodeId: node, Incarnation: 1, Replicas: []*pb.ReplicaRef{{StreamId: w.ID, ReplicaId: w.State.Shard(w.ID, 0).Replicas[0].Id}},
	}}})
	w.Must(&pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: w.ID}}})
	for i := range channels {
		w.create(fmt.Sprint(name, "-", i), freshness)
	}
}

func TestIdleChannelsShareTheirPolls(t *testing.T) {
	for _, c := range []struct {
		streams   int64
		freshness uint32
		polls     int64 // in a minute
	}{{1, 300, 12}, {20, 300, 12}, {20, 1, 60}, {20, 3, 20}} {
		synctest.Test(t, func(t *testing.T) {
			w, broker := newWorld(t, 1), &observedBroker{}
			for i := range c.streams {
				w.addIdleStream(fmt.Sprint("s", i), "n", 5, c.freshness)
			}
			w.Do(func() { w.start(broker.as("n")) })
			time.Sleep(10*time.Second + time.Second/2)
			calls, shards := broker.calls.Load(), broker.shards.Load()
			time.Sleep(time.Minute)
			if calls, shards = broker.calls.Load()-calls, broker.shards.Load()-shards; calls != c.polls || shards != c.polls*c.streams {
				t.Errorf("%+v: a minute took %d calls for %d shards", c, calls, shards)
			}
		})
	}
}

// A record can arrive at any moment between two looks. A silent broker must not delay the others' shards.
func TestRestingChannelKeepsItsFreshness(t *testing.T) {
	for _, freshness := range []uint32{1, 2, 4, 5, 7, 60} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1)
			w.Must(&pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{Broker: &pb.Broker{NodeId: "silent", DiskId: "e", FeatureLevel: metadata.MinLevel}}}})
			w.addIdleStream("other", "silent", 1, 1)
			w.create("lake", freshness)
			w.Do(func() { w.start((&observedBroker{silent: true}).as("silent")) })
			for i := range 20 {
				w.after(10*time.Second+time.Duration(i)*137*time.Millisecond, func() { w.put(w.openShard(), true) })
				w.after(time.Duration(freshness)*time.Second+time.Second/2, func() { w.checkDelivered("lake") })
			}
		})
	}
}

func TestChannelDeliversBeforeItsRecordsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.Must(&pb.Command{Op: &pb.Command_FinishUpgrade{FinishUpgrade: &pb.FinishUpgrade{Level: metadata.FeatureLevel}}})
		w.Must(&pb.Command{Op: &pb.Command_SetRetention{SetRetention: &pb.SetRetention{StreamId: w.ID, Hours: 1}}})
		w.create("lake", 2*3600)
		w.Do(func() { w.start() })
		w.after(time.Minute, func() { w.put(w.openShard(), true) })
		w.after(31*time.Minute, func() { w.checkDelivered("lake") })
	})
}

// A broker with a slow disk may answer each channel in time, but never all of them in one call.
func TestChannelPollsForItselfIfTheIdlePollerGetsNoResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const others = 10
		w := newWorld(t, 1)
		for i := range others {
			w.addIdleStream(fmt.Sprint("s", i), "n", 1, 900)
		}
		w.create("lake", 5)
		w.Do(func() { w.start((&observedBroker{perShard: pollTimeout / others}).as("n")) })
		w.after(time.Minute, func() { w.put(w.openShard(), true) })
		w.after(3*maxPollPause, func() { w.checkDelivered("lake") })
	})
}

func TestRestingChannelFollowsTheMetadata(t *testing.T) {
	scenario(t, 900, func(w *world, _ *process) {
		// A closed shard's rest is due at once, and the children are new to the idle poller.
		w.after(time.Minute, func() {
			sh := w.openShard()
			w.put(sh, true)
			w.Split(sh)
		})
		w.after(maxPollPause+time.Second, func() { w.checkDelivered("lake") })
		w.after(time.Minute, func() {
			for range 16 {
				w.put(w.State.Shard(w.ID, 3), true)
			}
		})
		w.after(maxPollPause+time.Second, func() { w.checkDelivered("lake") })

		// Another gateway has planned a round that is not due, and has died.
		w.after(time.Minute, func() {
			w.put(w.State.Shard(w.ID, 2), true)
			round := &pb.ChannelRound{Worker: "dead", KeyVersion: 1, Ranges: []*pb.ChannelRange{{Shard: 2, End: 1, FirstMs: time.Now().UnixMilli()}}}
			w.change(&pb.ChangeChannel{Change: &pb.ChangeChannel_Plan{Plan: &pb.ChannelPlan{Number: w.channel("lake").Rounds + 1, Round: round}}})
		})
		w.after(maxPollPause+time.Second, func() { w.checkDelivered("lake") })

		w.Do(func() {
			w.change(&pb.ChangeChannel{Change: &pb.ChangeChannel_Update{Update: &pb.ChannelUpdate{FreshnessS: 1}}})
		})
		time.Sleep(maxPollPause)
		for range 5 {
			w.after(2*time.Second, func() { w.put(w.openShard(), true) })
			w.after(time.Second+time.Second/2, func() { w.checkDelivered("lake") })
		}
	})
}

func (w *world) change(c *pb.ChangeChannel) {
	c.StreamId, c.ChannelId = w.ID, "lake"
	w.Must(&pb.Command{Op: &pb.Command_ChangeChannel{ChangeChannel: c}})
}

func TestUnrelatedChangeVisitsNoChannel(t *testing.T) {
	bytesBeside := func(streams int) (bytes uint64) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1)
			for i := range streams {
				w.addIdleStream(fmt.Sprint("s", i), "n", 10, 300)
			}
			w.Do(func() { w.start() })
			time.Sleep(10*time.Second + time.Second/2) // the idle poller's next look is 4.5 s away
			var before, after runtime.MemStats
			for i := range 20 {
				// The worker runs once the world's lock is free.
				w.after(200*time.Millisecond, func() {
					w.Must(&pb.Command{Op: &pb.Command_AddTags{AddTags: &pb.AddTags{StreamId: w.ID, Limit: 1, Tags: map[string]string{"n": fmt.Sprint(i)}}}})
					runtime.ReadMemStats(&before)
				})
				synctest.Wait()
				runtime.ReadMemStats(&after)
				bytes += after.TotalAlloc - before.TotalAlloc
			}
		})
		return bytes
	}
	if few, many := bytesBeside(1), bytesBeside(10); many > 2*few+10_000 {
		t.Errorf("the worker allocated %d bytes beside 10 channels, and %d beside 100", few, many)
	}
}

func TestDeletedChannelLosesItsRunner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.create("lake", 1)
		w.create("kept", 1)
		var gateway *worker
		w.Do(func() { w.start(func(started *worker) { gateway = started }) })
		w.after(time.Minute, func() { w.change(&pb.ChangeChannel{Change: &pb.ChangeChannel_Delete{Delete: &pb.ChannelDelete{}}}) })
		synctest.Wait()
		if followed, resting := gateway.channels.Load(), len(gateway.idlePoller.due(0)); followed != 1 || resting != 1 {
			t.Errorf("the gateway follows %d channels, and %d rest", followed, resting)
		}
	})
}
