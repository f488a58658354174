package broker

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
	_ "shardstream/test/harness/bubble"
	"shardstream/test/harness/testkit"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error")) // Node.await in raftfsm explains this leak
}

var must = testkit.Must

// open opens a lone node.
func open(t *testing.T, dir string, options ...func(*Config)) *Broker {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cfg := Config{DataDir: dir, DefaultNodeID: "test", Lone: true, JournalBudget: 64 << 20, DiskReserve: 1}
	for _, o := range options {
		o(&cfg)
	}
	b, err := Open(ctx, cfg)
	must(t, err)
	return b
}

func closeBroker(t testing.TB, b *Broker) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	must(t, b.Close(ctx))
}

func streamNamed(t *testing.T, b *Broker, name string, shards uint32) *pb.Stream {
	t.Helper()
	must(t, b.EnsureStream(t.Context(), name, shards))
	return b.meta.State().StreamByName(name)
}

// put appends records, and retries like a gateway until the node serves the shard.
func put(t *testing.T, b *Broker, s *pb.Stream, shard uint32, data ...string) *pb.AppendResult {
	t.Helper()
	for {
		batch := stream.NewBatch(nil, stream.ShardID{Stream: stream.StreamID(s.Id), Number: shard}, [16]byte{}, [16]byte{}, 0)
		for i, d := range data {
			batch = batch.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte(d), Ordinal: uint16(i)})
		}
		stream.FinishBatch(batch, len(data))
		r, err := b.Data().Append(t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{
			Shard: &pb.ShardRef{StreamId: s.Id, Shard: shard}, Batch: batch,
		}}})
		must(t, err)
		if kind := stream.Kind(r.Results[0].Error); kind != stream.Unavailable && kind != stream.NotLeader {
			return r.Results[0]
		}
		time.Sleep(time.Millisecond)
	}
}

func awaitServed(t *testing.T, b *Broker, s *pb.Stream) {
	t.Helper()
	must(t, b.host.AwaitServed(t.Context(), s.Id))
}

// awaitRead waits until the shard can be read, and checks its records.
func awaitRead(t *testing.T, b *Broker, s *pb.Stream, shard uint32, want string) {
	t.Helper()
	for {
		_, changed := b.meta.Watch()
		got, kind := readAll(t, b, s, shard)
		if kind == 0 {
			if fmt.Sprint(got) != want {
				t.Fatal(got)
			}
			return
		}
		select {
		case <-t.Context().Done():
			t.Fatal(stream.Kind(kind))
		case <-changed:
		case <-time.After(10 * time.Millisecond): // the node may need a moment after the change
		}
	}
}

func readAll(t *testing.T, b *Broker, s *pb.Stream, shard uint32) (found []string, err pb.ErrorKind) {
	t.Helper()
	awaitServed(t, b, s)
	r, rpcErr := b.Data().Read(t.Context(), &pb.ReadRequest{
		Shard: &pb.ShardRef{StreamId: s.Id, Shard: shard}, MaxRecords: 10_000, MaxBytes: 10 << 20,
	})
	must(t, rpcErr)
	for _, raw := range r.Batches {
		batch, err := stream.CheckBatch(raw)
		must(t, err)
		batch, err = batch.Plain()
		must(t, err)
		for _, rec := range batch.Records() {
			found = append(found, string(rec.Data))
		}
	}
	return found, r.Error
}

func TestRecordsAndStreamsSurviveARestart_I1(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	s := streamNamed(t, b, "orders", 3)
	for i := range 10 {
		if r := put(t, b, s, uint32(i%3), fmt.Sprint(i), fmt.Sprint(i, "b")); r.Error != 0 {
			t.Fatal(r)
		}
	}
	epoch := b.meta.State().Shard(s.Id, 0).Epoch
	closeBroker(t, b)

	b = open(t, dir)
	defer closeBroker(t, b)
	if now := b.meta.State().Shard(s.Id, 0).Epoch; now <= epoch {
		t.Fatalf("I4: epoch %d after a restart, %d before", now, epoch)
	}
	for shard := range uint32(3) {
		var want []string
		for i := int(shard); i < 10; i += 3 {
			want = append(want, fmt.Sprint(i), fmt.Sprint(i, "b"))
		}
		if got, _ := readAll(t, b, s, shard); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("shard %d: %v, want %v", shard, got, want)
		}
	}
	mustStore(t, put(t, b, s, 0, "after"), 8)
}

