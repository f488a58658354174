package backup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

const (
	interval  = 15 * time.Minute
	wide      = stream.StreamID(2)
	runsOfDay = 96
	jobMemory = 512 << 20 // the limit of the chart's job
)

// agedLocation returns the location that some runs leave, of which each has copied one record of each shard of the
// wide stream. It sets the cluster's records. The first record has expired after the first run.
func agedLocation(t *testing.T, s *synthetic, runs int, interval time.Duration, packed bool) *memory {
	began := time.Now().Add(-time.Duration(runs) * interval)
	timeOf := func(run int) time.Time { return began.Add(time.Duration(run) * interval).UTC() }
	s.arrival = func(offset uint64) int64 { return timeOf(int(offset)).UnixMilli() }
	clear(s.start)
	clear(s.end)
	empty := newMemory()
	template := backUp(t, empty, s).manifest
	series := template.Cluster
	parts := slices.DeleteFunc(slices.Clone(template.Parts), func(p *part) bool { return p.Shard.Stream != wide })
	chunkOf := func(p *part, run int) (chunk.Chunk, []byte) {
		return chunk.Encode(uint64(run), uint64(run+1), []stream.Batch{s.batch(p.Shard, uint64(run))}, false)
	}
	runName := func(run int) string { return timeOf(run).Format(nameLayout) + ".0000" }
	packOf := func(run int) (string, []byte) {
		entries, chunks := make([]entry, len(parts)), make([][]byte, len(parts))
		for i, p := range parts {
			c, content := chunkOf(p, run)
			entries[i], chunks[i] = entry{Shard: p.Shard.Number, From: c.From, To: c.To, LastMs: c.LastMs, CRC: c.CRC, Size: uint32(len(content))}, content
		}
		return encodeShared(nil, entries, chunks)
	}
	manifestOf := func(run int) []byte {
		m := manifest{Format: formatVersion, Packed: packed, Cluster: series, Origin: template.Origin, Metadata: template.Metadata}
		start, end := uint64(min(run, 1)), uint64(run+1)
		for _, p := range template.Parts {
			p := &part{Shard: p.Shard}
			if m.Parts = append(m.Parts, p); p.Shard.Stream != wide {
				continue
			}
			c, _ := chunkOf(p, run)
			p.Start, p.End, p.Pins = start, end, []uint32{c.CRC}
			if packed {
				p.PinEnds, p.PinnedFrom, p.Tip = []uint64{end}, c.From, tip{End: end, LastMs: c.LastMs}
			}
		}
		if packed {
			m.Packs = map[stream.StreamID]*packSet{wide: {Numbers: spans{{start, end}}, Next: end}}
			m.Runs = []string{runName(run - 3), runName(run - 2), runName(run - 1), runName(run)}
		}
		b := newMemory()
		must(t, m.write(t.Context(), b, ""))
		return b.objects[0].content()
	}

	m := newMemory()
	add := func(run int, key string, size int, content func() []byte) {
		m.objects = append(m.objects, stored{bucket.Object{Key: key, Size: int64(size), Modified: timeOf(run)}, content})
	}
	nothing := func() []byte { return nil }
	for run := range runs {
		name := timeOf(run).Format(nameLayout)
		add(run, manifestsDir+name, 1, func() []byte { return manifestOf(run) })
		add(run, labelOf(series, name), 0, nothing)
		if packed {
			add(run, runsOf(series)+runName(run), 0, nothing)
			description, content := packOf(run)
			add(run, packsDir(series, wide)+packName(uint64(run), timeOf(run-1).Format(nameLayout), runName(run), description), len(content), func() []byte {
				_, content := packOf(run)
				return content
			})
		}
	}
	slices.SortFunc(m.objects, func(x, y stored) int { return byKey(x, y.Key) })
	if !packed {
		slices.SortFunc(parts, func(x, y *part) int { return strings.Compare(x.dir(series), y.dir(series)) })
		var dirs []string
		for _, p := range parts {
			dirs = append(dirs, p.dir(series))
		}
		m.more = func(prefix, after string, n int) (found []stored) {
			dir, name := path.Split(max(prefix, after))
			i, isInside := slices.BinarySearch(dirs, dir)
			run := 0
			if isInside && len(name) >= 20 {
				run, _ = strconv.Atoi(name[:20])
			}
			for ; i < len(dirs); i, run = i+1, 0 {
				for ; run < runs; run++ {
					c, content := chunkOf(parts[i], run)
					key := dirs[i] + c.Name()
					if !strings.HasPrefix(key, prefix) || len(found) == n {
						return found
					}
					if key > after {
						found = append(found, stored{bucket.Object{Key: key, Size: int64(len(content)), Modified: timeOf(run)}, func() []byte { return content }})
					}
				}
			}
			return found
		}
	}
	for _, p := range parts {
		s.start[p.Shard], s.end[p.Shard] = 1, uint64(runs)
	}
	return m
}

