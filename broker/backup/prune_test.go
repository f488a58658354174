package backup

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

// chunksIn returns the offsets of all chunks in a bucket, whether a backup uses them or not.
func chunksIn(t *testing.T, b bucket.Bucket) map[stream.ShardID][]span {
	objects, err := b.List(t.Context(), recordsDir)
	must(t, err)
	all := make(map[stream.ShardID][]span)
	for _, o := range objects {
		var id stream.ShardID
		_, _ = fmt.Sscanf(strings.SplitN(o.Key, "/", 3)[2], "%d/%d.", &id.Stream, &id.Number) // packs have no shard here
		if c, ok := chunk.Parse(path.Base(o.Key)); ok {
			all[id] = append(all[id], span{c.From, c.To})
			continue
		}
		p := parsePack(o)
		must(t, p.readTable(t.Context(), b))
		for _, c := range p.pieces {
			id.Number = c.shard
			all[id] = append(all[id], span{c.From, c.To})
		}
	}
	return all
}

func pruneBefore(t *testing.T, b bucket.Bucket, r Result, name string) {
	t.Helper()
	_, err := Prune(t.Context(), b, r, TimeOf(name), false)
	must(t, err)
}

func TestSmallChunksOfAStreamShareOneObject(t *testing.T) {
	t.Parallel()
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	must(t, n.broker.EnsureStream(t.Context(), "wide", 3))
	backUp(t, b, n)
	var ms int64
	for _, letter := range []string{"a", "b"} {
		for number := range uint32(3) {
			ms = n.put(stream.ShardID{Stream: wide, Number: number}, letter)
		}
		passed(t, ms)
		n.put(stream.ShardID{Stream: wide}, "x")
		backUp(t, b, n)
	}
	if files := chunkFiles(t, b); len(files) != 2 {
		t.Errorf("two runs have written %v", files)
	}
	restored := restore(t, b, "", time.UnixMilli(ms))
	for number, want := range []string{"axb", "ab", "ab"} {
		r, err := restored.Read(t.Context(), stream.ShardID{Stream: wide, Number: uint32(number)}, 0, readBytes)
		must(t, err)
		var got string
		for _, batch := range r.RawBatches {
			got += string(batch[len(batch)-1:])
		}
		if got != want {
			t.Errorf("shard %d has %q, want %q", number, got, want)
		}
	}
}

func TestRecordsLeaveWithTheLastBackupThatHasThem(t *testing.T) {
	t.Parallel()
	s, b := newSynthetic(t, 2, 2), newMemory()
	trimmed, other := stream.ShardID{Stream: 2}, stream.ShardID{Stream: 2, Number: 1}
	var old Result
	for range 3 {
		old = backUp(t, b, s)
		s.grow()
	}
	old, was := backUp(t, b, s), s.content()
	s.start[trimmed], s.start[other], s.hidden[3] = 2, 1, true // the trim ends inside the second pack
	r := backUp(t, b, s)
	pruneBefore(t, b, r, old.Name)
	s.check(t, b, old.Name, was)

	pruneBefore(t, b, Result{Summary: r.Summary}, r.Name)
	s.check(t, b, r.Name, s.content())
	got := chunksIn(t, b)
	want := map[stream.ShardID][]span{first: {{0, 1}, {1, 2}, {2, 3}}, trimmed: {{2, 3}}, other: {{1, 2}, {2, 3}}}
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the location has %v, want %v", got, want)
	}
}

func TestRecordsThatExpireBetweenBackupsLeaveAGap(t *testing.T) {
	t.Parallel()
	s, b := newSynthetic(t, 2), newMemory()
	for run := range uint64(4) {
		for _, id := range s.shards() {
			s.start[id], s.end[id] = 10*run, 10*run+2
		}
		r := backUp(t, b, s)
		warns(t, r, "")
		pruneBefore(t, b, r, r.Name)
		s.check(t, b, r.Name, s.content())
		if got := chunksIn(t, b)[first]; !slices.Equal(got, []span{s.content()[first]}) {
			t.Errorf("after run %d, the location has %v", run, got)
		}
	}
}

func TestEachMissingObjectIsNoticedWithinOneAudit(t *testing.T) {
	defer func(was int) { auditedObjects = was }(auditedObjects)
	auditedObjects = 4
	s, original := newSynthetic(t, 2), newMemory()
	var last Result
	for _, level := range []uint32{metadata.MinLevel, metadata.MinLevel, metadata.MinLevel, packLevel, packLevel, packLevel} {
		s.grow()
		last = backUp(t, original, atLevel{s, level})
	}
	objects, err := original.List(t.Context(), recordsDir)
	must(t, err)
	for _, o := range objects {
		b := newMemory()
		b.objects = slices.Clone(original.objects)
		must(t, b.Delete(t.Context(), o.Key))
		var r Result
		for run := 0; len(r.Warnings) == 0; run++ {
			if run > len(objects)/auditedObjects+1 {
				t.Fatalf("%d runs have not noticed that %s is missing", run, o.Key)
			}
			r = backUp(t, b, s)
		}
		warns(t, r, path.Dir(o.Key))
		s.check(t, b, r.Name, s.content())
		s.check(t, b, last.Name, s.content())
		r, err := Create(t.Context(), b, s, Options{AuditAll: true}, new(Progress))
		must(t, err)
		warns(t, r, "")
	}
}

