package gateway

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/recordlog"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

// This model checks that retries are stored once (I22). Clients send each
// request to two gateways in several attempts, which can be lost, delayed,
// duplicated and reordered. Meanwhile the test reshards, toggles encryption,
// and moves leaders. The leaders run the real broker/replication/replica code. The network,
// disks, metadata and clock are simulated.

// modelLog is a replica's log in memory. Records become durable after a moment.
type modelLog struct {
	replica.Log // nil, because a leader without followers never calls the other methods

	world *modelWorld

	mu      sync.Mutex
	batches []stream.Batch
	epoch   stream.Epoch
	durable stream.Offset
	pending chan func()
}

func (w *modelWorld) newLog(batches []stream.Batch) *modelLog {
	l := &modelLog{world: w, batches: batches, pending: make(chan func(), 10_000)}
	l.durable = l.End()
	w.running.Go(func() {
		for f := range l.pending {
			w.pause(5 * time.Millisecond)
			f()
		}
	})
	return l
}

func (l *modelLog) Append(b stream.Batch, done func(error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.batches = append(l.batches, b)
	l.pending <- func() {
		l.mu.Lock()
		l.durable = b.End()
		l.mu.Unlock()
		done(nil)
	}
	return nil
}

func (l *modelLog) Adopt(e stream.Epoch, done func(error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.epoch = e
	l.pending <- func() { done(nil) }
	return nil
}

func (l *modelLog) End() stream.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.batches); n > 0 {
		return l.batches[n-1].End()
	}
	return 0
}

func (l *modelLog) DurableEnd() stream.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.durable
}

func (l *modelLog) LastArrival() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.batches); n > 0 {
		return l.batches[n-1].Arrival()
	}
	return 0
}

func (l *modelLog) Read(from, limit stream.Offset, _ int) (found []stream.Batch, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range l.batches {
		if b.End() > from && b.Base() < limit {
			found = append(found, b)
		}
	}
	return found, nil
}

func (l *modelLog) Epoch() stream.Epoch {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.epoch
}

func (l *modelLog) EpochOf(stream.Offset) stream.Epoch    { return 0 }
func (l *modelLog) Start() stream.Offset                  { return 0 }
func (l *modelLog) HW() stream.Offset                     { return l.DurableEnd() }
func (l *modelLog) SetHW(stream.Offset)                   {}
func (l *modelLog) InheritEpochs([]recordlog.EpochStart)  {}
func (l *modelLog) EpochTable() []recordlog.EpochStart    { return nil }
func (l *modelLog) FindTime(int64) (stream.Offset, error) { return 0, nil }

type modelEnv struct {
	replica.Env // nil, because a leader without followers never calls the other methods

	begun time.Time
}

func (e modelEnv) Now() int64                { return time.Now().UnixMilli() }
func (e modelEnv) Tolerance() time.Duration  { return 0 }
func (e modelEnv) Recent() int64             { return 0 }
func (e modelEnv) Elapsed() time.Duration    { return time.Since(e.begun) }
func (e modelEnv) NeedTick(*replica.Replica) {}

// modelShard is a shard with its current leader.
type modelShard struct {
	node   string
	log    *modelLog
	leader *replica.Replica
	view   replica.View
	id     stream.ShardID
	tokens int // how many records the shard's limits admit now
}

type modelWorld struct {
	t       *testing.T
	limited bool // shards have limits
	calm    bool // leaders stay, and the stream is not resharded
	// restarts lets leaders restart and lose their memory. A leader that is still
	// restoring does not check first attempts for repeats, so in this mode
	// clients never abandon a first attempt.
	restarts bool
	// signed makes clients sign their requests, with a key whose tenant has a write rate. With
	// replays, a proxy also sends some attempts twice, and the client gets the faster answer.
	signed, replays bool
	// auto starts the stream with the record distribution AUTO, and switching changes it back and forth.
	auto, switching bool
	switched        []int64              // when the stream became AUTO, Unix ms
	lost            map[[16]byte][]int64 // by invocation, when leaders that knew of a retry stopped
	broker          *fakeBroker
	stream          uint64
	memory          replica.DedupBudget
	running         sync.WaitGroup

	mu     sync.Mutex // protects shards, logs
	shards map[stream.ShardID]*modelShard
	logs   []*modelLog

	dice   sync.Mutex // protects random and modelShard.tokens; lock it after the other mutexes
	random *rand.Rand
}

