package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// faulty is a cluster whose first shard has a fault.
type faulty struct {
	Source
	offline    bool
	unreadable func(offset uint64) bool
	noHorizon  bool            // the oldest record is in an archive that does not answer
	edit       func(*pb.Shard) // changes the shard's metadata
}

var errFault = fmt.Errorf("%w: a fault", ErrUnreadable)

func (s faulty) Metadata(ctx context.Context) (*metadata.View, error) {
	view, err := s.Source.Metadata(ctx)
	if err != nil || s.edit == nil {
		return view, err
	}
	shard := proto.CloneOf(shardOf(view, first))
	s.edit(shard)
	return view.Apply([]*pb.MetadataEvent{{Index: view.Index, Shards: []*pb.Shard{shard}}}), nil
}

func (s faulty) Locate(ctx context.Context, id stream.ShardID, p pb.Position) (uint64, error) {
	if id == first && (s.offline || s.noHorizon && p == pb.Position_POSITION_TRIM_HORIZON) {
		return 0, errFault
	}
	return s.Source.Locate(ctx, id, p)
}

func (s faulty) Read(ctx context.Context, id stream.ShardID, from uint64, limit int, options ...grpc.CallOption) (shardread.Response, error) {
	if id == first && (s.offline || s.unreadable != nil && s.unreadable(from)) {
		return shardread.Response{}, errFault
	}
	r, err := s.Source.Read(ctx, id, from, limit, options...)
	if err == nil {
		r.RawBatches = r.RawBatches[:min(1, len(r.RawBatches))]
	}
	return r, err
}

func TestUnreadableShardLeavesANamedOmission(t *testing.T) {
	t.Parallel()
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	must(t, n.broker.EnsureStream(t.Context(), "other", 1))
	n.put(first, "a")
	backUp(t, b, n)
	complete := backUp(t, b, n)
	n.put(first, "bcd")
	n.put(stream.ShardID{Stream: 2}, "xy")

	r := backUp(t, b, faulty{Source: n, offline: true})
	fails(t, r.Incomplete(), "lacks the records of s/shardId-000000000000 from offset 1 on (it is unreadable: a fault)")
	if r.Records != 3 {
		t.Errorf("the backup has %d records", r.Records)
	}
	r = backUp(t, b, faulty{Source: n, unreadable: func(o uint64) bool { return o == 3 }})
	k, err := Open(t.Context(), b, Choice{})
	must(t, err)
	fails(t, k.Summary().Incomplete(), "from offset 3 on")

	pruneAll(t, b, r.Cluster)
	entries, err := List(t.Context(), b, "")
	if want := []Entry{{complete.Name, r.Lineage, "", metadata.FeatureLevel}, {r.Name, r.Lineage, "incomplete", metadata.FeatureLevel}}; !slices.Equal(entries, want) {
		t.Errorf("got %v, %v; want %v", entries, err, want)
	}
	restore(t, b, "", time.Time{}).has("0a 1b 2c|")
	must(t, backUp(t, b, n).Incomplete())
	if deleted := pruneAll(t, b, r.Cluster); deleted != 2 || letters(t, b, "") != "abcd" {
		t.Errorf("deleted %d backups", deleted)
	}
}

func TestRestoreToATimeBeforeAnOmissionIsComplete(t *testing.T) {
	t.Parallel()
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	until := time.Now().Add(-time.Minute)
	n.put(first, "ab")
	r := backUp(t, b, faulty{Source: n, unreadable: func(o uint64) bool { return o == 1 }})
	fails(t, r.Incomplete(), "from offset 1 on")
	k, err := Open(t.Context(), b, Choice{Until: until})
	must(t, err)
	must(t, k.Summary().Incomplete())
}

func TestUnreadableLedgerKeepsItsLastWholeState(t *testing.T) {
	p := &part{Shard: first, Start: 7, End: 20}
	s := stockOf(&part{Start: 2, End: 5})
	if s.usePrevious(p); p.Start != 2 || p.End != 5 {
		t.Errorf("got %+v", p)
	}
	s.forget(spans{{3, 4}})
	if s.usePrevious(p); p.End != 0 {
		t.Errorf("without a chunk, got %+v", p)
	}
}

