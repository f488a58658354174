package rounds

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"shardstream/gateway/channels/destination"
	"shardstream/gateway/channels/keys"
	"shardstream/internal/bucket"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	_ "shardstream/test/harness/bubble"
)

// world has the real metadata, and simulates one broker and a store. It runs in a synctest bubble.
type world struct {
	t *testing.T

	mu            sync.Mutex
	rng           *rand.Rand
	state         *metadata.State
	view          *metadata.View
	changed       chan struct{} // closed when view is replaced
	id            uint64        // of the stream
	logs          map[uint32]*shardLog
	all           []*record
	objects       map[string][]byte
	marks         map[string]bool // the keys of those objects, which objects lacks
	planned       map[string]bool // the keys of all committed plans
	faults        int             // how many of 100 calls meet a fault
	refusal       error           // of each call to the store
	hanging       string          // the bucket that never answers
	calls         int             // to the store
	commands      int             // from workers
	refusedCopies int             // attempts that took the bucket for an older copy
	unreliable    int             // how many of 100 calls to the store fail
}

type shardLog struct {
	records []*record
	start   uint64
}

type record struct {
	data    string
	arrival int64
	epoch   uint32
	gone    bool // expired or lost
}

func (r *record) bad() bool { return strings.HasPrefix(r.data, "bad") }

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), state: metadata.NewState(), view: &metadata.View{}, changed: make(chan struct{}),
		logs: map[uint32]*shardLog{}, objects: map[string][]byte{}, marks: map[string]bool{}, planned: map[string]bool{},
	}
	w.must(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "sim", TokenKey: make([]byte, 32), AccountId: "000000000000"}}})
	w.must(&pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{Broker: &pb.Broker{NodeId: "n", DiskId: "d"}}}})
	w.id = w.must(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: "orders", ShardCount: 2, Placement: twoShards}}}).StreamId
	w.createReplicas()
	w.must(&pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: w.id}}})
	return w
}

var twoShards = []*pb.ReplicaNodes{{NodeIds: []string{"n"}}, {NodeIds: []string{"n"}}}

// do runs f under the world's lock, which all other methods of world need.
func (w *world) do(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) chance(percent int) bool { return w.rng.IntN(100) < percent }

func (w *world) apply(c *pb.Command) (result *pb.CommandResult) {
	c.TimeMs = time.Now().UnixMilli()
	old := w.state
	w.state, result = old.Apply(old.Index()+1, c)
	if events := metadata.ClientDiff(old, w.state); len(events) > 0 {
		w.view = w.view.Apply(events)
	}
	close(w.changed)
	w.changed = make(chan struct{})
	for _, c := range w.view.Channels {
		for _, r := range c.Round.GetRanges() {
			for choice := range 2 {
				key, _ := keys.Namer{Cluster: "sim", Stream: "orders", Channel: c, Version: keys.Version, Choice: choice}.Object(r)
				w.planned[c.Name+"/"+key] = true
			}
		}
	}
	return result
}

func (w *world) must(c *pb.Command) *pb.CommandResult {
	result := w.apply(c)
	if result.Error != 0 {
		w.t.Errorf("%v: %v", c, result)
	}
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

// create adds a channel whose id and bucket have its name.
func (w *world) create(name string, freshness uint32) {
	b := &pb.ChannelBucket{Name: name}
	w.must(&pb.Command{Op: &pb.Command_CreateChannel{CreateChannel: &pb.CreateChannel{StreamId: w.id, Channel: &pb.Channel{Id: name, Name: name, Settings: &pb.ChannelSettings{
		Format: "JSON", Compression: "NONE", FreshnessS: freshness, DeadLetters: b, DeadLetterPrefix: "errors/",
		Destination: &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{Bucket: b, KeyTemplate: "data/!{HH}!{mm}"}},
	}}}}})
}

func (w *world) channel(name string) *pb.Channel {
	return metadata.ChannelByID(w.state.Stream(w.id), name)
}

func (w *world) openShard() *pb.Shard {
	open := slices.DeleteFunc(slices.Clone(w.state.Shards(w.id)), func(sh *pb.Shard) bool { return sh.State != pb.ShardState_SHARD_STATE_OPEN })
	return open[w.rng.IntN(len(open))]
}

func (w *world) put(sh *pb.Shard, valid bool) {
	r := &record{data: fmt.Sprint(len(w.all)), arrival: time.Now().UnixMilli(), epoch: sh.Epoch}
	if !valid {
		r.data = "bad" + stream.RecordSequence(sh.Number, metadata.CreatedSecond(sh), stream.Offset(len(w.logs[sh.Number].records)), r.arrival/1000).String()
	}
	w.all, w.logs[sh.Number].records = append(w.all, r), append(w.logs[sh.Number].records, r)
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
	l, copyID := w.logs[sh.Number], sh.Leader
	w.must(&pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{NodeId: "n", Incarnation: 1, Replicas: []*pb.ReplicaRef{{StreamId: w.id, Shard: sh.Number, ReplicaId: copyID}}}}})
	w.must(&pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
		StreamId: w.id, Shard: sh.Number, Version: w.state.Shard(w.id, sh.Number).Version, ReplicaId: copyID, NodeId: "n", Incarnation: 1, LostFrom: from, LostTo: uint64(len(l.records)),
	}}})
	for _, r := range l.records[from:] {
		r.gone = true
	}
	l.records, l.start = l.records[:from], min(l.start, from)
}