func (w *modelWorld) draw(n int) int {
	w.dice.Lock()
	defer w.dice.Unlock()
	return w.random.IntN(n)
}

func (w *modelWorld) pause(most time.Duration) { time.Sleep(time.Duration(w.draw(int(most)))) }

// lead starts a new leader for a shard, whose log contains batches.
func (w *modelWorld) lead(s *modelShard, node string, batches []stream.Batch, restarted bool) {
	s.node, s.log = node, w.newLog(batches)
	w.logs = append(w.logs, s.log)
	s.view.Version++
	s.view.Epoch++
	s.view.Leader = stream.ReplicaID(s.view.Epoch)
	s.view.MinInSync, s.view.InSync = 1, []stream.ReplicaID{s.view.Leader}
	s.view.Members = []replica.Member{{ID: s.view.Leader, Node: stream.NodeID(node), Eligible: true}}
	s.leader = replica.New(stream.ReplicaKey{Shard: s.id, Replica: s.view.Leader}, stream.NodeID(node), 1, s.log, modelEnv{begun: time.Now()}, &w.memory)
	leader := s.leader
	if !restarted { // a promoted follower already remembers the recent batches
		_ = leader.Restore()
	}
	leader.SetView(s.view)
	w.running.Go(func() {
		w.pause(300 * time.Millisecond)
		_ = leader.Restore()
	})
}

// follow starts leaders for new shards, and opens and closes shards to match
// the metadata.
func (w *modelWorld) follow() {
	w.broker.mu.Lock()
	shards := slices.Clone(w.broker.shards[w.stream])
	w.broker.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range shards {
		id := stream.ShardID{Stream: stream.StreamID(w.stream), Number: m.Number}
		s := w.shards[id]
		if s == nil {
			if m.Leader == 0 {
				continue // a shard between the parents and the children of a reshard
			}
			s = &modelShard{id: id}
			w.shards[id] = s
			w.lead(s, "n1", nil, false)
		}
		s.view.Version++
		s.view.CreatedMs, s.view.Open = m.CreatedMs, m.State == pb.ShardState_SHARD_STATE_OPEN
		s.leader.SetView(s.view)
	}
}

// move elects another leader, which may lack unacknowledged batches.
func (w *modelWorld) move(number uint32) {
	id := stream.ShardID{Stream: stream.StreamID(w.stream), Number: number}
	w.mu.Lock()
	s := w.shards[id]
	if s == nil {
		w.mu.Unlock()
		return
	}
	_ = s.leader.Restore() // Retried needs the complete table
	ids, _ := s.leader.Retried()
	for id := range slices.Chunk(ids, 16) {
		w.lost[[16]byte(id)] = append(w.lost[[16]byte(id)], time.Now().UnixMilli())
	}
	s.leader.Close()
	s.log.mu.Lock()
	batches, durable := slices.Clone(s.log.batches), s.log.durable
	s.log.mu.Unlock()
	if w.draw(2) == 0 {
		batches = slices.DeleteFunc(batches, func(b stream.Batch) bool { return b.End() > durable })
	}
	node := []string{"n1", "n2"}[w.draw(2)]
	w.lead(s, node, batches, w.restarts && w.draw(3) == 0)
	epoch := s.view.Epoch
	w.mu.Unlock()
	w.pause(50 * time.Millisecond) // the gateways learn of the new leader late
	w.broker.editShard(w.stream, number, func(s *pb.Shard) {
		s.Epoch, s.Leader = uint32(epoch), uint64(epoch)
		s.Replicas = []*pb.Replica{{Id: uint64(epoch), NodeId: node}}
	})
}

