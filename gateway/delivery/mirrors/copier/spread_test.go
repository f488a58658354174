package copier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/ownstore/assignments"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/simworld"
)

// fleet is a world without faults in which six mirrors follow the same source. Its fields and methods need the world's lock.
type fleet struct {
	*world
	lastBatch map[stream.ShardID]stream.Batch
	storeDown bool
	starts    int // how often a gateway has taken an assignment for itself
}

const fleetMirrors = 6

func inFleet(t *testing.T, test func(*fleet)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{world: newWorld(t, 1), lastBatch: map[stream.ShardID]stream.Batch{}}
		f.source.quirks, f.source.skewMs, f.source.stride, f.source.transferTime = 0, 0, 0, 0
		for i := range fleetMirrors {
			f.addMirror(fmt.Sprint("m", i))
		}
		test(f)
	})
}

func (f *fleet) addMirror(id string) {
	described, first := f.source.summary(), FirstShards(f.source.list(), 0)
	streamID := f.Must(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
		Name: id, ShardCount: uint32(len(first)), Placement: simworld.Placement(len(first)), RetentionHours: described.Settings.RetentionHours,
		NewMirror: &pb.NewMirror{Mirror: &pb.Mirror{Id: id, PollMs: 1000}, SourceCreatedMs: described.CreatedMs, Shards: first},
	}}}).StreamId
	created := &pb.ReplicasCreated{NodeId: "n", Incarnation: 1}
	for _, sh := range f.State.Shards(streamID) {
		created.Replicas = append(created.Replicas, &pb.ReplicaRef{StreamId: streamID, Shard: sh.Number, ReplicaId: sh.Replicas[0].Id})
	}
	f.Must(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: created}})
	f.Must(&pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: streamID}}})
}

// join starts a gateway that has the roles of some mirrors, or of all if only is empty.
func (f *fleet) join(name string, only ...string) *process {
	p := &process{w: f.world, Process: f.NewProcess(40, 5)}
	p.launch(Config{
		Name: name, Log: slog.New(slog.DiscardHandler), NowMs: nowMs, Metadata: p, Last: f.last, Append: f.append,
		Propose: func(context.Context, *pb.Command) (*pb.CommandResult, error) { return &pb.CommandResult{}, nil },
		Store:   func(_ context.Context, r *pb.LeaseRequest) (*pb.LeaseResponse, error) { return f.lease(name, r) },
		Source: func(m *pb.Mirror) (Source, error) {
			if len(only) > 0 && !slices.Contains(only, m.Id) {
				return nil, errors.New("no such role")
			}
			return p, nil
		},
	})
	return p
}

// lease, last and append take the world's lock themselves.
func (f *fleet) lease(gateway string, r *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	f.Lock()
	defer f.Unlock()
	if f.storeDown {
		return nil, simworld.ErrFault
	}
	response := f.execute(r)
	for _, w := range r.GetWrite().GetWrites() {
		if response.Failure == nil && get(w.Item, "epoch") != "" && get(w.Item, "value") == gateway {
			f.starts++
		}
	}
	return response, nil
}

func (f *fleet) last(_ context.Context, id stream.ShardID) (stream.Offset, stream.Batch, error) {
	f.Lock()
	defer f.Unlock()
	return f.end(id), f.lastBatch[id], nil
}

func (f *fleet) append(_ context.Context, b stream.Batch) error {
	f.Lock()
	defer f.Unlock()
	if b.Base() != f.end(b.Shard()) {
		return errors.New("the leader refuses the batch")
	}
	b = bytes.Clone(b)
	b.Stamp(1, b.Base(), nowMs())
	f.lastBatch[b.Shard()] = b
	return nil
}

func (f *fleet) end(id stream.ShardID) stream.Offset {
	if b := f.lastBatch[id]; b != nil {
		return b.End()
	}
	return 0
}

// produce puts records into the source for some seconds. It must not have the world's lock.
func (f *fleet) produce(seconds int) {
	for range seconds {
		f.after(time.Second, func() { f.source.put(4) })
	}
}