func TestUnknownShardIsNotFound(t *testing.T) {
	b := open(t, t.TempDir())
	defer closeBroker(t, b)
	if r := put(t, b, &pb.Stream{Id: 99}, 0, "x"); stream.Kind(r.Error) != stream.NotFound {
		t.Fatal(r)
	}
}

func TestDeletedStreamFreesItsDiskAndItsName(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	defer closeBroker(t, b)
	s := streamNamed(t, b, "gone", 1)
	put(t, b, s, 0, "x")
	propose(t, b, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "gone"}}})
	for {
		state, changed := b.meta.Watch()
		if state.StreamByName("gone") == nil {
			break
		}
		<-changed
	}
	if n := len(b.records.Replicas()); n != 0 {
		t.Fatalf("%d replicas are still on disk", n)
	}
	again := streamNamed(t, b, "gone", 1)
	if again.Id == s.Id {
		t.Fatal("a stream id was used twice")
	}
	if got, _ := readAll(t, b, again, 0); len(got) != 0 {
		t.Fatalf("the new stream shows %v of the old one", got)
	}
}

func TestOutsideCallersCannotProposeBrokersCommands(t *testing.T) {
	b := open(t, t.TempDir())
	defer closeBroker(t, b)
	_, err := b.Cluster().Propose(t.Context(), &pb.ProposeRequest{Command: &pb.Command{
		Op: &pb.Command_AcceptLoss{AcceptLoss: &pb.AcceptLoss{}},
	}})
	if err == nil {
		t.Fatal("the command was accepted")
	}
}

// TestCorruptShardIsOfflineUntilItsLossIsAccepted_I13 checks that damage in the journal takes a shard
// offline. Once an operator accepts the loss, the shard serves its other records again (I13, I14).
func TestCorruptShardIsOfflineUntilItsLossIsAccepted_I13(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	s := streamNamed(t, b, "hurt", 2)
	for i := range 5 {
		put(t, b, s, 0, fmt.Sprintf("value-%d", i))
		put(t, b, s, 1, fmt.Sprintf("other-%d", i))
	}
	closeBroker(t, b)
	flip(t, dir, "value-2")

	b = open(t, dir)
	if _, kind := readAll(t, b, s, 0); stream.Kind(kind) != stream.Offline {
		t.Fatalf("the damaged shard answers %v", stream.Kind(kind))
	}
	if got, kind := readAll(t, b, s, 1); kind != 0 || len(got) != 5 {
		t.Fatalf("the undamaged shard: %v, %v", got, kind)
	}
	listed, err := b.Cluster().ListDamage(t.Context(), &pb.ListDamageRequest{})
	if err != nil || len(listed.Damage) != 1 || listed.Damage[0].StreamName != "hurt" || listed.Damage[0].Start != 2 || listed.Damage[0].End != 3 {
		t.Fatal(listed, err)
	}
	if _, err := b.Cluster().AcceptDamage(t.Context(), &pb.AcceptDamageRequest{By: "test", Damage: listed.Damage}); err != nil {
		t.Fatal(err)
	}
	awaitRead(t, b, s, 0, "[value-0 value-1 value-3 value-4]")
	// On a slow disk, the damage may be reported again after the loss was accepted.
	mine := b.meta.State().Shard(s.Id, 0).Replicas[0]
	if _, err := b.control.Propose(t.Context(), &pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{
		NodeId: mine.NodeId, Incarnation: b.meta.State().Broker(mine.NodeId).Incarnation, Replicas: []*pb.ReplicaRef{{StreamId: s.Id, ReplicaId: mine.Id, Recoveries: new(uint64)}},
	}}}); err != nil {
		t.Fatal(err)
	}
	awaitRead(t, b, s, 0, "[value-0 value-1 value-3 value-4]")
	mustStore(t, put(t, b, s, 0, "new"), 5)
	closeBroker(t, b)
	b = open(t, dir)
	defer closeBroker(t, b)
	if got, kind := readAll(t, b, s, 0); kind != 0 || fmt.Sprint(got) != "[value-0 value-1 value-3 value-4 new]" {
		t.Fatal(got, kind)
	}
	if len(b.meta.State().Shard(s.Id, 0).Recoveries) != 1 {
		t.Fatal("the metadata does not have the accepted loss")
	}
}