// cost is what a step has used. The heap includes the bucket and the garbage, and live is the most that a collection has left.
type cost struct{ requests, bytes, heap, live int64 }

func (c cost) String() string {
	return fmt.Sprintf("%d requests, %d kB, a heap of %d MiB, %d MiB live", c.requests, c.bytes/1000, c.heap>>20, c.live>>20)
}

func costOf(t *testing.T, m *memory, step func()) (c cost) {
	runtime.GC()
	ctx, stop := context.WithCancel(t.Context())
	var sampler sync.WaitGroup
	sampler.Go(func() {
		sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
		for ticks := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-ticks {
			metrics.Read(sample)
			c.heap = max(c.heap, int64(sample[0].Value.Uint64()))
			c.live = max(c.live, int64(sample[1].Value.Uint64()))
		}
	})
	m.requests.Store(0)
	m.bytes.Store(0)
	step()
	stop()
	sampler.Wait()
	c.requests, c.bytes = m.requests.Load(), m.bytes.Load()
	return c
}

// runOn makes a backup of one more record of each shard, and deletes the backups that are older than keep.
func runOn(t *testing.T, m *memory, s *synthetic, keep time.Duration) (c cost, d Deletion) {
	for _, id := range s.shards() {
		if id.Stream == wide {
			s.end[id]++
		}
	}
	b := m.overS3(t)
	return costOf(t, m, func() {
		var p Progress
		r, err := Create(t.Context(), b, s, here, &p)
		must(t, err)
		if warns(t, r, ""); int(p.Done.Load()) != r.Shards-1 {
			t.Errorf("the run has copied %d records for %d shards", p.Done.Load(), r.Shards-1)
		}
		d, err = Prune(t.Context(), b, r, time.Now().Add(-keep), false)
		must(t, err)
	}), d
}

// TestCostDoesNotGrowWithAge has a year of 1,000 shards in its long form. It is not parallel, because it measures the heap.
func TestCostDoesNotGrowWithAge(t *testing.T) {
	shards, runs := form.Size(4, 1000), form.Size(60, 365)*runsOfDay
	keep := time.Duration(runs)*interval - interval/2
	s := newSynthetic(t, shards)
	young, _ := runOn(t, agedLocation(t, s, runsOfDay+4, interval, true), s, keep)
	t.Log("the second day:", young)
	isCheap := func(what string, old cost) {
		t.Log(what, old)
		if old.requests > 2*young.requests || old.heap > 128<<20 {
			t.Errorf("%s %v; on the second day: %v", what, old, young)
		}
	}

	t.Run("packs", func(t *testing.T) {
		m := agedLocation(t, s, runs, interval, true)
		for _, id := range s.shards() {
			s.start[id] *= 2
		}
		old, deleted := runOn(t, m, s, keep)
		if isCheap("a run that expires and prunes:", old); deleted.Backups != 1 || deleted.Bytes == 0 {
			t.Errorf("deleted %+v", deleted)
		}
	})
	t.Run("loose chunks of an earlier release", func(t *testing.T) {
		m := agedLocation(t, s, runs, interval, false)
		first, _ := runOn(t, m, s, 2*keep)
		t.Log("the first run:", first)
		if first.requests > int64(5*shards)+3*young.requests || first.heap > 128<<20 {
			t.Error("the first run has listed the history")
		}
		old, _ := runOn(t, m, s, 2*keep)
		isCheap("the next run:", old)
	})
}

func TestVerifyAndRestoreReadEachPackOnce(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(jobMemory * 85 / 100)) // as the commands do in the job
	shards, runs := form.Size(20, 1000), form.Size(2, 30)*runsOfDay
	s := newSynthetic(t, shards)
	s.size = func(stream.ShardID, uint64) int { return 200 } // so that the restore compresses the batches
	s.markArchived(wide, uint64(runs))
	m := agedLocation(t, s, runs, 12*interval, true) // the long form spans a year
	b := m.overS3(t)
	for name, read := range map[string]func(*Backup, *Progress) error{
		"verify": func(k *Backup, p *Progress) error { return k.Verify(t.Context(), p) },
		"restore": func(k *Backup, p *Progress) error {
			return k.Restore(t.Context(), t.TempDir(), "id", "n", []string{"n"}, p)
		},
		"restore into an archive": func(k *Backup, p *Progress) error {
			if !k.HadArchive() {
				return errors.New("the backup has no archived records")
			}
			k.UseArchive(bucket.Dir(t.TempDir()), "archive")
			return k.Restore(t.Context(), t.TempDir(), "id", "n", []string{"n"}, p)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var p Progress
			c := costOf(t, m, func() {
				k, err := Open(t.Context(), b, Choice{})
				must(t, err)
				must(t, read(k, &p))
			})
			t.Log(c)
			if int(p.Done.Load()) != shards*(runs-1) || c.requests > int64(4*runs) || c.heap > jobMemory || c.live > jobMemory*2/3 {
				t.Errorf("read %d records with %v", p.Done.Load(), c)
			}
		})
	}
}
