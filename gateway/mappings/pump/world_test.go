package pump

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"shardstream/gateway/mappings/function"
	"shardstream/gateway/operation"
	"shardstream/internal/leasestore"
	"shardstream/internal/mappingstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	_ "shardstream/test/harness/bubble"
)

// world has the real metadata and lease store, and simulates a broker, a function and a destination for
// failures. It runs in a synctest bubble. Its methods need its lock.
type world struct {
	t *testing.T

	mu      sync.Mutex
	rng     *rand.Rand
	state   *metadata.State
	view    *metadata.View
	changed chan struct{} // closed when the view or a log changes
	id      uint64        // of the stream
	logs    map[uint32]*shardLog
	all     []*record
	leases  *leasestore.Store
	faults  int // how many of 100 calls meet a fault

	handler     func(event) function.Result
	events      []event
	failures    []map[string]any
	objects     []string // the keys of failure records in the bucket
	refusal     error    // of the destination for failures
	holder      *process // of the newest epoch
	cursors     map[uint32]*pb.ChannelCursor
	reads, uses int // calls of the broker, and of the lease store
	readBytes   int
	perPut      uint64 // records in a stored batch, if they all arrive at once; with 0, pages are tiny
}

type shardLog struct {
	records []*record
	start   uint64
}

type record struct {
	key, data                           string
	arrival                             int64
	epoch                               uint32
	gone, filtered                      bool
	delivered, handled, doomed, noticed bool // doomed: a gateway has tried to write its failure record, and noticed: with success
	failures                            int
}

const mappingID = "m"

var twoShards = []*pb.ReplicaNodes{{NodeIds: []string{"n"}}, {NodeIds: []string{"n"}}}

// newWorld returns a world whose stream has two shards and a mapping with Lambda's defaults, as change leaves them.
func newWorld(t *testing.T, seed uint64, change func(*pb.MappingSettings)) *world {
	w := &world{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), state: metadata.NewState(), view: &metadata.View{}, changed: make(chan struct{}),
		logs: map[uint32]*shardLog{}, leases: leasestore.NewStore(leasestore.DefaultLimits), cursors: map[uint32]*pb.ChannelCursor{},
		handler: func(event) function.Result { return answer("null") },
	}
	w.must(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "sim", TokenKey: make([]byte, 32), AccountId: "000000000000"}}})
	w.must(&pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{Broker: &pb.Broker{NodeId: "n", DiskId: "d"}}}})
	w.id = w.must(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: "orders", ShardCount: 2, Placement: twoShards}}}).StreamId
	w.createReplicas()
	w.must(&pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: w.id}}})
	w.putMapping(mappingID, func(m *pb.Mapping) { change(m.Settings) })
	return w
}

func (w *world) putMapping(id string, change func(*pb.Mapping)) {
	m := proto.CloneOf(metadata.MappingByID(w.state.Stream(w.id), id))
	if m == nil {
		m = &pb.Mapping{Id: id, Enabled: true, Settings: &pb.MappingSettings{
			Function: id, Region: "us-east-1", BatchSize: 100, Lanes: 1, MaxRetries: -1, MaxAgeS: -1, OnFailure: "arn:aws:sqs:us-east-1:000000000000:failures",
		}}
	}
	m.Version++
	change(m)
	w.must(&pb.Command{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: w.id, Mapping: m}}})
}

func (w *world) settings() *pb.MappingSettings { return w.state.Stream(w.id).Mappings[0].Settings }

func (w *world) do(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// after lets simulated time pass, and then runs f under the world's lock.
func (w *world) after(d time.Duration, f func()) {
	time.Sleep(d)
	w.do(f)
}

func (w *world) chance(percent int) bool { return w.rng.IntN(100) < percent }

func (w *world) wake() {
	close(w.changed)
	w.changed = make(chan struct{})
}

func (w *world) must(c *pb.Command) (result *pb.CommandResult) {
	c.TimeMs = time.Now().UnixMilli()
	old := w.state
	if w.state, result = old.Apply(old.Index()+1, c); result.Error != 0 {
		w.t.Errorf("%v: %v", c, result)
	}
	w.view = w.view.Apply(metadata.ClientDiff(old, w.state))
	w.wake()
	return result
}

func (w *world) createReplicas() {
	created := &pb.ReplicasCreated{NodeId: "n", Incarnation: 1}
	for _, sh := range w.state.Shards(w.id) {
		if w.logs[sh.Number] == nil {
			w.logs[sh.Number] = &shardLog{}
			created.Replicas = append(created.Replicas, &pb.ReplicaRef{StreamId: w.id, Shard: sh.Number, ReplicaId: sh.Replicas[0].Id})
		}
	}
	w.must(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: created}})
}

// shardOf returns the open shard of one of 16 keys. The keys below 8 begin in shard 0.
func (w *world) shardOf(key int) *pb.Shard {
	shards, hash := w.state.Shards(w.id), uint64(key)<<60+1<<50
	return shards[slices.IndexFunc(shards, func(sh *pb.Shard) bool {
		return sh.State == pb.ShardState_SHARD_STATE_OPEN && sh.Range.StartHi <= hash && hash <= sh.Range.EndHi
	})]
}

