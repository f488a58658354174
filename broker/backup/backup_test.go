package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/bucket"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

func fails(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

// node is a real broker with one stream, "s".
type node struct {
	*Cluster
	t      *testing.T
	broker *broker.Broker
	stop   func()
}

var (
	first = stream.ShardID{Stream: 1}
	here  = Options{Location: "here"}
)

func start(t *testing.T, dir string) *node {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	b, err := broker.Open(t.Context(), broker.Config{DataDir: dir, DefaultNodeID: "n", Lone: true, GRPCListener: l, JournalBudget: 16 << 20, DiskReserve: 1})
	must(t, err)
	n := &node{Cluster: &Cluster{Brokers: []string{l.Addr().String()}}, t: t, broker: b}
	stopped := false
	n.stop = func() {
		if !stopped {
			stopped = true
			n.Close()
			must(t, b.Close(context.Background()))
		}
	}
	t.Cleanup(n.stop)
	must(t, b.EnsureStream(t.Context(), "s", 1))
	n.view()
	return n
}

func (n *node) view() *metadata.View {
	v, err := n.Metadata(n.t.Context())
	must(n.t, err)
	return v
}

// put appends one batch for each letter, and returns the last arrival time.
func (n *node) put(id stream.ShardID, letters string) (ms int64) {
	n.t.Helper()
	for _, letter := range letters {
		ms = n.putData(id, []byte{byte(letter)}, stream.NoCodec)
	}
	return ms
}

func (n *node) putData(id stream.ShardID, data []byte, codec stream.Codec) (ms int64) {
	n.t.Helper()
	var request [16]byte
	rand.Read(request[:])
	b := stream.NewBatch(nil, id, request, [16]byte{}, 0).AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: data})
	if stream.FinishBatch(b, 1); codec != stream.NoCodec {
		b = b.Compress(nil, codec)
	}
	proctest.Eventually(n.t, func() error { // a child shard may still be opening
		r, err := n.broker.Data().Append(n.t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: refOf(id), Batch: slices.Clone(b)}}})
		must(n.t, err)
		if ms = r.Results[0].ArrivalMs; r.Results[0].Error != 0 {
			return errors.New(r.Results[0].Detail)
		}
		return nil
	})
	return ms
}

// has checks all shards of the stream. "0a 1b|" is a closed shard with two records, and an empty child.
func (n *node) has(want string) {
	n.t.Helper()
	var shards []string
	for _, shard := range n.view().StreamByName("s").Shards {
		if !metadata.IsFormed(shard) { // a passing shard
			continue
		}
		var records []string
		for next := uint64(0); ; {
			r, err := n.Read(n.t.Context(), metadata.ShardID(shard), next, readBytes)
			must(n.t, err)
			if len(r.RawBatches) == 0 {
				break
			}
			for _, b := range r.RawBatches {
				for o, record := range stream.Batch(b).Records() {
					records, next = append(records, fmt.Sprintf("%d%s", o, record.Data)), uint64(o)+1
				}
			}
		}
		shards = append(shards, strings.Join(records, " "))
	}
	if got := strings.Join(shards, "|"); got != want {
		n.t.Errorf("the stream has %q, want %q", got, want)
	}
}

// create makes a backup, and returns its name and how many records it has copied.
func create(t *testing.T, b bucket.Bucket, source Source) (name string, copied int64) {
	t.Helper()
	var p Progress
	s, err := Create(t.Context(), b, source, here, &p)
	must(t, err)
	return s.Name, p.Done.Load()
}

func restore(t *testing.T, b bucket.Bucket, name string, until time.Time) *node {
	t.Helper()
	k, err := Open(t.Context(), b, Choice{Name: name, Until: until})
	must(t, err)
	id, err := k.ClusterID("", []string{"n"})
	must(t, err)
	_, err = k.ClusterID(id, []string{"n", "o"})
	fails(t, err, "another --backup, --until, --archive or --nodes")
	dir := t.TempDir()
	must(t, k.Restore(t.Context(), dir, id, "n", []string{"n"}, new(Progress)))
	fails(t, k.Restore(t.Context(), dir, id, "n", []string{"n"}, new(Progress)), "is not empty")
	if report, err := recordlog.Verify(dir, nil, nil); err != nil || !report.OK() {
		t.Fatalf("%+v, %v", report, err)
	}
	n := start(t, dir)
	proctest.Eventually(t, func() error {
		if s := n.view().StreamByName("s"); s.Status != pb.StreamStatus_STREAM_STATUS_ACTIVE {
			return fmt.Errorf("the stream is %v", s.Status)
		}
		return nil
	})
	return n
}