// process is a gateway. All its calls can meet faults. Its fields need the world's lock.
type process struct {
	pb.DataClient
	w           *world
	seen        *metadata.View
	dead        bool
	pausedUntil time.Time
	stop        func() // waits until the worker has stopped
}

// start starts a gateway. change may change its worker.
func (w *world) start(change ...func(*worker)) *process {
	p := &process{w: w, seen: w.view}
	set := destination.OfServer(p)
	worker := &worker{
		Name: fmt.Sprint(w.rng.Uint64()), Timeout: 10 * time.Second, Log: slog.New(slog.DiscardHandler), Metadata: p, slots: newSlots(4),
		NowMs: func() int64 { return time.Now().UnixMilli() }, Destinations: func() *destination.Set { return set },
		Broker: func(*metadata.View, string) (pb.DataClient, error) { return p, nil },
	}
	for _, f := range change {
		f(worker)
	}
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { worker.run(ctx) })
	p.stop = func() {
		cancel()
		running.Wait()
	}
	w.t.Cleanup(p.stop)
	return p
}

var errFault = stream.Errorf(stream.Unavailable, "test", "injected fault")

// call runs f under the world's lock. Before and after that, the call may fail, and the process may
// die or pause. A paused call takes effect even if its context has ended, as a late packet does.
func (p *process) call(ctx context.Context, f func() error) (err error) {
	if err := errors.Join(ctx.Err(), p.hazard()); err != nil {
		return errFault
	}
	p.w.do(func() { err = f() })
	if p.hazard() != nil {
		return errFault
	}
	return err
}

