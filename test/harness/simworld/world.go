// Package simworld has what the simulations of a gateway's workers share: the real metadata with one broker and the
// stream "orders", the logs of its shards, and gateways whose calls meet faults. It runs in a synctest bubble.
package simworld

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Record is what a simulation stores.
type Record interface {
	Lose() // the record has expired, or a recovery has lost it
}

// Log has a shard's records by offset. Those below Start have expired.
type Log[R Record] struct {
	Records []R
	Start   uint64
}

// World is a cluster. Its fields and its methods need its lock, except Do and Await.
type World[R Record] struct {
	sync.Mutex
	T       *testing.T
	Rand    *rand.Rand
	State   *metadata.State
	View    *metadata.View
	ID      uint64 // of the stream
	Logs    map[uint32]*Log[R]
	Faults  int    // how many of 100 calls meet a fault
	Applied func() // runs after each command

	changed chan struct{} // Wake closes it
}

// Placement puts n shards on the broker.
func Placement(n int) []*pb.ReplicaNodes {
	return slices.Repeat([]*pb.ReplicaNodes{{NodeIds: []string{"n"}}}, n)
}

// New returns a world whose stream has two shards.
func New[R Record](t *testing.T, seed uint64) *World[R] {
	w := NewEmpty[R](t, seed)
	w.Create(&pb.CreateStream{ShardCount: 2})
	return w
}

// NewEmpty returns a world that has no stream until Create.
func NewEmpty[R Record](t *testing.T, seed uint64) *World[R] {
	w := &World[R]{
		T: t, Rand: rand.New(rand.NewPCG(seed, 0)), State: metadata.NewState(), View: &metadata.View{},
		Logs: map[uint32]*Log[R]{}, Applied: func() {}, changed: make(chan struct{}),
	}
	w.Must(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{
		ClusterId: "sim", TokenKey: make([]byte, 32), AccountId: "000000000000",
	}}})
	broker := &pb.Broker{NodeId: "n", DiskId: "d", FeatureLevel: metadata.MinLevel}
	w.Must(&pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{Broker: broker}}})
	return w
}

// Create names, places, creates and activates the world's stream.
func (w *World[R]) Create(c *pb.CreateStream) {
	c.Name, c.Placement = "orders", Placement(int(c.ShardCount))
	w.ID = w.Must(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: c}}).StreamId
	w.createReplicas()
	w.Must(&pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: w.ID}}})
}

// Do runs f under the lock.
func (w *World[R]) Do(f func()) {
	w.Lock()
	defer w.Unlock()
	f()
}

func (w *World[R]) Chance(percent int) bool { return w.Rand.IntN(100) < percent }

// Wake tells Await that the view or a log has changed.
func (w *World[R]) Wake() {
	close(w.changed)
	w.changed = make(chan struct{})
}

// Await waits until ok returns true.
func (w *World[R]) Await(ctx context.Context, ok func() bool) error {
	for {
		var changed chan struct{}
		if w.Do(func() { changed = w.changed }); ok() {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Apply commits a command.
func (w *World[R]) Apply(c *pb.Command) (result *pb.CommandResult) {
	c.TimeMs = time.Now().UnixMilli()
	old := w.State
	w.State, result = old.Apply(old.Index()+1, c)
	if events := metadata.ClientDiff(old, w.State); len(events) > 0 {
		w.View = w.View.Apply(events)
	}
	w.Wake()
	w.Applied()
	return result
}

// Must commits a command that must succeed.
func (w *World[R]) Must(c *pb.Command) *pb.CommandResult {
	result := w.Apply(c)
	if result.Error != 0 {
		w.T.Errorf("%v: %v", c, result)
	}
	return result
}

func (w *World[R]) createReplicas() {
	created := &pb.ReplicasCreated{NodeId: "n", Incarnation: w.State.Broker("n").GetIncarnation()}
	for _, sh := range w.State.Shards(w.ID) {
		if w.Logs[sh.Number] == nil && len(sh.Replicas) > 0 { // a passing shard has none
			w.Logs[sh.Number] = &Log[R]{}
			created.Replicas = append(created.Replicas, &pb.ReplicaRef{StreamId: w.ID, Shard: sh.Number, ReplicaId: sh.Replicas[0].Id})
		}
	}
	w.Must(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: created}})
}

func (w *World[R]) Split(sh *pb.Shard) {
	w.Must(&pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{
		StreamId: w.ID, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, Shard: sh.Number,
		SplitAtHi: sh.Range.StartHi/2 + sh.Range.EndHi/2, Placement: Placement(2),
	}}})
	w.SealParents()
	w.Seal(sh.Number)
}

// SealParents creates the children of the stream's reshard, and stops the writes to its parents.
func (w *World[R]) SealParents() {
	w.createReplicas()
	w.Must(&pb.Command{Op: &pb.Command_SealParents{SealParents: &pb.SealParents{StreamId: w.ID}}})
}

// Seal reports a parent's final offset. The last parent's seal ends the reshard.
func (w *World[R]) Seal(shard uint32) {
	sh := w.State.Shard(w.ID, shard)
	w.Must(&pb.Command{Op: &pb.Command_SealShards{SealShards: &pb.SealShards{NodeId: "n", Incarnation: w.State.Broker("n").GetIncarnation(), Seals: []*pb.Seal{{
		StreamId: w.ID, Shard: shard, Epoch: sh.Epoch, Version: sh.Version, FinalOffset: uint64(len(w.Logs[shard].Records)),
	}}}}})
}

func (w *World[R]) Expire(shard uint32, below uint64) {
	for l := w.Logs[shard]; l.Start < below; l.Start++ {
		l.Records[l.Start].Lose()
	}
}

// Recover loses a shard's records from an offset on. New records get their offsets.
func (w *World[R]) Recover(sh *pb.Shard, from uint64) {
	l, ref := w.Logs[sh.Number], &pb.ReplicaRef{StreamId: w.ID, Shard: sh.Number, ReplicaId: sh.Leader}
	w.Must(&pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{
		NodeId: "n", Incarnation: w.State.Broker("n").GetIncarnation(), Replicas: []*pb.ReplicaRef{ref},
	}}})
	w.Must(&pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
		StreamId: w.ID, Shard: sh.Number, Version: w.State.Shard(w.ID, sh.Number).Version, ReplicaId: ref.ReplicaId,
		NodeId: "n", Incarnation: w.State.Broker("n").GetIncarnation(), LostFrom: from, LostTo: uint64(len(l.Records)),
	}}})
	for _, r := range l.Records[from:] {
		r.Lose()
	}
	l.Records, l.Start = l.Records[:from], min(l.Start, from)
}
