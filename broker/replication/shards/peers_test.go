package shards

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"shardstream/broker/membership/link"
	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/recordlog"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// answerStream is a stream from another node. It counts the answers that are sent on it.
type answerStream struct {
	grpc.BidiStreamingServer[pb.PushFrame, pb.AnswerFrame]
	hangs chan struct{} // if not nil, Send waits until this channel is closed
	nacks atomic.Int32
}

func (s *answerStream) Send(f *pb.AnswerFrame) error {
	if s.hangs != nil {
		<-s.hangs
	}
	s.nacks.Add(int32(len(f.Nacks)))
	return nil
}

// TestAnswersLeaveOnTheNewestStream checks that a stream takes no answers from the queue after a
// newer stream has replaced it, because those answers would be lost.
func TestAnswersLeaveOnTheNewestStream(t *testing.T) {
	records, err := recordlog.Open(recordlog.Config{Dir: t.TempDir(), DiskReserve: -1})
	must(t, err)
	defer records.Close()
	key := stream.ReplicaKey{Shard: stream.ShardID{Stream: 1}, Replica: 1}
	must(t, records.Create([]stream.ReplicaKey{key}))
	log := records.Replica(key)
	synctest.Test(t, func(t *testing.T) {
		h := &Host{}
		e := newEnv("n1", 1, link.NewClock(), nil, slog.New(slog.DiscardHandler))
		e.peers = newPeers(t.Context(), "n1", "c", 1, h, nil, e.Elapsed, 1, e.logger)
		r := replica.New(key, "n1", 1, log, e, &replica.DedupBudget{})
		refuse := func() { // makes the replica queue an answer for n2
			r.HandleHandshake("n2", &pb.Hand{StreamId: 1, Epoch: 1, Leader: 2, Target: 99})
		}
		p := e.peers.peer("n2")
		open := func(s *answerStream) context.CancelFunc {
			ctx, cancel := context.WithCancel(t.Context())
			p.replaceInbound(cancel)
			i := &inbound{detector: e.gray, peer: p, in: s, pinged: make(chan struct{}, 1)}
			go i.answer(ctx)
			return cancel
		}
		old, next := &answerStream{hangs: make(chan struct{})}, &answerStream{}
		open(old)
		refuse()
		synctest.Wait() // until the old stream hangs in Send
		refuse()
		end := open(next)
		synctest.Wait()
		refuse()
		close(old.hangs)
		synctest.Wait()
		if old.nacks.Load() != 1 || next.nacks.Load() != 2 {
			t.Errorf("%d answers were sent on the old stream and %d on the new one, want 1 and 2", old.nacks.Load(), next.nacks.Load())
		}
		end()
		synctest.Wait()
	})
}

func registration(node, disk string) *pb.Command {
	return &pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		Broker: &pb.Broker{NodeId: node, DiskId: disk, GrpcAddress: node + ":1", FeatureLevel: metadata.FeatureLevel},
	}}}
}

// applied returns the metadata after the commands. If state is nil, it first creates a
// cluster.
func applied(t *testing.T, state *metadata.State, commands ...*pb.Command) *metadata.State {
	t.Helper()
	if state == nil {
		first := &pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "0", Limits: &pb.Limits{}}}}
		state, commands = metadata.NewState(), append([]*pb.Command{first}, commands...)
	}
	for _, c := range commands {
		var result *pb.CommandResult
		if state, result = state.Apply(state.Index()+1, c); result.Error != 0 {
			t.Fatalf("%v: %v", c, result)
		}
	}
	return state
}

