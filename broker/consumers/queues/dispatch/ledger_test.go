package dispatch

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"shardstream/broker/replication/replica"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// memoryLog is a Log that commits at once. test/faults/sim runs the Leader on real replicas.
type memoryLog struct {
	start   stream.Offset
	batches []stream.Batch
}

func (m *memoryLog) Key() stream.ReplicaKey { return stream.ReplicaKey{} }
func (m *memoryLog) TrimTo(o stream.Offset) { m.start = o }
func (m *memoryLog) end() stream.Offset     { return stream.Offset(len(m.batches)) }

func (m *memoryLog) Status() replica.Status {
	return replica.Status{Epoch: 1, Leading: true, Start: m.start, HighWatermark: m.end(), End: m.end()}
}

func (m *memoryLog) Read(from stream.Offset, _ int64, _, _ int) (replica.ReadResult, error) {
	isHole := func(b stream.Batch) bool { return b == nil }
	return replica.ReadResult{Batches: slices.DeleteFunc(slices.Clone(m.batches[max(from, m.start):]), isHole)}, nil
}

func (m *memoryLog) Append(b stream.Batch, _ replica.AppendOptions, done func(error)) (stream.Offset, int64, error) {
	b.Stamp(1, m.end(), 0)
	m.batches = append(m.batches, b)
	done(nil)
	return b.Base(), 0, nil
}

// rig is a queue with MaxReceiveCount 2 on a stream with two shards.
type rig struct {
	*Leader
	t       rapid.TB
	log     memoryLog
	elapsed time.Duration
	woken   bool
}

// newRig returns a rig whose first shard has some records.
func newRig(t rapid.TB, limits Limits, records uint64) *rig {
	r := &rig{t: t}
	r.Leader = New(Config{
		Log: &r.log, Epoch: 1, Queue: &pb.Queue{MaxReceives: 2}, Limits: limits, Held: new(atomic.Int64), Wake: func() { r.woken = true },
		Shards: []*pb.Shard{{Leader: 1, Epoch: 1}, {Number: 1, Leader: 2, Epoch: 1}},
	})
	r.SetWatermark(&pb.Mark{Epoch: 1, HighWatermark: records})
	r.pass(0)
	return r
}

// pass lets time pass, and then steps until the leader has nothing to do.
func (r *rig) pass(d time.Duration) {
	r.elapsed += d
	for r.woken = true; r.woken; {
		r.woken = false
		pause, err := r.Step(r.elapsed, 1+r.elapsed.Milliseconds())
		if err != nil {
			r.t.Fatal(err)
		}
		r.woken = r.woken || pause <= 0
	}
}

// failOver replaces the leader by one whose monotonic clock is a day ahead.
func (r *rig) failOver() {
	old, cfg := r.Leader, r.cfg
	old.Close(stream.NotLeader)
	cfg.FirstGrant = old.grant
	r.Leader = New(cfg)
	for _, h := range old.shards {
		if h.mark != nil {
			r.SetWatermark(h.mark)
		}
	}
	r.pass(24 * time.Hour)
}

func (r *rig) call(c *Call) *Call {
	c.Done = func(error) {}
	r.Submit(c)
	r.pass(2 * time.Millisecond)
	r.Withdraw(c)
	return c
}

// expect receives, and compares the deliveries with a list of "shard/offset#count".
func (r *rig) expect(req *pb.ReceiveRequest, want string) []*pb.Delivery {
	r.t.Helper()
	var got []string
	deliveries := r.call(&Call{Receive: req}).Deliveries
	for _, d := range deliveries {
		got = append(got, fmt.Sprintf("%d/%d#%d", d.Receipt.Shard, d.Receipt.Offset, d.Count))
	}
	if strings.Join(got, " ") != want {
		r.t.Fatalf("received %v, want [%s]", got, want)
	}
	return deliveries
}

func (r *rig) do(action pb.Settlement_Action, d *pb.Delivery, visibility time.Duration) pb.SettleResponse_Outcome {
	s := &pb.Settlement{Action: action, Receipt: d.Receipt, VisibilityMs: uint32(visibility.Milliseconds())}
	return r.call(&Call{Settle: &pb.SettleRequest{Settlements: []*pb.Settlement{s}}}).Outcomes[0]
}