func TestOfflineShardIsUnreadable(t *testing.T) {
	t.Parallel()
	n := start(t, t.TempDir())
	view, err := faulty{Source: n, edit: func(sh *pb.Shard) { sh.Leader = 0 }}.Metadata(t.Context())
	must(t, err)
	n.Cluster.view.Meta = view
	n.impatient.Store(true)
	if _, err := n.Read(t.Context(), first, 0, readBytes); !errors.Is(err, ErrUnreadable) {
		t.Errorf("got %v", err)
	}
}

func TestBackupNeedsNoArchiveForRecordsThatItHas(t *testing.T) {
	t.Parallel()
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	n.put(first, "a")
	ms := n.put(first, "b")
	old := backUp(t, b, n)
	n.put(first, "c")
	down := faulty{Source: n, noHorizon: true, unreadable: func(o uint64) bool { return o < 2 }, edit: func(sh *pb.Shard) {
		sh.Archive = &pb.ShardArchive{Spans: []*pb.ArchiveSpan{{End: 2, LastMs: ms + 1}}}
	}}
	r := backUp(t, b, down)
	if must(t, r.Incomplete()); r.Cluster != old.Cluster || letters(t, b, "") != "abc" {
		t.Errorf("got %+v", r)
	}
	fails(t, backUp(t, bucket.Dir(t.TempDir()), down).Incomplete(), "from offset 0 on")
}

func TestRecordsThatTheClusterGaveUpStayInTheBackups(t *testing.T) {
	t.Parallel()
	n, b, fresh := start(t, t.TempDir()), bucket.Dir(t.TempDir()), bucket.Dir(t.TempDir())
	n.put(first, "a")
	backUp(t, b, n)
	n.put(first, "bcd")
	lost := faulty{Source: &scripted{Source: n, start: 2, trimmed: true}, edit: func(sh *pb.Shard) {
		sh.Recoveries = []*pb.Recovery{{Start: 0, End: 2}}
	}}
	for location, want := range map[bucket.Dir]string{b: "acd", fresh: "cd"} {
		must(t, backUp(t, location, lost).Incomplete())
		if got := letters(t, location, ""); got != want {
			t.Errorf("the backup has %q, want %q", got, want)
		}
	}
}

func TestEmptyChunksHaveNoTime(t *testing.T) {
	t.Parallel()
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	ms := n.put(first, "ab")
	backUp(t, b, n)
	n.put(first, "c")
	backUp(t, b, &scripted{Source: n, hole: "c"})
	k, err := Open(t.Context(), b, Choice{})
	must(t, err)
	p := k.parts[0]
	if got := k.archived(p, "next").Spans[0]; got.LastMs != ms || got.End != 3 {
		t.Errorf("the archive gets %v, want the time %d", got, ms)
	}
	// Earlier releases gave an empty chunk the time of the chunk before it, which may have expired since.
	k.until, p.End = time.UnixMilli(1), 2
	must(t, k.shards[p.Shard].note(t.Context(), object{Chunk: chunk.Chunk{To: 1, LastMs: ms}}, 0))
	if p.End != 2 {
		t.Errorf("the part ends at %d", p.End)
	}
}

// frozen refuses to read some objects until they are written again.
type frozen struct {
	bucket.Bucket
	keys  map[string]bool
	class string // what listings show for these objects
	all   bool   // new chunks are refused too
}

func (b frozen) Put(ctx context.Context, key string, content []byte) error {
	if strings.HasPrefix(key, recordsDir) {
		b.keys[key] = b.all
	}
	return b.Bucket.Put(ctx, key, content)
}

func (b frozen) Get(ctx context.Context, key string) ([]byte, error) {
	if b.keys[key] {
		return nil, fs.ErrPermission
	}
	return b.Bucket.Get(ctx, key)
}

func (b frozen) ListPage(ctx context.Context, prefix, after string) ([]bucket.Object, error) {
	objects, err := b.Bucket.ListPage(ctx, prefix, after)
	for i, o := range objects {
		if b.keys[o.Key] {
			objects[i].Class = b.class
		}
	}
	return objects, err
}