// TestEncryptedBatches_I22 checks that a broker stores encrypted batches unchanged and recognises
// their repeats, although each attempt has a different ciphertext. The broker must refuse a batch
// if the metadata does not have its data key.
func TestEncryptedBatches_I22(t *testing.T) {
	block, err := aes.NewCipher(make([]byte, 32))
	must(t, err)
	aead, err := cipher.NewGCMWithNonceSize(block, 24)
	must(t, err)
	dir := t.TempDir()
	b := open(t, dir)
	s := streamNamed(t, b, "hidden", 1)
	put(t, b, s, 0, "plain")
	shard := &pb.ShardRef{StreamId: s.Id}
	request := [16]byte{1}
	send := func() *pb.AppendResult {
		batch := stream.NewBatch(nil, stream.ShardID{Stream: stream.StreamID(shard.StreamId), Number: shard.Shard}, request, [16]byte{}, 0)
		for i := range 2 {
			batch = batch.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte("secret"), Ordinal: uint16(7 + i)})
		}
		stream.FinishBatch(batch, 2)
		r, err := b.Data().Append(t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{
			Shard: shard, Batch: batch.EncryptCopy(aead, 1), Repeat: true,
		}}})
		must(t, err)
		return r.Results[0]
	}
	if r := send(); stream.Kind(r.Error) != stream.Stale {
		t.Fatalf("a batch with an unknown data key: %v", r)
	}
	start := &pb.UpdateStream{StreamId: s.Id, Change: &pb.UpdateStream_StartEncryption{StartEncryption: &pb.StartEncryption{KeyId: "k", Wrapped: []byte("w")}}}
	propose(t, b, &pb.Command{Op: &pb.Command_UpdateStream{UpdateStream: start}})
	for range 2 {
		mustStore(t, send(), 1)
	}
	closeBroker(t, b)
	b = open(t, dir)
	defer closeBroker(t, b)
	awaitServed(t, b, s)
	for {
		found, err := b.Data().FindRepeat(t.Context(), &pb.FindRepeatRequest{Shard: shard, RequestId: request[:], InvocationId: make([]byte, 16)})
		must(t, err)
		if stream.Kind(found.Error) == stream.Unavailable { // the node is still restoring the requests from its log
			time.Sleep(time.Millisecond)
			continue
		}
		if found.BaseOffset != 1 || fmt.Sprint(found.Ordinals) != "[7 8]" {
			t.Fatal(found)
		}
		break
	}
	r, err := b.Data().Read(t.Context(), &pb.ReadRequest{Shard: shard, Offset: 1, MaxRecords: 10, MaxBytes: 1 << 20})
	if err != nil || len(r.Batches) != 1 || bytes.Contains(r.Batches[0], []byte("secret")) {
		t.Fatal(r, err)
	}
	batch, err := stream.CheckBatch(r.Batches[0])
	must(t, err)
	plain, err := batch.Decrypt(nil, aead)
	must(t, err)
	for o, record := range plain.Records() {
		if string(record.Data) != "secret" || int(record.Ordinal) != 6+int(o) {
			t.Errorf("at %d: %+v", o, record)
		}
	}
}

// flip flips one bit in the first occurrence of text in the journal.
func flip(t *testing.T, dir, text string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "journal", "*.log"))
	must(t, err)
	for _, path := range files {
		content, err := os.ReadFile(path)
		must(t, err)
		if i := bytes.Index(content, []byte(text)); i >= 0 {
			content[i] ^= 1
			must(t, os.WriteFile(path, content, 0o644))
			return
		}
	}
	t.Fatalf("%q is not in the journal", text)
}

// TestNodeFollowsTheMetadataBelowItsDiskReserve creates a stream on a node whose disk is
// too full for puts, and restarts the node.
func TestNodeFollowsTheMetadataBelowItsDiskReserve(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	old := streamNamed(t, b, "old", 1)
	put(t, b, old, 0, "a record")
	closeBroker(t, b)
	for range 3 {
		b := open(t, dir, func(c *Config) { c.DiskReserve = 1 << 60 })
		created := streamNamed(t, b, "new", 2)
		if r := put(t, b, created, 1, "refused"); stream.Kind(r.Error) != stream.DiskFull {
			t.Errorf("a put below the reserve: %v", r)
		}
		if got, kind := readAll(t, b, old, 0); !slices.Equal(got, []string{"a record"}) {
			t.Errorf("read %q, %v", got, kind)
		}
		closeBroker(t, b)
	}
}

