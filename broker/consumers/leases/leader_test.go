package leases

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/consumers/ledger"
	"shardstream/broker/replication/replica"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// rig is a leader and its ledger.Log, which commits when the test says so.
type rig struct {
	*leader
	t       *testing.T
	start   stream.Offset
	batches []stream.Batch // nil is a hole
	pending []func(error)
	refusal error
	nowMs   int64
}

func (r *rig) ClusterMs() int64 { return r.nowMs }

// ArrivalMs is a wrong clock, by which nothing may expire.
func (r *rig) ArrivalMs() int64 { return r.nowMs + 600_000 }

func (r *rig) Key() stream.ReplicaKey { return stream.ReplicaKey{} }
func (r *rig) TrimTo(o stream.Offset) { r.start = o }

func (r *rig) Status() replica.Status {
	end := stream.Offset(len(r.batches))
	return replica.Status{Leading: true, Start: r.start, HighWatermark: end, End: end}
}

func (r *rig) Read(from stream.Offset, _ int64, _, _ int) (replica.ReadResult, error) {
	return replica.ReadResult{Batches: slices.DeleteFunc(slices.Clone(r.batches[max(from, r.start):]), func(b stream.Batch) bool { return b == nil })}, nil
}

func (r *rig) Append(b stream.Batch, _ replica.AppendOptions, done func(error)) (stream.Offset, int64, error) {
	if r.refusal == nil {
		b.Stamp(1, r.Status().End, 0)
		r.batches, r.pending = append(r.batches, b), append(r.pending, done)
	}
	return 0, 0, r.refusal
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t}
	r.failOver()
	r.call(&pb.LeaseRequest{Call: &pb.LeaseRequest_CreateTable{CreateTable: &pb.Table{Name: "app", Key: []*pb.KeyPart{{Name: "k", Type: pb.Value_TYPE_S}}}}})
	return r
}

func (r *rig) failOver() {
	r.leader = newLeader(ledger.Config{Log: r, Wake: func() {}}, r, metadata.NewState)
}

func (r *rig) step() {
	if _, err := r.Step(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) commit() {
	for _, commit := range r.pending {
		commit(nil)
	}
	r.pending = nil
}

func (r *rig) submit(ctx context.Context, request *pb.LeaseRequest) <-chan *pb.LeaseResponse {
	done := make(chan *pb.LeaseResponse, 1)
	r.leader.submit(&call{ctx, request, callOverhead + proto.Size(request), time.Now(), func(got *pb.LeaseResponse) { done <- got }})
	return done
}

func (r *rig) call(request *pb.LeaseRequest) *pb.LeaseResponse {
	done := r.submit(r.t.Context(), request)
	for ; len(done) == 0; r.step() {
		r.commit()
	}
	return <-done
}

func put(key, size int) *pb.LeaseRequest {
	item := &pb.Item{Attributes: []*pb.Attribute{
		{Name: "k", Value: &pb.Value{Type: pb.Value_TYPE_S, Scalar: fmt.Append(nil, key)}},
		{Name: "v", Value: &pb.Value{Type: pb.Value_TYPE_S, Scalar: []byte(strings.Repeat("x", size))}},
	}}
	return &pb.LeaseRequest{Call: &pb.LeaseRequest_Write{Write: &pb.WriteItems{Writes: []*pb.WriteItem{{Kind: pb.WriteItem_KIND_PUT, Table: "app", Item: item}}}}}
}

var scan = &pb.LeaseRequest{Call: &pb.LeaseRequest_Search{Search: &pb.SearchItems{Table: "app"}}}

func TestOnlyAnAppendedWriteMayHaveAnEffect_L1(t *testing.T) {
	r := newRig(t)
	var calls []<-chan *pb.LeaseResponse
	for _, request := range []*pb.LeaseRequest{put(0, 1), scan} {
		calls = append(calls, r.submit(t.Context(), request))
		r.step()
	}
	calls, r.refusal = append(calls, r.submit(t.Context(), put(1, 1))), stream.DiskFull
	if _, err := r.Step(); err == nil {
		t.Error("the leader continues with a change that the ledger lacks")
	}
	calls = append(calls, r.submit(t.Context(), put(2, 1)))
	r.Close()
	for i, done := range append(calls, r.submit(t.Context(), put(3, 1))) {
		if got := <-done; got.Error == 0 || got.NoEffect != (i > 0) {
			t.Errorf("call %d: %v", i, got)
		}
	}
}

func TestAbandonedCallNeverRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		late := r.submit(t.Context(), put(0, 1))
		time.Sleep(maxWait)
		ctx, cancel := context.WithCancel(t.Context())
		canceled := r.submit(ctx, put(1, 1))
		cancel()
		if got := r.call(scan); got.Count != 0 || r.waitingBytes != 0 {
			t.Errorf("%v; %d bytes wait", got, r.waitingBytes)
		}
		for _, got := range []*pb.LeaseResponse{<-late, <-canceled} {
			if stream.Kind(got.Error) != stream.Throttled || !got.NoEffect {
				t.Errorf("an abandoned call gets %v", got)
			}
		}
	})
}