func chunkFiles(t *testing.T, dir bucket.Dir) []string {
	files, err := filepath.Glob(string(dir) + "/records/*/*/*/*")
	must(t, err)
	return files
}

// passed waits until the clock is after a time.
func passed(t *testing.T, ms int64) {
	proctest.Eventually(t, func() error {
		if time.Now().UnixMilli() <= ms+1 {
			return errors.New("too early")
		}
		return nil
	})
}

func TestBackupsAreIncrementalAndRestoreToAnyTime_I24(t *testing.T) {
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	n.put(first, "ab")
	older, _ := create(t, b, n)
	passed(t, TimeOf(older).UnixMilli())
	ms := n.put(first, "c")
	passed(t, ms)
	n.put(first, "d")
	if _, copied := create(t, b, n); copied != 2 {
		t.Errorf("the second backup copied %d records", copied)
	}
	n.put(first, "e")
	restore(t, b, older, time.Time{}).has("0a 1b|")
	restore(t, b, "", time.UnixMilli(ms)).has("0a 1b 2c|")
	_, err := Open(t.Context(), b, Choice{Until: time.Now().Add(time.Hour)})
	fails(t, err, "older than --until")

	// The restored cluster continues in a child shard, and in the same bucket.
	next := restore(t, b, "", time.Time{})
	next.put(stream.ShardID{Stream: 1, Number: 3}, "x")
	if was, is := n.view().Cluster, next.view().Cluster; is.Id == was.Id || metadata.OriginID(is) != was.Id || bytes.Equal(is.TokenKey, was.TokenKey) {
		t.Errorf("%v after %v", is, was)
	}
	name, _ := create(t, b, next)
	if m, err := readManifest(t.Context(), b, name); err != nil || bytes.Contains(m.Metadata, next.view().Cluster.TokenKey) {
		t.Errorf("the backup has the token key, or %v", err)
	}
	if d, err := Drop(t.Context(), b, n.view().Cluster.Id, false); d.Backups != 2 || d.Bytes == 0 || len(chunkFiles(t, b)) != 2 {
		t.Errorf("deleted %+v, %v; left %v", d, err, chunkFiles(t, b))
	}
	restore(t, b, "", time.Time{}).has("0a 1b 2c 3d|0x|")
}

// scripted returns one batch per read, hides records, and calls beforeLocate.
type scripted struct {
	Source
	start        uint64 // the first read trims the shard to here
	trimmed      bool
	hole         string // letters that are lost
	beforeLocate func()
}

func (s *scripted) Locate(ctx context.Context, id stream.ShardID, p pb.Position) (uint64, error) {
	if s.beforeLocate != nil {
		s.beforeLocate()
	}
	if p == pb.Position_POSITION_TRIM_HORIZON && s.trimmed {
		return s.start, nil
	}
	return s.Source.Locate(ctx, id, p)
}

func (s *scripted) Read(ctx context.Context, id stream.ShardID, from uint64, limit int, options ...grpc.CallOption) (shardread.Response, error) {
	s.trimmed = true
	r, err := s.Source.Read(ctx, id, max(from, s.start), limit, options...)
	if err != nil {
		return shardread.Response{}, err
	}
	r.RawBatches = slices.DeleteFunc(r.RawBatches, func(b []byte) bool { return strings.Contains(s.hole, string(b[len(b)-1:])) })
	if r.RawBatches, r.LogStart = r.RawBatches[:min(1, len(r.RawBatches))], s.start; len(r.RawBatches) == 0 {
		r.LogStart = r.HighWatermark
	}
	return r, nil
}