func (w *modelWorld) reshard() {
	w.broker.mu.Lock()
	var open []*pb.Shard
	for _, s := range w.broker.shards[w.stream] {
		if s.State == pb.ShardState_SHARD_STATE_OPEN {
			open = append(open, s)
		}
	}
	least := (len(open) + 1) / 2
	change := &pb.Reshard{StreamId: w.stream, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: uint32(least + w.draw(min(2*len(open), 6)-least+1))}
	if w.draw(3) == 0 {
		s := open[w.draw(len(open))]
		middle := stream.HashKey{Hi: s.Range.StartHi/2 + s.Range.EndHi/2 + 1}
		if len(open) == 12 || middle.Hi>>60 == s.Range.StartHi>>60 {
			w.broker.mu.Unlock()
			return
		}
		change = &pb.Reshard{StreamId: w.stream, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, Shard: s.Number, SplitAtHi: middle.Hi}
	}
	r, e := w.broker.reshardLocked(change)
	if r.Error != 0 {
		w.broker.mu.Unlock()
		return
	}
	w.broker.publishLocked(e)
	w.broker.mu.Unlock()
	w.follow()
	w.pause(100 * time.Millisecond)
	w.broker.seal(w.stream)
	w.follow()
	for { // wait until the parents have committed all their records
		w.pause(50 * time.Millisecond)
		done := true
		w.mu.Lock()
		w.broker.mu.Lock()
		for _, n := range w.broker.streams[w.stream].Reshard.Parents {
			id := stream.ShardID{Stream: stream.StreamID(w.stream), Number: n}
			s := w.shards[id]
			end := s.log.End()
			done = done && s.leader.Leading() && s.log.DurableEnd() == end
			w.broker.logs[id].end = end
		}
		if done {
			w.broker.publishLocked(w.broker.finishLocked(w.stream))
		}
		w.broker.mu.Unlock()
		w.mu.Unlock()
		if done {
			w.follow()
			return
		}
	}
}

func (w *modelWorld) sign(r *http.Request, at time.Time) {
	if w.signed {
		(&env{t: w.t}).signWith(r, signing{access: "A", secret: "s", at: at, service: "kinesis", region: "eu-west-1"})
	}
}

func (w *modelWorld) encrypt(g *Gateway) {
	op := []string{"StartStreamEncryption", "StopStreamEncryption"}[w.draw(2)]
	r, _ := http.NewRequest(http.MethodPost, "http://balancer/", strings.NewReader(`{"StreamName":"s","EncryptionType":"KMS","KeyId":"k"}`))
	r.Header.Set("X-Amz-Target", "Kinesis_20131202."+op)
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	w.sign(r, time.Now())
	a := httptest.NewRecorder()
	g.Handler().ServeHTTP(a, r)
	if a.Code != http.StatusOK {
		w.t.Errorf("%s: %d %s", op, a.Code, a.Body)
	}
}

func (w *modelWorld) switchDistribution() {
	if w.broker.switchDistribution(w.stream) {
		w.switched = append(w.switched, time.Now().UnixMilli())
	}
}

type modelData struct {
	pb.DataClient // nil, because puts never call the other methods

	world *modelWorld
	node  string
}

func (modelData) ReportUsage(context.Context, *pb.UsageReport, ...grpc.CallOption) (*pb.ReportUsageResponse, error) {
	return &pb.ReportUsageResponse{}, nil
}

func (d modelData) leader(ref *pb.ShardRef) (*modelShard, *replica.Replica, error) {
	d.world.mu.Lock()
	defer d.world.mu.Unlock()
	s := d.world.shards[shardOf(ref)]
	if s == nil || s.node != d.node {
		return nil, nil, stream.Errorf(stream.NotLeader, "model", "not here")
	}
	return s, s.leader, nil
}

// travel simulates the network: it delays a message and sometimes loses it.
func (d modelData) travel(ctx context.Context) error {
	d.world.pause(4 * time.Millisecond)
	switch d.world.draw(40) {
	case 0:
		return stream.Errorf(stream.Unavailable, "model", "the connection is broken")
	case 1:
		select {
		case <-ctx.Done():
		case <-time.After(time.Duration(d.world.draw(int(time.Second)))):
		}
	}
	return ctx.Err()
}