// expectCopied requires that each mirror has as many records as the source.
func (f *fleet) expectCopied() {
	f.T.Helper()
	copied := 0
	for id := range f.lastBatch {
		copied += int(f.end(id))
	}
	if want := fleetMirrors * len(f.source.written); copied != want || want == 0 {
		f.T.Errorf("the mirrors have %d records, want %d", copied, want)
	}
}

func (f *fleet) assigned() map[string]assignments.Assignment {
	all, err := assignments.Store(f.store()).All(f.T.Context(), metadata.FeatureLevel)
	if err != nil {
		f.T.Error(err)
	}
	return all
}

// expectLoad requires these numbers of mirrors, by gateway.
func (f *fleet) expectLoad(want map[string]int) {
	f.T.Helper()
	got := map[string]int{}
	for _, a := range f.assigned() {
		got[a.Owner]++
	}
	if !maps.Equal(got, want) {
		f.T.Errorf("spread: the gateways have %v mirrors, want %v", got, want)
	}
}

// expectStarts requires that each mirror has started once, and again for each move.
func (f *fleet) expectStarts(moves int) {
	f.T.Helper()
	if f.starts != fleetMirrors+moves {
		f.T.Errorf("spread: the mirrors have started %d times, want %d", f.starts, fleetMirrors+moves)
	}
}

func TestMirrorsSpreadOverGateways(t *testing.T) {
	inFleet(t, func(f *fleet) {
		f.Do(func() { f.join("a") })
		f.produce(5)
		f.Do(func() {
			f.expectLoad(map[string]int{"a": 6})
			f.join("b")
			f.join("c")
		})
		f.produce(30)
		f.Do(func() { f.expectLoad(map[string]int{"a": 2, "b": 2, "c": 2}) })
		f.after(2*time.Minute, func() {
			f.expectStarts(4)
			f.expectCopied()
		})
	})
}

func TestMirrorsSpreadOnlyToGatewaysThatHaveTheirRole(t *testing.T) {
	inFleet(t, func(f *fleet) {
		f.Do(func() { f.join("a") })
		f.after(time.Second, func() {
			f.join("b", "m4")
			f.join("c", "none")
		})
		f.produce(60)
		f.after(5*time.Second, func() {
			f.expectLoad(map[string]int{"a": 5, "b": 1})
			if owner := f.assigned()["m4"].Owner; owner != "b" {
				f.T.Errorf("spread: m4 has the owner %q, want b", owner)
			}
			f.expectStarts(1)
			f.expectCopied()
		})
	})
}

func TestMirrorsSpreadBesideAGatewayWithoutAnOffer(t *testing.T) {
	inFleet(t, func(f *fleet) {
		f.Do(func() { f.join("a") })
		f.after(time.Second, func() { f.join("b") })
		for range 20 {
			f.after(3*time.Second, func() {
				if err := assignments.Store(f.store()).Offer(f.T.Context(), "other", assignments.Offer{FeatureLevel: metadata.FeatureLevel}); err != nil {
					f.T.Error(err)
				}
			})
		}
		f.Do(func() {
			f.expectLoad(map[string]int{"a": 3, "b": 3})
			for id, a := range f.assigned() {
				if a.Stream != 0 {
					f.T.Errorf("spread: the assignment of %s names its stream, so a pump takes it for that of a deleted mapping", id)
				}
			}
		})
	})
}

func TestMirrorsCopyAndStayWhileTheLeaseStoreIsDown(t *testing.T) {
	inFleet(t, func(f *fleet) {
		f.Do(func() { f.join("a") })
		f.after(time.Second, func() { f.join("b") })
		f.after(time.Minute, func() { f.storeDown = true })
		f.produce(60)
		f.after(5*time.Second, func() {
			f.expectCopied()
			f.storeDown = false
		})
		f.after(time.Minute, func() {
			f.expectLoad(map[string]int{"a": 3, "b": 3})
			f.expectStarts(3) // the gateway that beats first takes none of the other's lapsed assignments
		})
	})
}