// TestReadersSkipALossAtTheEnd accepts the loss of a shard's last record. A reader at that record's
// offset must reach the shard's end.
func TestReadersSkipALossAtTheEnd(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	s := streamNamed(t, b, "hurt", 2)
	for _, data := range []string{"value-0", "value-1"} {
		put(t, b, s, 0, data)
		put(t, b, s, 1, data+" of the other shard") // its frame proves that the previous frame was durable
	}
	closeBroker(t, b)
	flip(t, dir, "value-1")
	b = open(t, dir)
	defer closeBroker(t, b)
	listed, err := b.Cluster().ListDamage(t.Context(), &pb.ListDamageRequest{})
	if err != nil || len(listed.Damage) != 1 || listed.Damage[0].Start != 1 {
		t.Fatal(listed, err)
	}
	if _, err := b.Cluster().AcceptDamage(t.Context(), &pb.AcceptDamageRequest{By: "test", Damage: listed.Damage}); err != nil {
		t.Fatal(err)
	}
	for {
		_, changed := b.meta.Watch()
		r, err := b.Data().Read(t.Context(), &pb.ReadRequest{
			Shard: &pb.ShardRef{StreamId: s.Id}, Offset: 1, MaxRecords: 10, MaxBytes: 1 << 20,
		})
		must(t, err)
		if r.Error == 0 {
			if r.LogStart != 2 || r.HighWatermark != 2 || len(r.Batches) != 0 {
				t.Fatalf("a reader at the lost record gets %v", r)
			}
			return
		}
		select {
		case <-changed:
		case <-time.After(10 * time.Millisecond): // the node may need a moment after the change
		}
	}
}

// stoppingWatcher watches the metadata. It stops the broker during the first event.
type stoppingWatcher struct {
	grpc.ServerStreamingServer[pb.MetadataEvent]
	ctx    context.Context
	stop   func()
	events int
}

func (g *stoppingWatcher) Context() context.Context { return g.ctx }

func (g *stoppingWatcher) Send(*pb.MetadataEvent) error {
	if g.events++; g.events == 1 {
		g.stop()
	}
	return nil
}

func TestStopEndsAWatchBetweenTwoEvents(t *testing.T) {
	b := open(t, t.TempDir())
	streamNamed(t, b, "s", 5_000)
	if n := len(metadata.Diff(nil, b.meta.State())); n < 2+lastEvents {
		t.Fatalf("the metadata has only %d events", n)
	}
	gateway := &stoppingWatcher{ctx: t.Context(), stop: sync.OnceFunc(func() { closeBroker(t, b) })}
	if err := b.cluster.WatchMetadata(&pb.WatchMetadataRequest{FeatureLevel: metadata.FeatureLevel}, gateway); stream.KindOf(err) != stream.Unavailable || gateway.events != 1+lastEvents {
		t.Errorf("%d events were sent, and then %v", gateway.events, err)
	}
}

func TestReplacesVoter(t *testing.T) {
	for _, c := range []struct {
		name, voters string // each voter is the name of a node and the number of its disk
		want         bool
	}{
		{"nothing was replaced", "a1 b1 c1", false},
		{"the previous disk still votes", "a0 b1 c1", true},
		{"nobody has its vote yet", "b1 c1", true},
		{"another broker has its vote", "b1 c1 d1", false},
		{"another broker's vote is missing, and it may be down", "a1 b1 c1 d1", false},
		{"one of three brokers has no vote yet", "a1 b1", true},
	} {
		var servers []raftfsm.Server
		for _, v := range strings.Fields(c.voters) {
			servers = append(servers, raftfsm.Server{ID: raftfsm.ServerID(v[:1], "disk "+v[1:]), NodeID: v[:1], Voter: true})
		}
		if got := replacesVoter(servers, raftfsm.ServerID("a", "disk 1")); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