func (d modelData) Append(ctx context.Context, in *pb.AppendRequest, _ ...grpc.CallOption) (*pb.AppendResponse, error) {
	if in.Batches[0].Part { // let reshards and retries run between a refusal and the admitted part
		d.world.pause(time.Second)
	}
	if err := d.travel(ctx); err != nil {
		return nil, err
	}
	out := &pb.AppendResponse{}
	done := make(chan struct{}, len(in.Batches))
	for _, sb := range in.Batches {
		r := &pb.AppendResult{}
		out.Results = append(out.Results, r)
		fail := func(err error) {
			r.Error = pb.ErrorKind(stream.KindOf(err))
			if n := replica.Admitted(0); errors.As(err, &n) {
				r.Admitted = uint32(n)
			}
			done <- struct{}{}
		}
		b, err := stream.CheckUnstamped(sb.Batch)
		if err != nil {
			d.world.t.Error(err)
		}
		s, leader, err := d.leader(sb.Shard)
		if err != nil {
			fail(err)
			continue
		}
		options := replica.AppendOptions{Repeat: sb.Repeat, Part: sb.Part}
		if d.world.limited {
			options.Admit = func(b stream.Batch) int { return d.world.admit(s, b.Count()) }
		}
		base, arrival, err := leader.Append(b, options, func(err error) {
			if err != nil {
				fail(err)
				return
			}
			done <- struct{}{}
		})
		if err != nil {
			fail(err)
			continue
		}
		r.BaseOffset, r.ArrivalMs = uint64(base), arrival
	}
	for range in.Batches {
		select {
		case <-done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if err := d.travel(ctx); err != nil {
		return nil, err
	}
	return out, nil
}

// admit returns how many records of a batch fit a shard's limits.
func (w *modelWorld) admit(s *modelShard, records int) int {
	w.dice.Lock()
	defer w.dice.Unlock()
	s.tokens = min(s.tokens+w.random.IntN(3), 8)
	if records > s.tokens {
		return s.tokens
	}
	s.tokens -= records
	return records
}

func (d modelData) FindRepeat(ctx context.Context, in *pb.FindRepeatRequest, _ ...grpc.CallOption) (*pb.FindRepeatResponse, error) {
	if err := d.travel(ctx); err != nil {
		return nil, err
	}
	out := &pb.FindRepeatResponse{}
	_, leader, err := d.leader(in.Shard)
	if err == nil && in.Claimant != nil {
		err = leader.TakeOver([16]byte(in.InvocationId), [16]byte(in.Claimant), uint16(in.Attempt), in.Closed)
	}
	if err == nil && in.Retried {
		out.Retried, err = leader.Retried()
	} else if err == nil {
		var found replica.Repeat
		if found, err = leader.FindRepeat([16]byte(in.RequestId), [16]byte(in.InvocationId), uint16(in.Attempt)); err == nil {
			out.BaseOffset, out.ArrivalMs = uint64(found.Base), found.Arrival
			for _, ordinal := range found.Ordinals {
				out.Ordinals = append(out.Ordinals, uint32(ordinal))
			}
		}
	}
	out.Error = pb.ErrorKind(stream.KindOf(err))
	return out, d.travel(ctx)
}

// modelRecord is the result that a client got for a record.
type modelRecord struct {
	hash  string  // the explicit hash key
	told  string  // "stored", "refused", an error code, or "" if no answer came
	at    string  // sequence number
	by    string  // request id
	began []int64 // when each attempt began, Unix ms
}

// modelClient sends puts one at a time, and retries each put as an SDK would.
type modelClient struct {
	world    *modelWorld
	gateways []*Gateway
	name     string
	told     map[string]modelRecord // results, keyed by the record's data
	hashes   map[string]string      // hash keys, keyed by the record's data
	began    []int64                // see modelRecord
}

func (c *modelClient) run(requests int) {
	const fixed = "11111111-2222-4333-8444-5555555555"
	for n := range requests {
		body, data, bad := c.request(n)
		invocation := fmt.Sprintf("%08x-2222-4333-8444-%012d", c.world.draw(1<<31), n)
		if c.world.draw(4) == 0 { // some clients send one id with all requests
			invocation = fixed + c.name
		}
		c.began = nil
		a, answered := c.insist(body, invocation)
		for i, d := range data {
			r := modelRecord{hash: c.hashes[d], began: c.began, by: strings.Join(map[string][]string(a.header)["x-amzn-RequestId"], "")}
			switch {
			case !answered:
			case a.status != 200:
				r.told = "refused"
				if !bad {
					c.world.t.Errorf("%d %s", a.status, a.raw)
				}
			default:
				member := a.body["Records"].([]any)[i].(m)
				if code, failed := member["ErrorCode"]; failed {
					r.told = code.(string)
				} else {
					r.told, r.at = "stored", member["SequenceNumber"].(string)
				}
			}
			if bad && r.told == "stored" {
				c.world.t.Errorf("a request with invalid base64 was stored: %s", body)
			}
			c.told[d] = r
		}
	}
}

// request returns a random PutRecords body and its records' data. bad is true
// if one record has invalid base64.
func (c *modelClient) request(n int) (body string, all []string, bad bool) {
	wrong := -1
	count := 1 + c.world.draw(6)
	if c.world.draw(10) == 0 {
		wrong = c.world.draw(count)
	}
	var records []string
	for i := range count {
		data := fmt.Sprintf("%s-%02d-%d ", c.name, n, i)
		text := base64.StdEncoding.EncodeToString([]byte(data + strings.Repeat(" ", (3-len(data)%3)%3)))
		if c.world.draw(4) == 0 { // make the data long and add slashes, which some clients escape
			text += strings.Repeat("////", 100)
		}
		if c.world.draw(2) == 0 {
			text = strings.ReplaceAll(text, "/", `\/`)
		}
		if c.world.auto && !c.world.signed && c.world.draw(40) == 0 { // a record that fills a run
			text += strings.Repeat("AAAA", 90_000)
		}
		if i == wrong {
			text = "!!!!"
		}
		hash := stream.HashKey{Hi: uint64(c.world.draw(16)) << 60, Lo: 1}
		records = append(records, fmt.Sprintf(`{"PartitionKey":"k","ExplicitHashKey":"%s","Data":"%s"}`, hash, text))
		all = append(all, strings.TrimSpace(data))
		c.hashes[strings.TrimSpace(data)] = hash.String()
	}
	return `{"StreamName":"s","Records":[` + strings.Join(records, ",") + `]}`, all, wrong >= 0
}

// insist retries a request as an SDK does, up to 12 attempts. Abandoned
// attempts can still arrive or keep running in a gateway.
func (c *modelClient) insist(body, invocation string) (answer, bool) {
	for attempt := 1; attempt <= 12; attempt++ {
		answers, signedAt := make(chan answer, 2), time.Now()
		c.began = append(c.began, signedAt.UnixMilli())
		send := func() {
			late := time.Duration(c.world.draw(int(3 * time.Millisecond)))
			if c.world.draw(5) == 0 {
				late = time.Duration(c.world.draw(int(3 * time.Second)))
			}
			g := c.gateways[c.world.draw(len(c.gateways))]
			time.Sleep(late)
			r, _ := http.NewRequest(http.MethodPost, "http://balancer/", bytes.NewReader([]byte(body)))
			r.Header.Set("X-Amz-Target", "Kinesis_20131202.PutRecords")
			r.Header.Set("Content-Type", "application/x-amz-json-1.1")
			r.Header.Set("Amz-Sdk-Invocation-Id", invocation)
			r.Header.Set("Amz-Sdk-Request", "attempt="+strconv.Itoa(attempt)+"; max=12")
			c.world.sign(r, signedAt)
			w := httptest.NewRecorder()
			g.Handler().ServeHTTP(w, r)
			a := answer{status: w.Code, header: w.Header(), raw: w.Body.Bytes()}
			if err := json.Unmarshal(a.raw, &a.body); err != nil {
				c.world.t.Errorf("%d %s: %v", a.status, a.raw, err)
			}
			answers <- a
		}
		c.world.running.Go(send)
		if c.world.replays && c.world.draw(2) == 0 {
			c.world.running.Go(send)
		}
		patience := 15 * time.Second
		if attempt < 8 && (attempt > 1 || !c.world.restarts) && c.world.draw(2) == 0 {
			patience = time.Duration(c.world.draw(int(200 * time.Millisecond)))
		}
		select {
		case a := <-answers:
			if a.body["__type"] == exceeded { // the tenant's rate
				c.world.pause(time.Second)
			} else if a.status < 500 {
				return a, true
			}
		case <-time.After(patience):
		}
	}
	return answer{}, false
}

// lateCluster delays metadata events, so that its gateway routes with stale
// metadata.
type lateCluster struct {
	*fakeBroker
	world *modelWorld
}

func (c lateCluster) WatchMetadata(ctx context.Context, in *pb.WatchMetadataRequest, o ...grpc.CallOption) (grpc.ServerStreamingClient[pb.MetadataEvent], error) {
	w, err := c.fakeBroker.WatchMetadata(ctx, in, o...)
	return lateWatch{w, c.world}, err
}

type lateWatch struct {
	grpc.ServerStreamingClient[pb.MetadataEvent]
	world *modelWorld
}

func (w lateWatch) Recv() (*pb.MetadataEvent, error) {
	e, err := w.ServerStreamingClient.Recv()
	if err == nil {
		w.world.pause(300 * time.Millisecond)
	}
	return e, err
}

func TestPutsAreStoredOnce_I22(t *testing.T) {
	runSeeds(t, 20, func(t *testing.T, seed uint64) { runModel(t, seed, false) })
}

func TestSpreadPutsAreStoredOnce_I22(t *testing.T) {
	runSeeds(t, 18, func(t *testing.T, seed uint64) { runModel(t, seed, true) })
}

// runSeeds runs a model once per seed. SHARDSTREAM_SEEDS overrides the number
// of seeds, and SHARDSTREAM_SEED selects a single seed.
func runSeeds(t *testing.T, seeds uint64, run func(*testing.T, uint64)) {
	first, seeds := uint64(1), form.Size(3, seeds)
	if s := os.Getenv("SHARDSTREAM_SEEDS"); s != "" {
		seeds, _ = strconv.ParseUint(s, 10, 64)
	}
	if s := os.Getenv("SHARDSTREAM_SEED"); s != "" {
		first, _ = strconv.ParseUint(s, 10, 64)
		seeds = 1
	}
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { run(t, seed) })
		})
	}
}