// TestRemovedBrokerIsNotDialled checks that a node does not connect to a broker that was
// removed from the cluster. Another cluster may use its address now.
func TestRemovedBrokerIsNotDialled(t *testing.T) {
	state := applied(t, nil, registration("a", "a"))
	join := func(disk string) { state = applied(t, state, registration("b", disk)) }
	join("first")
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var dials atomic.Int32
		dial := func(context.Context, string) (net.Conn, error) {
			dials.Add(1)
			return nil, errors.New("nobody is there")
		}
		began := time.Now()
		p := newPeers(ctx, "a", "c", 1, &Host{}, link.NewConns(dial), func() time.Duration { return time.Since(began) }, 1, slog.New(slog.DiscardHandler))
		defer p.wait()
		defer cancel()
		p.update(state)
		time.Sleep(10 * time.Second)
		if dials.Load() > 0 {
			t.Fatal("a broker that shares no shard is dialled")
		}
		p.share(map[stream.NodeID]sharing{"b": {shards: 1}})
		time.Sleep(10 * time.Second)
		if dials.Load() == 0 {
			t.Fatal("a partner is not dialled")
		}
		state = applied(t, state, &pb.Command{Op: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{NodeId: "b", Incarnation: 1}}})
		state = applied(t, state, &pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: "b"}}})
		p.update(state)
		time.Sleep(10 * time.Second)
		before := dials.Load()
		time.Sleep(time.Minute)
		if n := dials.Load() - before; n != 0 {
			t.Errorf("a removed broker was dialled %d times in a minute", n)
		}
		join("second")
		p.update(state)
		time.Sleep(10 * time.Second)
		if dials.Load() == before {
			t.Error("a broker that was added again is not dialled")
		}
	})
}

// TestSilentBrokerIsLoggedOnce dials a broker that answers no packet. Each attempt takes about a
// second, which must not count as a working stream.
func TestSilentBrokerIsLoggedOnce(t *testing.T) {
	state := applied(t, nil, registration("a", "a"), registration("b", "b"))
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		dial := func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			time.Sleep(time.Millisecond) // because real timers are late
			return nil, ctx.Err()
		}
		var log strings.Builder // written by one goroutine
		began := time.Now()
		p := newPeers(ctx, "a", "c", 1, &Host{}, link.NewConns(dial), func() time.Duration { return time.Since(began) }, 1, slog.New(slog.NewTextHandler(&log, nil)))
		p.update(state)
		p.share(map[stream.NodeID]sharing{"b": {shards: 1}})
		time.Sleep(time.Minute)
		cancel()
		p.wait()
		time.Sleep(time.Second) // until gRPC's dial has ended
		if n := strings.Count(log.String(), "\n"); n != 1 {
			t.Errorf("%d lines in a minute, want 1:\n%s", n, log.String())
		}
	})
}

// oldLog is the log of a shard that has had 20,000 leaders.
type oldLog struct{ replica.Log }

func (oldLog) Epoch() stream.Epoch       { return 20_000 }
func (oldLog) HW() stream.Offset         { return 0 }
func (oldLog) Start() stream.Offset      { return 0 }
func (oldLog) End() stream.Offset        { return 20_000 }
func (oldLog) LastArrival() int64        { return 0 }
func (oldLog) DurableEnd() stream.Offset { return 20_000 }

func (oldLog) EpochOf(end stream.Offset) stream.Epoch { return stream.Epoch(end) }

func (oldLog) EpochTable() []recordlog.EpochStart {
	table := make([]recordlog.EpochStart, 20_000)
	for i := range table {
		table[i] = recordlog.EpochStart{Epoch: stream.Epoch(i + 1), First: stream.Offset(i)}
	}
	return table
}

// sizedStream records the size of the largest frame that is sent on it.
type sizedStream struct {
	answerStream
	largest, replies int
	pongs            []int // the number of replies that were sent before each pong
}

func (s *sizedStream) Send(f *pb.AnswerFrame) error {
	s.largest = max(s.largest, proto.Size(f))
	s.replies += len(f.Replies)
	if f.Pong > 0 {
		s.pongs = append(s.pongs, s.replies)
	}
	return nil
}

// TestAnswersKeepToTheSizeOfAMessage lets many followers answer at once, each with all epochs of
// its log. That happens after a connection breaks. One message cannot hold all answers.
func TestAnswersKeepToTheSizeOfAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEnv("n1", 1, link.NewClock(), nil, slog.New(slog.DiscardHandler))
		e.peers = newPeers(t.Context(), "n1", "c", 1, &Host{}, nil, e.Elapsed, 1, e.logger)
		const followers = 20
		for shard := range uint32(followers) {
			key := stream.ReplicaKey{Shard: stream.ShardID{Stream: 1, Number: shard}, Replica: 1}
			r := replica.New(key, "n1", 1, oldLog{}, e, &replica.DedupBudget{})
			r.HandleHandshake("n2", &pb.Hand{StreamId: 1, Shard: shard, Epoch: 20_000, Leader: 2, Target: 1})
		}
		ctx, cancel := context.WithCancel(t.Context())
		s := &sizedStream{}
		i := &inbound{detector: e.gray, peer: e.peers.peer("n2"), in: s, pinged: make(chan struct{}, 1)}
		i.ping.Store(1)
		go i.answer(ctx)
		synctest.Wait()
		if s.replies != followers || s.largest > 2*pushFrame {
			t.Errorf("%d replies, the largest message has %d bytes", s.replies, s.largest)
		}
		if len(s.pongs) != 1 || s.pongs[0] != followers {
			t.Errorf("a ping was answered after %v replies, want %d", s.pongs, followers)
		}
		cancel()
		synctest.Wait()
	})
}

