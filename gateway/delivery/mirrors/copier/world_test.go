package copier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	_ "shardstream/test/harness/bubble"
	"shardstream/test/harness/simworld"
)

const mirrorID = "m"

// world has the real metadata and lease store, and simulates a broker and a source. It runs in a synctest bubble.
// Its methods need its lock, unless they let time pass.
type world struct {
	*simworld.World[*record]
	source      *remote
	leases      *leasestore.Store
	gateways    [3]*process // the first one lacks the role
	latenciesMs []int       // each gateway gets one of these

	mirror    *pb.Mirror              // as it was created
	first     []*pb.SourceShard       // with which it began
	gaps      map[place]*pb.MirrorGap // those that a saved status has had
	savedGaps uint64
	mayGap    bool   // the copy has come close to the source's trim horizon
	unlocked  bool   // clients have the table
	promoted  bool   // the promotion has ended
	onCopy    func() // runs once, when a write to the table has arrived at the lease store
	commands  int    // that gateways have proposed

	aheadMs     atomic.Int64 // by which the cluster's time is wrong; needs no lock
	mayBeAhead  bool         // a status can still have such a time
	badSinceMs  int64        // since when the source is down or contradicts the copy, or 0
	calmSinceMs int64        // from when on no gateway meets a fault or is paused, or 0
}

// place lies before the record at an offset.
type place struct {
	shard  uint32
	offset int
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{World: simworld.NewEmpty[*record](t, seed), leases: leasestore.NewStore(leasestore.DefaultLimits), gaps: map[place]*pb.MirrorGap{}}
	w.latenciesMs = []int{5, 5, 150}
	w.source = &remote{
		w: w, dense: w.Chance(50), spread: pick[uint64](w, 4, 1000), endLate: w.Chance(50), hangs: w.Chance(50), quirks: pick(w, 0, 10, 25), retentionHours: pick[uint32](w, 24, 24, 168),
		skewMs: pick[int64](w, 0, 0, 240_000, -240_000), lazyMs: pick[int64](w, 0, 0, 300_000),
		written: map[stream.SequenceNumber]*record{},
	}
	w.source.renews = !w.source.dense && w.Chance(70)
	w.source.pageCap = 40
	if !w.source.dense {
		w.source.stride = pick(w, 0, 2*time.Hour, 2*time.Hour)
	}
	w.source.transferTime = pick(w, 0, 0, 0, 100*time.Millisecond)
	w.source.create()
	return w
}

func pick[T any](w *world, among ...T) T { return among[w.Rand.IntN(len(among))] }

// createMirror does what mirrors.Create does.
func (w *world) createMirror(fromMs int64, pollMs uint32) {
	described := w.source.summary()
	w.first = FirstShards(w.source.list(), fromMs)
	if err := mirrorstate.Store(w.store()).Copy(mirrorID, leaseTable).Create(w.T.Context(), &pb.Table{Key: []*pb.KeyPart{{Name: "leaseKey", Type: pb.Value_TYPE_S}}}); err != nil {
		w.T.Error(err)
	}
	w.Create(&pb.CreateStream{ShardCount: uint32(len(w.first)), RetentionHours: described.Settings.RetentionHours, NewMirror: &pb.NewMirror{
		Mirror: &pb.Mirror{Id: mirrorID, FromMs: fromMs, PollMs: pollMs, Tables: []string{leaseTable}}, SourceCreatedMs: described.CreatedMs, Shards: w.first,
	}})
	w.mirror = w.stream().Mirror
}

func (w *world) stream() *pb.Stream { return w.State.Stream(w.ID) }

// after lets simulated time pass, and then runs f under the world's lock.
func (w *world) after(d time.Duration, f func()) {
	time.Sleep(d)
	w.Do(f)
}

// control takes one step of a reshard's handshake.
func (w *world) control() {
	for _, number := range w.stream().GetReshard().GetParents() {
		if sh := w.State.Shard(w.ID, number); sh.State == pb.ShardState_SHARD_STATE_OPEN {
			w.SealParents()
			return
		} else if !sh.Sealed && w.Chance(80) {
			w.Seal(number)
			w.checkShards()
		}
	}
}

// commit places a command's shards, as the raft leader does.
func (w *world) commit(c *pb.Command) *pb.CommandResult {
	if r := c.GetReshard(); r != nil {
		r.Placement = simworld.Placement(w.State.ReshardChildren(r))
	}
	before := w.stream()
	result := w.Apply(c)
	if result.Error == pb.ErrorKind_ERROR_KIND_NONE {
		w.checkCommand(c, before)
	}
	return result
}

func (w *world) execute(r *pb.LeaseRequest) *pb.LeaseResponse {
	response, _ := w.leases.Execute(r, nowMs())
	response.NowMs = nowMs()
	return response
}

// store returns the lease store without faults and checks.
func (w *world) store() ownstore.Store {
	return func(_ context.Context, r *pb.LeaseRequest) (*pb.LeaseResponse, error) { return w.execute(r), nil }
}

func (w *world) saved() mirrorstate.SavedMirror {
	all, err := mirrorstate.Store(w.store()).Mirrors(w.T.Context())
	if err != nil {
		w.T.Error(err)
	}
	return all[mirrorID]
}