func runModel(t *testing.T, seed uint64, auto bool) {
	w := &modelWorld{t: t, random: rand.New(rand.NewPCG(seed, 0)), shards: make(map[stream.ShardID]*modelShard), limited: seed%3 == 0, calm: seed%6 == 0, restarts: seed%4 == 0}
	w.signed, w.replays = seed%5 >= 2, seed%5 >= 3
	w.auto, w.switching, w.lost = auto, auto && seed%2 == 1, make(map[[16]byte][]int64)
	var keys func() *credentials.Set
	if w.signed {
		set, err := credentials.Parse([]byte(`
tenants: [{name: a, streams: [s], quotas: {write-bytes-per-second: 2KiB}}]
keys: [{access-key: A, secret-key: s, tenant: a}]`))
		must(t, err)
		keys = func() *credentials.Set { return set }
	}
	w.broker = newFakeBroker(time.Now)
	w.broker.resharding = true
	w.broker.addNode("n2")
	var gateways []*Gateway
	for i, cluster := range []pb.ClusterClient{w.broker, lateCluster{w.broker, w}} {
		g, err := New(Config{
			Cluster: cluster, WatchSilence: time.Hour, KeyProvider: &testProvider{}, Credentials: keys, NoConsole: true,
			Compression: []pb.Compression{pb.Compression_COMPRESSION_SMALL, pb.Compression_COMPRESSION_FAST}[i], // so attempts differ in their codec
			Data:        func(node, _ string) (pb.DataClient, error) { return modelData{world: w, node: node}, nil },
		}, nil)
		must(t, err)
		gateways = append(gateways, g)
	}
	w.broker.mu.Lock()
	_, e := w.broker.createLocked(&pb.CreateStream{Name: "s", ShardCount: 2})
	w.broker.publishLocked(e)
	w.broker.mu.Unlock()
	w.stream = w.broker.streamID("s")
	if auto {
		w.switchDistribution()
		time.Sleep(time.Second) // the gateways learn of the stream
	}
	w.follow()

	var clients sync.WaitGroup
	var all []*modelClient
	for i := range 4 {
		c := &modelClient{world: w, gateways: gateways, name: fmt.Sprintf("%02d", i), told: make(map[string]modelRecord), hashes: make(map[string]string)}
		all = append(all, c)
		clients.Go(func() { c.run(40) })
	}
	ended := make(chan struct{})
	go func() { clients.Wait(); close(ended) }()
	for busy := true; busy; {
		select {
		case <-ended:
			busy = false
		case <-time.After(time.Duration(w.draw(int(time.Second)))):
			if w.calm {
				continue
			}
			if w.switching && w.draw(3) == 0 {
				w.switchDistribution()
			}
			switch w.draw(4) {
			case 0, 1:
				w.reshard()
			case 2:
				w.encrypt(gateways[0])
			case 3:
				w.broker.mu.Lock()
				number := w.draw(len(w.broker.shards[w.stream]))
				w.broker.mu.Unlock()
				w.move(uint32(number))
			}
		}
	}
	time.Sleep(time.Minute) // let abandoned attempts finish
	synctest.Wait()         // orders their writes before check, for the race detector
	w.check(gateways[0], all)
	for _, g := range gateways {
		if err := g.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	}
	for _, l := range w.logs {
		close(l.pending)
	}
	w.running.Wait()
}