func TestUnreadableChunksAreCopiedAgain(t *testing.T) {
	t.Parallel()
	n, dir := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	var names []string
	for _, letter := range "abcde" {
		n.put(first, string(letter))
		names = append(names, backUp(t, dir, n).Name)
	}
	chunks, err := dir.List(t.Context(), recordsDir)
	must(t, err)
	for class, indexes := range map[string][]int{"GLACIER": {2}, "DEEP_ARCHIVE": {3}, "": {0, 1}} {
		b := frozen{Bucket: dir, keys: map[string]bool{manifestsDir + names[0]: true}, class: class}
		for _, i := range indexes {
			b.keys[chunks[i].Key] = true
		}
		if _, copied := create(t, b, n); copied != int64(len(indexes)) || letters(t, b, "") != "abcde" {
			t.Errorf("class %q: copied %d records after %s", class, copied, path.Base(chunks[indexes[0]].Key))
		}
	}
	n.put(first, "f")
	_, err = Create(t.Context(), frozen{Bucket: dir, keys: map[string]bool{}, all: true}, n, here, new(Progress))
	fails(t, err, "a restore could not read")
}

// gaveUp is a cluster whose operator has given up the archived records "bc", at the offsets 1 and 2.
func gaveUp(n *node) faulty {
	return faulty{Source: &scripted{Source: n, hole: "bc"}, edit: func(sh *pb.Shard) {
		sh.Recoveries = []*pb.Recovery{{AtMs: time.Now().UnixMilli(), Start: 1, End: 3, Archived: true}}
	}}
}

func TestGivenUpOffsetsAreAHoleOnlyIfTheLocationLacksThem(t *testing.T) {
	t.Parallel()
	n, b, fresh := start(t, t.TempDir()), bucket.Dir(t.TempDir()), bucket.Dir(t.TempDir())
	n.put(first, "abc")
	backUp(t, b, n)
	n.put(first, "d")
	for location, want := range map[bucket.Dir]string{b: "abcd", fresh: "ad"} {
		for range 2 { // the second run copies nothing
			if r := backUp(t, location, gaveUp(n)); int(r.Records) != len(want) || letters(t, location, "") != want {
				t.Errorf("the backup counts %d records, and should have %q", r.Records, want)
			}
		}
		view := restore(t, location, "", time.Time{}).view()
		if hole := view.State().HasHole(shardOf(view, first)); hole != (location == fresh) {
			t.Errorf("after a restore of %q, HasHole is %t", want, hole)
		}
	}
}

func TestLaterHoleHidesNoRecordsOfAnEarlierBackup(t *testing.T) {
	t.Parallel()
	n, dir := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	var earlier string
	for _, some := range []string{"a", "bc", "d"} {
		n.put(first, some)
		earlier = backUp(t, dir, n).Name
	}
	chunks, err := dir.List(t.Context(), recordsDir)
	must(t, err)
	cold := frozen{Bucket: dir, keys: map[string]bool{chunks[1].Key: true}, class: "GLACIER"}
	backUp(t, cold, gaveUp(n))
	if got := letters(t, cold, ""); got != "ad" {
		t.Errorf("the later backup has %q", got)
	}
	_, err = Open(t.Context(), cold, Choice{Name: earlier})
	fails(t, err, "permission denied")

	must(t, dir.Delete(t.Context(), chunks[1].Key))
	_, err = Open(t.Context(), dir, Choice{Name: earlier})
	fails(t, err, "lacks the records of s/shardId-000000000000 from offset 1 on")
}

func TestHoleIsFilledWhenTheArchiveHasItsRecordsAgain(t *testing.T) {
	t.Parallel()
	n, atEnd, inside := start(t, t.TempDir()), bucket.Dir(t.TempDir()), bucket.Dir(t.TempDir())
	n.put(first, "abc")
	series := backUp(t, atEnd, gaveUp(n)).Cluster
	n.put(first, "d")
	backUp(t, inside, gaveUp(n))
	mended := gaveUp(n)
	mended.Source = n
	for _, b := range []bucket.Dir{atEnd, inside} {
		if r := backUp(t, b, mended); r.Cluster != series || r.Records != 4 || letters(t, b, r.Name) != "abcd" {
			t.Errorf("the backup has %q: %+v", letters(t, b, r.Name), r)
		}
	}
}