func (p *process) hazard() (err error) {
	var delay time.Duration
	p.w.do(func() {
		if w := p.w; w.chance(w.faults) {
			switch w.rng.IntN(10) {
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
		delay = max(time.Until(p.pausedUntil), time.Duration(1+p.w.rng.IntN(20))*time.Millisecond)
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

func (p *process) Await(ctx context.Context, ok func(*metadata.View) bool) (*metadata.View, error) {
	for {
		var changed chan struct{}
		p.w.do(func() { changed = p.w.changed })
		if m := p.Load(); ok(m) {
			return m, nil
		}
		select {
		case <-changed:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (p *process) Propose(ctx context.Context, c *pb.Command) (result *pb.CommandResult, _ error) {
	err := p.call(ctx, func() error {
		p.w.commands++
		result = p.w.apply(c)
		p.seen = p.w.view
		change := c.GetChangeChannel()
		if result.Error == 0 && strings.Contains(change.GetClaim().GetError(), "older copy") {
			p.w.refusedCopies++
		}
		if change.GetFinish() != nil {
			p.w.checkCursors(change.ChannelId)
		}
		return nil
	})
	return result, err
}

func (p *process) Progress(ctx context.Context, in *pb.ProgressRequest, _ ...grpc.CallOption) (*pb.ProgressResponse, error) {
	out := &pb.ProgressResponse{NowMs: time.Now().UnixMilli()}
	return out, p.call(ctx, func() error {
		for _, q := range in.Shards {
			l := p.w.logs[q.Shard.Shard]
			r, end := &pb.ReaderProgress{Offset: q.Offsets[0]}, uint64(len(l.records))
			if o := max(r.Offset, l.start); o < end { // a full range has 16 records
				r.ArrivalMs, r.SpanEnd = l.records[o].arrival, min(end, o+16)
				r.SpanBytes = (r.SpanEnd - o) * q.SpanBytes / 16
			}
			out.Shards = append(out.Shards, &pb.ShardProgress{Start: l.start, HighWatermark: end, Readers: []*pb.ReaderProgress{r}})
		}
		return nil
	})
}

func (p *process) Read(ctx context.Context, in *pb.ReadRequest, _ ...grpc.CallOption) (*pb.ReadResponse, error) {
	out := &pb.ReadResponse{}
	return out, p.call(ctx, func() error {
		if !in.ForQueue {
			p.w.t.Error("a read counts against the shard's limits")
		}
		l := p.w.logs[in.Shard.Shard]
		out.LogStart, out.HighWatermark = l.start, uint64(len(l.records))
		if out.Settling = p.w.chance(p.w.faults); out.Settling {
			out.HighWatermark = l.start
		}
		from := max(in.Offset, l.start)
		for o := from; o < min(from+4, out.HighWatermark); o++ {
			r := l.records[o]
			b := stream.NewBatch(nil, stream.ShardID{Stream: stream.StreamID(p.w.id), Number: in.Shard.Shard}, [16]byte{1}, [16]byte{}, 1)
			b = b.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte(r.data)})
			stream.FinishBatch(b, 1)
			b.Stamp(stream.Epoch(r.epoch), stream.Offset(o), r.arrival)
			out.Batches = append(out.Batches, b)
		}
		return nil
	})
}

func (p *process) Open(name, _ string) bucket.Store { return store{p: p, name: name} }

type store struct {
	bucket.Bucket
	p    *process
	name string
}

func (s store) call(ctx context.Context, f func(*world) error) error {
	w, hangs := s.p.w, false
	w.do(func() { w.calls, hangs = w.calls+1, w.hanging != "" && strings.HasPrefix(s.name, w.hanging) })
	if hangs {
		return wait.For(ctx, 1000*time.Hour)
	}
	return s.p.call(ctx, func() error {
		if w.refusal != nil {
			return w.refusal
		}
		if w.unreliable > 0 && w.chance(w.unreliable) {
			return errFault
		}
		return f(w)
	})
}

func (s store) Head(ctx context.Context, key string) (bucket.Head, error) {
	return bucket.Head{}, s.call(ctx, func(w *world) error {
		if w.objects[s.name+"/"+key] == nil {
			return fs.ErrNotExist
		}
		return nil
	})
}

func (s store) Get(ctx context.Context, key string) (content []byte, _ error) {
	err := s.call(ctx, func(w *world) error {
		content = w.objects[s.name+"/"+key]
		return nil
	})
	return content, err
}

func (s store) ListAfter(ctx context.Context, prefix, _ string) (listed []string, _ error) {
	err := s.call(ctx, func(w *world) error {
		for key := range w.marks {
			if strings.HasPrefix(key, s.name+"/"+prefix) {
				listed = append(listed, strings.TrimPrefix(key, s.name+"/"))
			}
		}
		return nil
	})
	slices.Sort(listed)
	return listed, err
}

func (s store) Delete(ctx context.Context, key string) error {
	return s.call(ctx, func(w *world) error {
		delete(w.marks, s.name+"/"+key)
		return nil
	})
}

func (s store) Upload(ctx context.Context, key string, _ bucket.Options) bucket.Upload {
	return &upload{ctx: ctx, s: s, key: s.name + "/" + key}
}

type upload struct {
	bytes.Buffer
	ctx context.Context
	s   store
	key string
}

func (u *upload) Close() {}

func (u *upload) Commit(replace bool) error {
	return u.s.call(u.ctx, func(w *world) error {
		old := w.objects[u.key]
		switch {
		case u.Len() == 0:
			w.marks[u.key] = true
			return nil
		case old != nil && !replace:
			return fs.ErrExist
		case old != nil && !bytes.Equal(old, u.Bytes()):
			w.t.Errorf("D5: %s had %q, and now has %q", u.key, old, u.String())
		case strings.Contains(u.key, "/data/") && !w.planned[u.key]:
			w.t.Errorf("D2: no committed plan has %s", u.key)
		}
		w.objects[u.key] = u.Bytes()
		return nil
	})
}

// stored returns how often a channel's bucket has each record.
func (w *world) stored(name string) map[string]int {
	counts := make(map[string]int)
	for key, content := range w.objects {
		if !strings.HasPrefix(key, name+"/") {
			continue
		}
		for line := range strings.Lines(string(content)) {
			if _, rest, isLetter := strings.Cut(line, `"sequenceNumber":"`); isLetter {
				line = "bad" + rest[:strings.Index(rest, `"`)]
			}
			counts[strings.TrimSpace(line)]++
		}
	}
	return counts
}

func (w *world) checkCursors(name string) {
	stored := w.stored(name)
	for _, sh := range w.state.Shards(w.id) {
		for _, r := range w.logs[sh.Number].records[:metadata.ChannelStart(w.channel(name), sh)] {
			if stored[r.data] == 0 && !r.gone {
				w.t.Errorf("D3: the cursor of shard %d has passed the record %s, which the store does not have", sh.Number, r.data)
				return
			}
		}
	}
}

// checkDelivered checks D1 when a channel has nothing left to do.
func (w *world) checkDelivered(name string) {
	w.t.Helper()
	stored, totals := w.stored(name), w.channel(name).GetTotals()
	if warning := w.channel(name).Reason; warning != "" || w.refusedCopies > 0 {
		w.t.Errorf("D11: without any copy, channel %s has refused its bucket %d times, and warns %q", name, w.refusedCopies, warning)
	}
	var gone, bad uint64
	for _, r := range w.all {
		if n := stored[r.data]; n > 1 || n == 0 && !r.gone {
			w.t.Fatalf("D1: channel %s has stored the record %s %d times: %v", name, r.data, n, w.channel(name))
		}
		if r.gone {
			gone++
		} else if r.bad() {
			bad++
		}
	}
	all, counted := uint64(len(w.all)), totals.GetRecords()+totals.GetDeadLetters()+totals.GetExpired()
	recovered := slices.ContainsFunc(w.state.Shards(w.id), func(sh *pb.Shard) bool { return len(sh.Recoveries) > 0 })
	if totals.GetExpired() > gone || totals.GetDeadLetters() < bad || counted > all || counted < all && !recovered {
		w.t.Errorf("D1: channel %s counts %v, of %d records with %d gone and %d bad", name, totals, all, gone, bad)
	}
}
