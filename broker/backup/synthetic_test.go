package backup

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"shardstream/internal/bucket"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// synthetic is a cluster with the metadata of a real node, whose records are computed. Each batch has one record.
// Tests change it only between runs.
type synthetic struct {
	view       *metadata.View
	hidden     map[stream.StreamID]bool // deleted streams
	start, end map[stream.ShardID]uint64
	arrival    func(offset uint64) int64
	size       func(id stream.ShardID, offset uint64) int // of a record's padding
}

// newSynthetic returns a cluster with the stream 1 of one shard, and more streams with these numbers of shards.
func newSynthetic(t *testing.T, shards ...int) *synthetic {
	n := start(t, t.TempDir())
	for i, count := range shards {
		must(t, n.broker.EnsureStream(t.Context(), fmt.Sprint("s", i+2), uint32(count)))
	}
	defer n.stop()
	soon := time.Now().Add(time.Hour).UnixMilli() // so that the records count as new, however slow the test is
	return &synthetic{
		view: n.view(), hidden: map[stream.StreamID]bool{}, start: map[stream.ShardID]uint64{}, end: map[stream.ShardID]uint64{},
		arrival: func(offset uint64) int64 { return soon + int64(offset) },
		size:    func(stream.ShardID, uint64) int { return 0 },
	}
}

func (s *synthetic) shards() (ids []stream.ShardID) {
	for _, p := range partsOf(s.view, false) {
		ids = append(ids, p.Shard)
	}
	return ids
}

// markArchived makes the metadata say that the archive has a stream's records below an offset.
func (s *synthetic) markArchived(id stream.StreamID, end uint64) {
	e := &pb.MetadataEvent{Index: s.view.Index}
	for _, shard := range s.view.Stream(uint64(id)).Shards {
		shard = proto.CloneOf(shard)
		shard.Archive = &pb.ShardArchive{Spans: []*pb.ArchiveSpan{{ClusterId: s.view.Cluster.GetId(), End: end}}}
		e.Shards = append(e.Shards, shard)
	}
	s.view = s.view.Apply([]*pb.MetadataEvent{e})
}

// grow adds a record to each shard.
func (s *synthetic) grow() {
	for _, id := range s.shards() {
		s.end[id]++
	}
}

func (s *synthetic) batch(id stream.ShardID, offset uint64) stream.Batch {
	data := append(make([]byte, s.size(id, offset)), byte(id.Stream), byte(id.Number), byte(offset))
	b := stream.NewBatch(make([]byte, 0, 160), id, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: data})
	stream.FinishBatch(b, 1)
	b.Stamp(1, stream.Offset(offset), s.arrival(offset))
	return b
}

func (s *synthetic) Metadata(context.Context) (*metadata.View, error) {
	e := &pb.MetadataEvent{Index: s.view.Index}
	for id := range s.hidden {
		deleted := proto.CloneOf(s.view.Stream(uint64(id)).Stream)
		deleted.Status = pb.StreamStatus_STREAM_STATUS_DELETING
		e.Streams = append(e.Streams, deleted)
	}
	return s.view.Apply([]*pb.MetadataEvent{e}), nil
}

func (s *synthetic) Locate(_ context.Context, id stream.ShardID, p pb.Position) (uint64, error) {
	if p == pb.Position_POSITION_TRIM_HORIZON {
		return s.start[id], nil
	}
	return s.end[id], nil
}

func (s *synthetic) Read(_ context.Context, id stream.ShardID, from uint64, _ int, _ ...grpc.CallOption) (r shardread.Response, _ error) {
	r.HighWatermark, r.LogStart = s.end[id], s.start[id]
	if from = max(from, s.start[id]); from < s.end[id] {
		r.RawBatches = [][]byte{s.batch(id, from)}
	}
	return r, nil
}

func (s *synthetic) Note(context.Context, *pb.NoteBackup) error { return errOffline }

// content returns the offsets that a backup must have now.
func (s *synthetic) content() map[stream.ShardID]span {
	want := make(map[stream.ShardID]span)
	for _, id := range s.shards() {
		if !s.hidden[id.Stream] {
			want[id] = span{s.start[id], s.end[id]}
		}
	}
	return want
}

// check reads a backup as a whole and shard by shard, and compares each record.
func (s *synthetic) check(t *testing.T, b bucket.Bucket, name string, want map[stream.ShardID]span) {
	t.Helper()
	k, err := Open(t.Context(), b, Choice{Name: name})
	must(t, err)
	var whole Progress
	must(t, k.Verify(t.Context(), &whole))
	r, err := NewReader(t.Context(), b, Choice{Name: name})
	must(t, err)
	var records int64
	for id, offsets := range want {
		shard, err := r.Shard(t.Context(), id)
		must(t, err)
		next := offsets.Start
		must(t, shard.Batches(t.Context(), 0, func(got stream.Batch) error {
			if plain, _ := got.Plain(); !bytes.Equal(plain, s.batch(id, next)) {
				return fmt.Errorf("backup %s has a wrong batch for offset %d of shard %s", name, next, id)
			}
			next++
			return nil
		}))
		if next != offsets.End {
			t.Fatalf("backup %s has shard %s up to %d, want %v", name, id, next, offsets)
		}
		records += int64(offsets.End - offsets.Start)
	}
	if whole.Done.Load() != records {
		t.Fatalf("backup %s has %d records, want %d", name, whole.Done.Load(), records)
	}
}