// process is a gateway. All its calls can meet faults. Its fields need the world's lock.
type process struct {
	*simworld.Process[*record]
	w          *world
	lacksRole  bool
	lacksRoute bool  // to the source
	cutUntilMs int64 // it can't reach the lease store, so it copies on beside its successor
	cancel     func()
	running    sync.WaitGroup
}

func (w *world) start(lacksRole bool) *process {
	p := &process{w: w, Process: w.NewProcess(40, pick(w, w.latenciesMs...)), lacksRole: lacksRole}
	cfg := Config{
		Name: fmt.Sprint(w.Rand.Uint64()), Log: slog.New(slog.DiscardHandler), NowMs: func() int64 { return nowMs() + w.aheadMs.Load() }, Metadata: p,
		Propose: p.propose, Store: p.lease, Last: p.last, Append: p.append,
		Source: func(*pb.Mirror) (Source, error) {
			if lacksRole {
				return nil, errors.New("no such role")
			}
			return p, nil
		},
	}
	p.launch(cfg)
	return p
}

// launch runs the copier until the process stops or the test ends.
func (p *process) launch(cfg Config) {
	var ctx context.Context
	ctx, p.cancel = context.WithCancel(p.w.T.Context())
	p.running.Go(func() { Run(ctx, cfg) })
	p.w.T.Cleanup(p.stop)
}

// stop must not have the world's lock.
func (p *process) stop() {
	p.cancel()
	p.running.Wait()
}

// write now and then lets a call time out, and take effect much later.
func (p *process) write(ctx context.Context, f func() error) error {
	return p.Call(ctx, func() error {
		if w := p.w; w.Chance(w.Faults) {
			delay := time.Duration(w.Rand.IntN(8000)) * time.Millisecond
			p.running.Go(func() { w.after(delay, func() { _ = f() }) })
			return simworld.ErrFault
		}
		return f()
	})
}

func (p *process) propose(ctx context.Context, c *pb.Command) (*pb.CommandResult, error) {
	result := make(chan *pb.CommandResult, 1)
	if err := p.write(ctx, func() error {
		p.w.commands++
		result <- p.w.commit(c)
		return nil
	}); err != nil {
		return nil, err
	}
	return <-result, nil
}

func (p *process) lease(ctx context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	call, response := p.Call, make(chan *pb.LeaseResponse, 1)
	if request.GetWrite() != nil {
		call = p.write
	}
	if err := call(ctx, func() error {
		if p.lacksRole {
			p.w.T.Error("M9: a gateway without the role competes for the mirror")
		}
		if nowMs() < p.cutUntilMs {
			return simworld.ErrFault
		}
		if f := p.w.onCopy; f != nil && slices.ContainsFunc(request.GetWrite().GetWrites(), func(w *pb.WriteItem) bool { return w.Table == leaseTable }) {
			p.w.onCopy = nil
			f()
		}
		r := p.w.execute(request)
		if r.Failure == nil {
			p.w.checkWrites(request.GetWrite().GetWrites())
		}
		response <- r
		return nil
	}); err != nil {
		return nil, err
	}
	return <-response, nil
}

// last now and then omits the newest batch, as a leader does until it has committed that batch.
func (p *process) last(ctx context.Context, id stream.ShardID) (end stream.Offset, b stream.Batch, err error) {
	err = p.Call(ctx, func() error {
		w := p.w
		records := w.Logs[id.Number].Records
		if n := len(records); n > 0 && nowMs()-records[n-1].batch.Arrival() < 5000 && w.Chance(3*w.Faults) {
			records = records[:records[n-1].batch.Base()]
		}
		if end = stream.Offset(len(records)); end > 0 && records[end-1].batch.Arrival() >= metadata.ExpiredBefore(w.View.Cluster, w.stream(), nowMs()) {
			b = records[end-1].batch
		}
		return nil
	})
	return end, b, err
}

// append has the rules of replica.Append for a mirrored shard.
func (p *process) append(ctx context.Context, b stream.Batch) error {
	b = bytes.Clone(b)
	return p.write(ctx, func() error {
		w, shard := p.w, b.Shard().Number
		sh, l := w.State.Shard(w.ID, shard), w.Logs[shard]
		if sh.GetState() != pb.ShardState_SHARD_STATE_OPEN || !metadata.TakesCopies(sh) || int(b.Base()) != len(l.Records) {
			return errors.New("the leader refuses the batch")
		}
		b.Stamp(stream.Epoch(sh.Epoch), b.Base(), nowMs())
		for o, stored := range b.Records() {
			origin := b.Origin(o)
			rec := w.source.written[origin.Sequence(shard, metadata.CreatedSecond(sh))]
			if rec == nil || !slices.Equal(rec.Key, stored.PartitionKey) || !slices.Equal(rec.Data, stored.Data) {
				w.T.Errorf("M2: the source never had the record at %d of shard %d", o, shard)
				return errRefused
			}
			w.checkNext(rec, origin.ArrivalMs)
			rec.batch, rec.offset, l.Records = b, int(o), append(l.Records, rec)
		}
		return nil
	})
}