func TestCallsAreBoundedWithoutCommits_L3(t *testing.T) {
	const size = 300_000
	for request, perEntry := range map[*pb.LeaseRequest]int{put(0, size): 1, scan: entryAnswers/size + 1} {
		r := newRig(t)
		r.call(put(0, size))
		for len(r.submit(t.Context(), request)) == 0 {
			if r.waitingBytes > maxWaiting {
				t.Fatalf("%d bytes wait", r.waitingBytes)
			}
		}
		before := len(r.turns[0].calls)
		for range 10 {
			r.step()
		}
		if ran := before - len(r.turns[0].calls); ran > 4*perEntry {
			t.Errorf("%d calls have run, want at most 4 entries with %d", ran, perEntry)
		}
	}
}

func TestFloodDelaysAnotherCallerByOneEntry(t *testing.T) {
	r := newRig(t)
	for _, flood := range []*pb.LeaseRequest{put(0, entryChanges), scan} {
		for len(r.submit(t.Context(), flood)) == 0 {
		}
	}
	renewal, before := put(1, 100), len(r.batches)
	renewal.Caller = "other"
	if got := r.call(renewal); got.Error != 0 || len(r.batches) > before+3 {
		t.Errorf("%v after %d entries", got, len(r.batches)-before)
	}
}

func TestFailoversDuringCompactionsLoseNothing_L2(t *testing.T) {
	r := newRig(t)
	for i := range 150 {
		r.call(put(-1-i%8, 100_000))
		r.call(put(i, 1))
		if i%7 == 0 {
			r.failOver()
		}
	}
	r.failOver()
	if got := r.call(scan).Count; got != 158 || len(slices.Concat(r.batches[r.start:]...)) > 2*minGrowth {
		t.Errorf("%d items, and the ledger starts at %d of %d", got, r.start, len(r.batches))
	}
}

func TestHoleIsTrimmedBeforeACallRuns(t *testing.T) {
	r := newRig(t)
	for i := range 4 {
		r.call(put(i, 200_000))
	}
	r.batches[2] = nil
	for range 2 {
		r.failOver()
		if got := r.call(scan).Count; got != 3 || r.start != 5 {
			t.Errorf("%d items, and the ledger starts at %d", got, r.start)
		}
	}
}

func TestItemsExpireByTheClustersTimeWithoutCalls(t *testing.T) {
	r := newRig(t)
	r.call(&pb.LeaseRequest{Call: &pb.LeaseRequest_UpdateTable{UpdateTable: &pb.UpdateTable{Name: "app", TimeToLive: &pb.TimeToLive{Attribute: "v", Enabled: true}}}})
	for i := range 250 {
		request := put(i, 0)
		request.GetWrite().Writes[0].Item.Attributes[1].Value = &pb.Value{Type: pb.Value_TYPE_N, Scalar: []byte("60")}
		r.call(request)
	}
	for _, c := range []struct {
		nowMs int64
		left  uint32
	}{{59_000, 250}, {61_000, 0}} {
		r.nowMs = c.nowMs
		for range 3 {
			r.step()
			r.commit()
		}
		r.nowMs = 0 // a replay must not depend on the clock
		r.failOver()
		if got := r.call(scan).Count; got != c.left {
			t.Errorf("%d items at %d ms, want %d", got, c.nowMs, c.left)
		}
	}
}