func (r *rig) dump() (all []run) {
	for _, h := range r.shards {
		h.runs.Ascend(func(x *run) bool { all = append(all, *x); return true })
	}
	return all
}

var (
	peek        = &pb.ReceiveRequest{Limit: 10}
	hold        = &pb.ReceiveRequest{Limit: 10, VisibilityMs: 60_000}
	deadLetters = &pb.ReceiveRequest{Limit: 10, VisibilityMs: 60_000, Dead: true}
)

const (
	acknowledge = pb.Settlement_ACTION_ACKNOWLEDGE
	hide        = pb.Settlement_ACTION_HIDE
	giveBack    = pb.Settlement_ACTION_RETURN
)

func TestDeadLettersAndRestore_Q5(t *testing.T) {
	r := newRig(t, DefaultLimits, 2)
	r.expect(peek, "0/0#1 0/1#1")
	last := r.expect(peek, "0/0#2 0/1#2")
	r.expect(peek, "")
	r.do(acknowledge, last[1], 0) // late, but for the newest delivery
	r.do(pb.Settlement_ACTION_RESTORE, r.expect(deadLetters, "0/0#3")[0], 0)
	r.failOver()
	r.do(giveBack, r.expect(hold, "0/0#1")[0], 0)
	if again := r.expect(peek, "0/0#1")[0]; again.FirstReceivedMs != last[0].FirstReceivedMs {
		t.Errorf("a restore changed the time of the first receive")
	}
}

func TestDeadLettersNeedNoFurtherWorker_Q5(t *testing.T) {
	r := newRig(t, DefaultLimits, 3)
	first := r.expect(hold, "0/0#1 0/1#1 0/2#1")
	r.do(hide, first[1], 0)
	r.expect(hold, "0/1#2")
	r.expect(deadLetters, "")
	r.pass(2 * time.Minute)
	if s, _ := r.Snapshot(); s.Backlog().Total.DeadVisible != 1 || s.Backlog().Total.Visible != 2 {
		t.Errorf("the backlog is %v", s.Backlog().Total)
	}
	r.expect(deadLetters, "0/1#3")
	r.SetMetadata(&pb.Queue{MaxReceives: 1}, r.cfg.Shards)
	r.expect(deadLetters, "0/0#2 0/2#2")
}

func TestLeaderTrimsAHole(t *testing.T) {
	r := newRig(t, DefaultLimits, 2)
	for _, d := range r.expect(peek, "0/0#1 0/1#1") {
		r.do(acknowledge, d, 0)
	}
	r.log.batches[1] = nil // the first acknowledgement
	for range 2 {
		if r.failOver(); r.log.start != 3 {
			t.Fatalf("the ledger starts at %d", r.log.start)
		}
	}
	r.expect(peek, "0/0#2")
}

func TestOldReceiptsDoNothing_Q7(t *testing.T) {
	r := newRig(t, DefaultLimits, 1)
	old := r.expect(peek, "0/0#1")[0]
	r.expect(hold, "0/0#2")
	before := r.dump()
	for action := acknowledge; action <= pb.Settlement_ACTION_GONE; action++ {
		if failed := r.do(action, old, 0) != pb.SettleResponse_OUTCOME_DONE; failed != (action == hide) || !slices.Equal(r.dump(), before) {
			t.Errorf("%s: failed %t, state %v, want %v", action, failed, r.dump(), before)
		}
	}
}