func TestInterruptedRunContinues(t *testing.T) {
	t.Parallel()
	s, b := newSynthetic(t, 3), newMemory()
	for _, kind := range []string{"loose chunks", "packs"} {
		s.grow()
		b.changes = map[string]int{"loose chunks": 5, "packs": 3}[kind] // all except the manifest
		_, err := Create(t.Context(), b, s, here, new(Progress))
		fails(t, err, "interrupted")
		b.changes = -1
		name, copied := create(t, b, s)
		if s.check(t, b, name, s.content()); copied != 0 {
			t.Errorf("the run has copied %d records of the %s again", copied, kind)
		}
		passed(t, TimeOf(name).UnixMilli())
	}
}

// TestRandomHistory interrupts runs and prunes, while streams are trimmed, vanish and return. All
// backups must stay whole, and what the last one lacks must leave.
func TestRandomHistory(t *testing.T) {
	defer func(was int) { chunkBytes = was }(chunkBytes)
	chunkBytes = 300 // about three batches
	s := newSynthetic(t, 3, 2)
	for seed := range uint64(form.Size(3, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			clear(s.start)
			clear(s.end)
			clear(s.hidden)
			playHistory(t, s, rand.New(rand.NewPCG(seed, 0)))
		})
	}
}

func playHistory(t *testing.T, s *synthetic, random *rand.Rand) {
	b, wants := newMemory(), make(map[string]map[stream.ShardID]span)
	mayInterrupt := func(step func() error) {
		if random.IntN(3) == 0 {
			b.changes = random.IntN(8)
		}
		if err := step(); !errors.Is(err, errInterrupted) {
			must(t, err)
		}
		b.changes = -1
		passed(t, time.Now().UnixMilli())
	}
	heldRuns := random.IntN(8)
	ends := []map[stream.ShardID]uint64{{}, {}}
	for step := range 20 {
		changeAtRandom(s, random, ends)
		ends = append(ends, maps.Clone(s.end))
		source := atLevel{s, packLevel}
		if step < heldRuns {
			source.level = metadata.MinLevel
		}
		var r Result
		mayInterrupt(func() (err error) {
			r, err = Create(t.Context(), b, source, here, new(Progress))
			return err
		})
		warns(t, r, "")
		names, err := Names(t.Context(), b)
		must(t, err)
		if len(names) > 0 && wants[names[len(names)-1]] == nil {
			wants[names[len(names)-1]] = s.content()
		}
		if r.Name != "" {
			mayInterrupt(func() error {
				_, err := Prune(t.Context(), b, r, TimeOf(names[max(0, len(names)-1-random.IntN(6))]), false)
				return err
			})
		}
		names, err = Names(t.Context(), b)
		must(t, err)
		for _, name := range names {
			s.check(t, b, name, wants[name])
		}
	}

	backUp(t, b, s)
	r := backUp(t, b, s)
	_, err := Prune(t.Context(), b, r, time.Now().Add(2*storeClockSlack), false)
	must(t, err)
	s.check(t, b, r.Name, s.content())
	for id, chunks := range chunksIn(t, b) {
		if s.hidden[id.Stream] || slices.ContainsFunc(chunks, func(c span) bool { return c.End <= s.start[id] }) {
			t.Errorf("the location has %v of shard %s, and the cluster has %v", chunks, id, s.content()[id])
		}
	}
	if rest := len(b.objects) - len(b.find(recordsDir, "", 1000)); rest != 2 {
		t.Errorf("the location has %d objects without records", rest)
	}
}

// changeAtRandom adds records. It may trim a stream to a time between two of its earlier ends.
func changeAtRandom(s *synthetic, random *rand.Rand, ends []map[stream.ShardID]uint64) {
	id := stream.StreamID(1 + random.IntN(3))
	switch random.IntN(6) {
	case 0:
		s.hidden[id] = true
	case 1, 2:
		delete(s.hidden, id)
	}
	step := random.IntN(len(ends) - 1)
	isTrimmed := random.IntN(3) == 0
	for _, shard := range s.shards() {
		if shard.Stream == id && isTrimmed {
			from, to := ends[step][shard], ends[step+1][shard]
			s.start[shard] = max(s.start[shard], from+random.Uint64N(1+to-from))
		}
		s.end[shard] += random.Uint64N(3) * random.Uint64N(4)
	}
}

func TestInterruptedPruneIsFinished(t *testing.T) {
	t.Parallel()
	s, b := newSynthetic(t, 2), newMemory()
	s.grow()
	backUp(t, b, s)
	s.hidden[wide] = true
	r := backUp(t, b, s)
	r.listed = nil // as in a large location, whose audit is elsewhere
	b.changes = 2  // up to the deletion of the manifest
	_, err := Prune(t.Context(), b, r, TimeOf(r.Name), false)
	fails(t, err, "interrupted")
	b.changes = -1
	pruneBefore(t, b, r, r.Name)
	if got := chunksIn(t, b); len(got) != 1 {
		t.Errorf("the location has %v", got)
	}
}