// busyLog is the log of a leader.
type busyLog struct {
	oldLog
	adopted stream.Epoch
}

func (l *busyLog) Epoch() stream.Epoch { return max(l.oldLog.Epoch(), l.adopted) }

func (l *busyLog) Adopt(epoch stream.Epoch, done func(error)) error {
	l.adopted = epoch
	go done(nil)
	return nil
}

// busyLink is a stream to another node, on which a message takes 10 ms. By then, there is always
// another message to send.
type busyLink struct {
	grpc.BidiStreamingClient[pb.PushFrame, pb.AnswerFrame]
	ctx    context.Context
	leader *replica.Replica
	peer   *peer // responds to each ping
	pings  int
}

func (s *busyLink) Send(f *pb.PushFrame) error {
	time.Sleep(10 * time.Millisecond)
	if f.Ping > 0 {
		s.pings++
		s.peer.confirmed.Store(int64(f.Ping))
	}
	s.leader.PeerUp("n2")
	return s.ctx.Err()
}

// pingCounter is a stream that counts its pings.
type pingCounter struct {
	grpc.BidiStreamingClient[pb.PushFrame, pb.AnswerFrame]
	pings int
}

func (s *pingCounter) Send(*pb.PushFrame) error {
	s.pings++
	return nil
}

// TestPingsBeginBeforeTheReadLeaseEnds checks that an idle stream is silent while the raft leader
// answers, and has a ping on its way before reads depend on one.
func TestPingsBeginBeforeTheReadLeaseEnds(t *testing.T) {
	for _, want := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			answered := func() time.Duration {
				if want { // no response has come since the start
					return time.Since(began)
				}
				return link.HeartbeatEvery
			}
			e := newEnv("n1", 1, link.NewClock(), nil, slog.New(slog.DiscardHandler))
			p := newPeers(t.Context(), "n1", "c", 1, &Host{answered: answered}, nil, e.Elapsed, 1, e.logger)
			p.share(map[stream.NodeID]sharing{"n2": {shards: 1, led: 1}})
			ctx, cancel := context.WithTimeout(t.Context(), 2*link.HeartbeatEvery+time.Millisecond)
			defer cancel()
			s := &pingCounter{}
			_ = p.push(ctx, p.peer("n2"), replica.Recent, s)
			if (s.pings > 1) != want { // the first ping measures the distance
				t.Errorf("%d pings, %v after the raft leader's answer", s.pings, answered())
			}
		})
	}
}

// TestBusyStreamPings_I12 checks that a stream that always has messages still sends pings. Without
// a raft leader, a node may answer reads only if its peers answer pings.
func TestBusyStreamPings_I12(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEnv("n1", 1, link.NewClock(), nil, slog.New(slog.DiscardHandler))
		e.peers = newPeers(t.Context(), "n1", "c", 1, &Host{}, nil, e.Elapsed, 1, e.logger)
		r := replica.New(stream.ReplicaKey{Shard: stream.ShardID{Stream: 1}, Replica: 1}, "n1", 1, &busyLog{}, e, &replica.DedupBudget{})
		r.SetView(replica.View{
			Version: 1, Epoch: 20_001, Leader: 1, MinInSync: 2, InSync: []stream.ReplicaID{1, 2},
			Members: []replica.Member{{ID: 1, Node: "n1", Eligible: true}, {ID: 2, Node: "n2", Eligible: true}},
		})
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		e.peers.share(map[stream.NodeID]sharing{"n2": {shards: 1, led: 1}})
		s := &busyLink{ctx: ctx, leader: r, peer: e.peers.peer("n2")}
		if err := e.peers.push(ctx, e.peers.peer("n2"), replica.Recent, s); err != context.DeadlineExceeded {
			t.Error(err)
		}
		if s.pings < 50 {
			t.Errorf("%d pings in 10 s", s.pings)
		}
	})
}