func (w *world) put(key int, data string) *record {
	sh := w.shardOf(key)
	r := &record{key: fmt.Sprint(key), data: data, arrival: time.Now().UnixMilli(), epoch: sh.Epoch}
	w.all, w.logs[sh.Number].records = append(w.all, r), append(w.logs[sh.Number].records, r)
	w.wake()
	return r
}

func (w *world) split(sh *pb.Shard) {
	w.must(&pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{
		StreamId: w.id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, Shard: sh.Number, SplitAtHi: sh.Range.StartHi/2 + sh.Range.EndHi/2, Placement: twoShards,
	}}})
	w.createReplicas()
	w.must(&pb.Command{Op: &pb.Command_SealParents{SealParents: &pb.SealParents{StreamId: w.id}}})
	sh = w.state.Shard(w.id, sh.Number)
	w.must(&pb.Command{Op: &pb.Command_SealShards{SealShards: &pb.SealShards{NodeId: "n", Incarnation: 1, Seals: []*pb.Seal{{
		StreamId: w.id, Shard: sh.Number, Epoch: sh.Epoch, Version: sh.Version, FinalOffset: uint64(len(w.logs[sh.Number].records)),
	}}}}})
}

func (w *world) expire(shard uint32, below uint64) {
	for l := w.logs[shard]; l.start < below; l.start++ {
		l.records[l.start].gone = true
	}
}

// recover loses a shard's records from an offset on. New records get their offsets.
func (w *world) recover(sh *pb.Shard, from uint64) {
	l, ref := w.logs[sh.Number], &pb.ReplicaRef{StreamId: w.id, Shard: sh.Number, ReplicaId: sh.Leader}
	w.must(&pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{NodeId: "n", Incarnation: 1, Replicas: []*pb.ReplicaRef{ref}}}})
	w.must(&pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
		StreamId: w.id, Shard: sh.Number, Version: w.state.Shard(w.id, sh.Number).Version, ReplicaId: ref.ReplicaId, NodeId: "n", Incarnation: 1, LostFrom: from, LostTo: uint64(len(l.records)),
	}}})
	for _, r := range l.records[from:] {
		r.gone = true
	}
	l.records, l.start = l.records[:from], min(l.start, from)
}

// store returns the lease store without faults and checks.
func (w *world) store() mappingstate.Store {
	return func(_ context.Context, r *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		response, _ := w.leases.Execute(r, time.Now().UnixMilli())
		return response, nil
	}
}

func (w *world) summary() mappingstate.Summary {
	stored, err := w.store().Load(w.t.Context(), mappingID)
	if err != nil {
		w.t.Error(err)
	}
	return stored[mappingID].Summary()
}

// rewind frees the assignment, and replaces a checkpoint.
func (w *world) rewind(c *pb.MappingCheckpoint) {
	ctx, s := w.t.Context(), w.store()
	errCreate := s.Create(ctx)
	assignments, errAssignments := s.Assignments(ctx)
	epoch, err := s.Take(ctx, mappingID, assignments[mappingID].Epoch, "")
	if err := errors.Join(errCreate, errAssignments, err, s.Save(ctx, mappingID, epoch, c)); err != nil {
		w.t.Error(err)
	}
	delete(w.cursors, c.Shard)
}

// process is a gateway. All its calls can meet faults. Its fields need the world's lock.
type process struct {
	pb.DataClient
	w           *world
	seen        *metadata.View
	dead        bool
	pausedUntil time.Time
	lacks       bool // does not know the function
	cancel      func()
	running     sync.WaitGroup
}

func (w *world) start(changes ...func(*Config)) *process {
	p := &process{w: w, seen: w.view}
	cfg := Config{
		Name: fmt.Sprint(w.rng.Uint64()), Log: slog.New(slog.DiscardHandler), NowMs: func() int64 { return time.Now().UnixMilli() }, Metadata: p, Store: p.lease,
		Pages: operation.PageReader{Timeout: 10 * time.Second, Broker: func(*metadata.View, string) (pb.DataClient, error) { return p, nil }},
		Function: func(name string) (f *function.Function) {
			w.do(func() {
				if !p.lacks {
					f = &function.Function{Name: name, Concurrency: 16, Invoke: p.invoke}
				}
			})
			return f
		},
		PutRecord: func(ctx context.Context, _, _ string, data []byte) error { return p.putFailure(ctx, "", data) },
		PutObject: func(ctx context.Context, _, _, key string, data []byte) error { return p.putFailure(ctx, key, data) },
	}
	for _, change := range changes {
		change(&cfg)
	}
	var ctx context.Context
	ctx, p.cancel = context.WithCancel(w.t.Context())
	p.running.Go(func() { Run(ctx, cfg) })
	w.t.Cleanup(p.stop)
	return p
}