// crossedGap reports whether an abandoned attempt's batch arrived after a leader took the retry's takeover
// with it, or after a switch to AUTO that the retry preceded. These are the known limits of I22.
func (w *modelWorld) crossedGap(r modelRecord, b stream.Batch) bool {
	next := int(b.Attempt())
	gaps := slices.Concat(w.switched, w.lost[b.InvocationID()])
	return next < len(r.began) && slices.ContainsFunc(gaps, func(ms int64) bool { return r.began[next] <= ms && ms <= b.Arrival() })
}

// check compares the shards' records with the results that the clients got.
func (w *modelWorld) check(g *Gateway, clients []*modelClient) {
	encrypted := 0
	batches := make(map[string][]stream.Batch)
	stored, by := make(map[string][]string), make(map[string]string)
	for id, s := range w.shards {
		for _, b := range s.log.batches {
			if b.Encrypted() {
				m := g.service.Metacache.Load()
				var err error
				if b, err = g.service.Keys.Decrypt(w.t.Context(), m, m.Stream(w.stream), b); err != nil {
					w.t.Fatal(err)
				}
				encrypted++
			}
			b, err := b.Plain()
			must(w.t, err)
			for offset, r := range b.Records() {
				created := int64(0)
				for _, m := range w.broker.shards[w.stream] {
					if m.Number == id.Number {
						created = metadata.CreatedSecond(m)
					}
				}
				data := strings.Fields(string(r.Data))[0]
				batches[data] = append(batches[data], b)
				by[data] = transport.FormatID(b.RequestID())
				stored[data] = append(stored[data], stream.RecordSequence(id.Number, created, offset, b.Arrival()/1000).String())
			}
		}
	}
	counts := make(map[string]int)
	for _, c := range clients {
		last := make(map[string]string) // the latest sequence number for each hash key
		for _, data := range slices.Sorted(maps.Keys(c.told)) {
			r, at := c.told[data], stored[data]
			if r.at != "" && !w.auto {
				if r.at <= last[r.hash] {
					w.t.Errorf("%s is stored at %s, before an earlier record of its key", data, r.at)
				}
				last[r.hash] = r.at
			}
			counts[r.told]++
			late := w.auto && len(at) > 1 && slices.ContainsFunc(batches[data], func(b stream.Batch) bool { return w.crossedGap(r, b) })
			if late {
				counts["doubled across a gap"]++
			}
			if late || w.replays && r.told != "refused" && (!w.calm || r.told == exceeded) {
				// A replay can be stored after a reshard, a restart or a refusal.
				if r.at != "" && !slices.Contains(at, r.at) {
					w.t.Errorf("%s was acknowledged as %s, but its copies are at %v", data, r.at, at)
				}
				continue
			}
			switch r.told {
			case "stored":
				if len(at) != 1 || at[0] != r.at {
					w.t.Errorf("%s was acknowledged as %s and is stored at %v", data, r.at, at)
				}
			case exceeded:
				// Only the leader that refused an attempt remembers the refusal. The
				// next leader, or a child's leader, can still store an earlier attempt.
				if len(at) != 0 && (w.calm || by[data] == r.by) || len(at) > 1 {
					w.t.Errorf("%s was answered %s and is stored at %v", data, r.told, at)
				}
			case "refused":
				if len(at) != 0 {
					w.t.Errorf("%s was answered %s and is stored at %v", data, r.told, at)
				}
			default:
				if len(at) > 1 {
					w.t.Errorf("%s was answered %q and is stored at %v", data, r.told, at)
				}
			}
		}
	}
	w.t.Logf("%v in %d shards, %d encrypted batches", counts, len(w.shards), encrypted)
}