func TestTimeoutsSurviveFailovers_Q4_Q6(t *testing.T) {
	r := newRig(t, DefaultLimits, 1)
	r.expect(hold, "0/0#1")
	r.pass(59 * time.Second)
	r.failOver()
	r.expect(hold, "")
	r.pass(time.Second)
	d := r.expect(hold, "0/0#2")[0]
	for _, c := range []struct {
		after, visibility time.Duration
		want              pb.SettleResponse_Outcome
	}{
		{0, 11 * time.Hour, pb.SettleResponse_OUTCOME_DONE},
		{10 * time.Hour, 2 * time.Hour, pb.SettleResponse_OUTCOME_TOO_LONG},
		{time.Hour, time.Second, pb.SettleResponse_OUTCOME_NOT_IN_FLIGHT},
	} {
		r.pass(c.after)
		if got := r.do(hide, d, c.visibility); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
	end := r.log.end()
	if r.pass(time.Hour); r.log.end() != end {
		t.Error("an idle queue writes to its ledger")
	}
}

func TestLostAnswersDoNotCount_Q5(t *testing.T) {
	attempt := func(n uint64) *pb.ReceiveRequest {
		return &pb.ReceiveRequest{Limit: 1, VisibilityMs: 60_000, Attempt: &pb.Attempt{Id: []byte("id"), Number: n}}
	}
	r := newRig(t, DefaultLimits, 1)
	r.Abandon(r.call(&Call{Receive: hold}))
	lost := r.expect(attempt(1), "0/0#1")[0]
	r.failOver()
	r.expect(attempt(3), "0/0#1")
	r.do(giveBack, lost, 0)
	r.expect(attempt(2), "")
	r.expect(attempt(3), "")
}

func TestLimits_Q8(t *testing.T) {
	limits := DefaultLimits
	limits.Open, limits.Dead, limits.Reserved = 2, 2, 1
	r := newRig(t, limits, 100)
	r.cfg.Held.Add(limits.Node)
	r.expect(peek, "0/0#1")
	r.cfg.Held.Add(-limits.Node)
	r.expect(peek, "0/1#1 0/0#2")
	for range 10 {
		r.call(&Call{Receive: peek})
	}
	r.expect(peek, "")
	if held := r.cfg.Held.Load(); held != r.dead || held > limits.Open+limits.Dead {
		t.Errorf("the node counts %d records, and the queue has %d dead letters", held, r.dead)
	}
	if r.Close(stream.NotLeader); r.cfg.Held.Load() != 0 {
		t.Error("a closed leader still counts against the node's limit")
	}
}

func TestScatteredRecordsFitTheNodesMemory_Q8(t *testing.T) {
	const records = 50_000
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	s, before := newState(nil), heap()
	for i := range uint64(records) {
		s.set(s.shard(0), run{2 * i, 2*i + 1, status{phase: finished}})
		s.set(s.shard(0), run{2*i + 1, 2*i + 2, status{phase: dead, grant: i + 1}})
	}
	if each := (heap() - before) / records; each*DefaultLimits.Node > 256<<20 {
		t.Errorf("a record takes %d bytes", each)
	}
	runtime.KeepAlive(s)
}

func TestRecordsAndShardsTakeTurns_Q9(t *testing.T) {
	r := newRig(t, DefaultLimits, 100)
	r.SetMetadata(&pb.Queue{}, r.cfg.Shards)
	r.SetWatermark(&pb.Mark{Shard: 1, Epoch: 1, HighWatermark: 100})
	for _, want := range []string{"1/0#1", "0/0#1", "1/0#2", "1/1#1", "0/0#2", "0/1#1"} {
		r.expect(&pb.ReceiveRequest{Limit: 1}, want)
	}
}

func TestRecoveryAndExpiry_Q1(t *testing.T) {
	r := newRig(t, DefaultLimits, 3)
	r.do(acknowledge, r.expect(hold, "0/0#1 0/1#1 0/2#1")[2], 0)
	r.SetMetadata(r.cfg.Queue, []*pb.Shard{{Leader: 1, Epoch: 2, Recoveries: []*pb.Recovery{{Start: 2, End: 3, BehindEnd: true}}}})
	r.expect(hold, "")
	r.SetWatermark(&pb.Mark{Epoch: 2, LogStart: 1, HighWatermark: 3})
	r.do(acknowledge, r.expect(hold, "0/2#1")[0], 0)
	r.failOver()
	r.pass(time.Minute)
	if d := r.expect(hold, "0/1#2")[0]; d.Recoveries != 1 {
		t.Errorf("delivery %v does not name the recovery", d)
	}
	r.SetMetadata(r.cfg.Queue, []*pb.Shard{{State: pb.ShardState_SHARD_STATE_EXPIRED}})
	if r.pass(0); r.open != 0 {
		t.Error("the queue keeps a record of an expired shard")
	}
}

// TestShardOfALostReshard_Q1 recovers a cluster from metadata that lacks a shard which the ledger knows.
func TestShardOfALostReshard_Q1(t *testing.T) {
	r := newRig(t, DefaultLimits, 0)
	r.SetWatermark(&pb.Mark{Shard: 1, Epoch: 1, HighWatermark: 1})
	r.do(acknowledge, r.expect(hold, "1/0#1")[0], 0)
	recovered := []*pb.Shard{{Recoveries: []*pb.Recovery{{BehindEnd: true}}}}
	r.SetMetadata(r.cfg.Queue, recovered)
	r.pass(0)
	r.SetMetadata(r.cfg.Queue, append(recovered, &pb.Shard{Number: 1, Leader: 2, Epoch: 1}))
	r.failOver()
	r.expect(hold, "1/0#1")
}

func TestRunsEqualAList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var want [21]status
		s := newState(nil)
		h := s.shard(0)
		t.Repeat(map[string]func(*rapid.T){"set": func(t *rapid.T) {
			r := run{from: rapid.Uint64Range(0, 19).Draw(t, "from")}
			r.to, r.phase = rapid.Uint64Range(r.from+1, 20).Draw(t, "to"), phase(rapid.IntRange(0, 3).Draw(t, "phase"))
			s.set(h, r)
			var records, runs [finished + 1]int
			for o := range uint64(len(want)) {
				if r.from <= o && o < r.to {
					want[o] = r.status
				}
				if got := h.at(o); got.status != want[o] || got.to <= o {
					t.Fatalf("offset %d is in %v, want %v", o, got, want[o])
				}
				if records[want[o].phase]++; o == 0 || want[o] != want[o-1] {
					runs[want[o].phase]++
				}
			}
			got := []int{int(s.open), int(s.dead), h.due[fresh].Len(), h.due[open].Len(), h.due[dead].Len(), s.runs}
			if want := []int{records[open], records[dead], runs[0], runs[1], runs[2], runs[0] + runs[1] + runs[2] + runs[3]}; !slices.Equal(got, want) {
				t.Fatalf("the counts are %v, want %v", got, want)
			}
		}})
	})
}