func TestExpiredRecordsAndHolesKeepTheOffsets(t *testing.T) {
	defer func(was int) { chunkBytes = was }(chunkBytes)
	chunkBytes = 150 // two batches
	dir := t.TempDir()
	n, b := start(t, dir), bucket.Dir(t.TempDir())
	n.put(first, "abcdefghi")
	create(t, b, &scripted{Source: n, start: 2, hole: "efi"})
	next := restore(t, b, "", time.Time{})
	next.has("2c 3d 6g 7h|")
	if end := next.view().StreamByName("s").Shards[0].FinalOffset; end != 9 {
		t.Errorf("the shard ends at %d", end)
	}
}

// TestReshardDuringABackup_I25 splits the shard after the backup has read the metadata.
func TestReshardDuringABackup_I25(t *testing.T) {
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	n.put(first, "a")
	split := false
	create(t, b, &scripted{Source: n, beforeLocate: func() {
		if !split {
			split = true
			_, err := n.broker.Cluster().Propose(t.Context(), &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{
				StreamId: 1, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtHi: 1 << 63,
			}}}})
			must(t, err)
			n.put(stream.ShardID{Stream: 1, Number: 1}, "b")
		}
	}})
	restore(t, b, "", time.Time{}).has("0a||||")
}

func TestCorruptionIsNamedAndRepaired(t *testing.T) {
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	for _, letter := range []string{"a", "b", "c"} {
		n.put(first, letter)
		create(t, b, n)
	}
	middle := chunkFiles(t, b)[1]
	content, err := os.ReadFile(middle)
	must(t, err)
	must(t, os.Truncate(middle, 0))
	_, err = Open(t.Context(), b, Choice{})
	fails(t, err, filepath.Base(middle)+" fails its checksum")
	content[len(content)-1]++
	must(t, os.WriteFile(middle, content, 0o600))
	k, err := Open(t.Context(), b, Choice{})
	must(t, err)
	fails(t, k.Verify(t.Context(), new(Progress)), filepath.Base(middle)+" fails its checksum")
	dir, id := t.TempDir(), "any"
	fails(t, k.Restore(t.Context(), dir, id, "n", []string{"n"}, new(Progress)), "fails its checksum")
	_, err = broker.Open(t.Context(), broker.Config{DataDir: dir, Lone: true})
	fails(t, err, "no identity.json")

	must(t, os.Remove(middle))
	_, err = Open(t.Context(), b, Choice{})
	fails(t, err, "lacks the records of s/shardId-000000000000 from offset 1 on")
	if _, copied := create(t, b, n); copied != 1 {
		t.Errorf("the repair copied %d records", copied)
	}
	restore(t, b, "", time.Time{}).has("0a 1b 2c|")
}

func TestUnrelatedClustersAndWrongClocksAreRefused(t *testing.T) {
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	create(t, b, n)
	_, err := Create(t.Context(), b, start(t, t.TempDir()), here, new(Progress))
	fails(t, err, "backups of another cluster")
	must(t, b.Put(t.Context(), manifestsDir+time.Now().Add(time.Hour).UTC().Format(nameLayout), nil))
	_, err = Create(t.Context(), b, n, here, new(Progress))
	fails(t, err, "from the future")
}

// vanishing deletes the stream at the first read.
type vanishing struct{ *node }

func (s vanishing) Read(ctx context.Context, _ stream.ShardID, _ uint64, _ int, _ ...grpc.CallOption) (shardread.Response, error) {
	_, err := s.broker.Cluster().Propose(ctx, &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{StreamId: 1}}}})
	return shardread.Response{}, errors.Join(err, ErrGone)
}

func TestStreamDeletedDuringABackupIsLeftOut(t *testing.T) {
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	n.put(first, "a")
	s, err := Create(t.Context(), b, vanishing{n}, here, new(Progress))
	if err != nil || !slices.Equal(s.Deleted, []string{"s"}) {
		t.Fatalf("%+v, %v", s, err)
	}
	if k, err := Open(t.Context(), b, Choice{}); err != nil || k.Summary().Streams != 0 {
		t.Errorf("the backup has the stream without its record, or %v", err)
	}
}