// stop must not have the world's lock.
func (p *process) stop() {
	p.cancel()
	p.running.Wait()
}

var errFault = stream.Errorf(stream.Unavailable, "test", "injected fault")

// call runs f under the world's lock. Before and after that, the call may fail, and the process may die or
// pause. A paused call takes effect even if its context has ended, as a late packet does.
func (p *process) call(ctx context.Context, f func() error) (err error) {
	if err := errors.Join(ctx.Err(), p.hazard()); err != nil {
		return errFault
	}
	p.w.do(func() { err = f() })
	return errors.Join(err, p.hazard())
}

func (p *process) hazard() (err error) {
	var delay time.Duration
	p.w.do(func() {
		if w := p.w; w.chance(w.faults) {
			switch w.rng.IntN(30) {
			case 0:
				p.dead = true
			case 1:
				p.pausedUntil = time.Now().Add(time.Duration(w.rng.IntN(40)) * time.Second)
			default:
				err = errFault
			}
		}
		if p.dead {
			err = errFault
		}
		delay = max(time.Until(p.pausedUntil), time.Duration(1+p.w.rng.IntN(5))*time.Millisecond)
	})
	time.Sleep(delay)
	return err
}

// Load lags behind the world while there are faults.
func (p *process) Load() (m *metadata.View) {
	p.w.do(func() {
		if p.w.faults == 0 || p.w.chance(40) {
			p.seen = p.w.view
		}
		m = p.seen
	})
	return m
}

func (p *process) Await(ctx context.Context, ok func(*metadata.View) bool) (m *metadata.View, err error) {
	err = p.await(ctx, func() bool {
		m = p.Load()
		return ok(m)
	})
	return m, err
}

func (p *process) await(ctx context.Context, ok func() bool) error {
	for {
		var changed chan struct{}
		if p.w.do(func() { changed = p.w.changed }); ok() {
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

// lease now and then lets a write time out, and take effect much later.
func (p *process) lease(ctx context.Context, request *pb.LeaseRequest) (response *pb.LeaseResponse, _ error) {
	w := p.w
	execute := func() (response *pb.LeaseResponse) {
		w.uses++
		response, _ = w.leases.Execute(request, time.Now().UnixMilli())
		if response.NowMs = time.Now().UnixMilli(); response.Failure == nil {
			w.checkWrites(p, request.GetWrite().GetWrites())
		}
		return response
	}
	err := p.call(ctx, func() error {
		if request.GetWrite() != nil && w.chance(w.faults) {
			delay := time.Duration(w.rng.IntN(3000)) * time.Millisecond
			p.running.Go(func() { w.after(delay, func() { execute() }) })
			return errFault
		}
		response = execute()
		return nil
	})
	return response, err
}

func (p *process) Read(ctx context.Context, in *pb.ReadRequest, _ ...grpc.CallOption) (*pb.ReadResponse, error) {
	out := &pb.ReadResponse{}
	return out, p.call(ctx, func() error {
		p.w.reads++
		l := p.w.logs[in.Shard.Shard]
		out.LogStart, out.HighWatermark = l.start, uint64(len(l.records))
		if out.Settling = p.w.chance(p.w.faults); out.Settling {
			out.HighWatermark = l.start
		}
		from, perPut, size := max(in.Offset, l.start), max(1, p.w.perPut), 0
		records := uint64(in.MaxRecords + 1)
		if p.w.perPut == 0 {
			records = min(records, 8)
		}
		for o := from - from%perPut; max(o, from) < min(from+records, out.HighWatermark) && size < int(in.MaxBytes); o += perPut {
			put := l.records[o:min(o+perPut, out.HighWatermark)]
			b := stream.NewBatch(nil, stream.ShardID{Stream: stream.StreamID(p.w.id), Number: in.Shard.Shard}, [16]byte{1}, [16]byte{}, 1)
			for _, r := range put {
				b = b.AppendRecord(stream.Record{PartitionKey: []byte(r.key), Data: []byte(r.data)})
			}
			stream.FinishBatch(b, len(put))
			b.Stamp(stream.Epoch(put[0].epoch), stream.Offset(o), put[0].arrival)
			size, p.w.readBytes = size+len(b), p.w.readBytes+len(b)
			out.Batches = append(out.Batches, b)
		}
		return nil
	})
}

type tail struct {
	grpc.ClientStream
	recv func() (*pb.TailEvent, error)
}

func (t tail) Recv() (*pb.TailEvent, error) { return t.recv() }

func (p *process) Tail(ctx context.Context, in *pb.TailRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[pb.TailEvent], error) {
	return tail{recv: func() (*pb.TailEvent, error) {
		e := &pb.TailEvent{}
		return e, p.await(ctx, func() bool {
			p.w.do(func() { e.HighWatermark = uint64(len(p.w.logs[in.Shard.Shard].records)) })
			return e.HighWatermark > in.Offset
		})
	}}, p.hazard()
}