func TestReplayEqualsMemoryAcrossCompactions_Q2(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := DefaultLimits
		limits.EntryRuns, limits.LedgerRuns = 4, 1
		r := newRig(t, limits, 12)
		r.SetWatermark(&pb.Mark{Shard: 1, Epoch: 1, HighWatermark: 12})
		got := r.call(&Call{Receive: peek}).Deliveries
		checkReplay := func(t *rapid.T) {
			want := r.dump()
			if r.failOver(); !slices.Equal(r.dump(), want) {
				t.Fatalf("replayed %v, want %v", r.dump(), want)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"receive": func(t *rapid.T) {
				got = append(got, r.call(&Call{Receive: []*pb.ReceiveRequest{peek, hold, deadLetters}[rapid.IntRange(0, 2).Draw(t, "kind")]}).Deliveries...)
			},
			"settle": func(t *rapid.T) {
				r.do(pb.Settlement_Action(rapid.IntRange(1, 5).Draw(t, "action")), got[rapid.IntRange(0, len(got)-1).Draw(t, "delivery")], time.Second)
			},
			"wait": func(*rapid.T) { r.pass(time.Minute) },
			"":     checkReplay,
		})

		// The random steps may be too few for a compaction.
		for entries := 0; r.log.start == 0; entries++ {
			if entries == 200 {
				t.Fatal("the ledger was not compacted")
			}
			r.do(acknowledge, &pb.Delivery{Receipt: &pb.Receipt{}}, 0)
		}
		checkReplay(t)
	})
}

func FuzzEntry(f *testing.F) {
	seed, _ := proto.Marshal(&pb.LedgerEntry{TimeMs: 1, Runs: []*pb.LedgerRun{{From: 1, Length: 2, Phase: 1, Grant: 3, Attempt: &pb.Attempt{Id: []byte("a")}}}})
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		r := newRig(t, DefaultLimits, 0)
		r.apply(data)
		var next uint64
		for _, x := range r.dump() {
			if x.from != next {
				t.Fatalf("the runs do not cover each offset once: %v", r.dump())
			}
			next = x.to % endless
		}
	})
}
