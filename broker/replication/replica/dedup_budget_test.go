package replica

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"shardstream/internal/memplan"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

// dedupLoad puts batches into the tables of one node, and is that node's clock.
type dedupLoad struct {
	memory  *DedupBudget
	tables  []dedupTable
	now     time.Duration
	batches uint64
}

func newDedupLoad(limit int64, shards int) *dedupLoad {
	l := &dedupLoad{tables: make([]dedupTable, shards)}
	l.memory = &DedupBudget{Limit: limit, Clock: l}
	for i := range l.tables {
		l.tables[i].memory = l.memory
	}
	return l
}

func (l *dedupLoad) Now() int64             { return l.now.Milliseconds() }
func (l *dedupLoad) Elapsed() time.Duration { return l.now }

// put adds a batch of the given age, whose ids are its number.
func (l *dedupLoad) put(table *dedupTable, age time.Duration) {
	l.batches++
	id, end := numberedID(l.batches), stream.Offset(l.batches)
	table.push(remembered{request: id, invocation: id, base: end - 1, end: end, arrival: (l.now - age).Milliseconds()}, l.now)
}

// run spreads batches evenly over tables.
func (l *dedupLoad) run(tables []dedupTable, perSecond, seconds int) {
	for range seconds {
		l.now += time.Second
		for i := range perSecond {
			l.put(&tables[i*len(tables)/perSecond], 0)
		}
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestBrokerWith4GiBRemembers30000BatchesPerSecond_I22(t *testing.T) {
	scale := 1
	if !form.Long() {
		scale = 50
	}
	for _, shards := range []int{4, 10_000} {
		t.Run(fmt.Sprint(shards, " shards"), func(t *testing.T) {
			perSecond := 30_000 / scale
			l := newDedupLoad(memplan.ForBroker(4<<30).Dedup/int64(scale), max(1, shards/scale))
			before, peak := liveHeap(), int64(0)
			for range 10 { // long enough for each index to reach its final size
				l.run(l.tables, perSecond, 30)
				peak = max(peak, liveHeap()-before)
			}
			t.Logf("the tables take %d MiB of %d MiB", peak>>20, l.memory.Limit>>20)
			if peak > l.memory.Limit {
				t.Error("the heap exceeds the budget")
			}
			twoMinutesOld := numberedID(l.batches - uint64(121*perSecond) + 1)
			if _, found := l.tables[0].findRequest([16]byte{}, twoMinutesOld, 2); !found || l.memory.EarlyEvictions() > 0 {
				t.Errorf("the oldest batch is found: %v; the window is %v", found, l.memory.Window())
			}
		})
	}
}

func TestDedupWindowFollowsTheLoad(t *testing.T) {
	l := newDedupLoad(1200*rememberedSize, 1)
	for _, c := range []struct {
		perSecond int
		want      time.Duration
	}{{9, stream.RepeatWindow}, {40, 30 * time.Second}, {20, time.Minute}, {0, stream.RepeatWindow}} {
		l.run(l.tables, c.perSecond, 200)
		if got := l.memory.Window(); got != c.want {
			t.Errorf("%d batches per second: the window is %v, want %v", c.perSecond, got, c.want)
		}
	}
}

func TestCatchUpDoesNotShortenTheDedupWindow_I22(t *testing.T) {
	l := newDedupLoad(1200*rememberedSize, 2)
	for range 200 {
		l.run(l.tables[:1], 8, 1) // needs more than an equal share
		for range 100 {
			l.put(&l.tables[1], time.Hour)
		}
	}
	if l.memory.EarlyEvictions() > 0 {
		t.Errorf("the window is %v", l.memory.Window())
	}
}

// A restart makes the table keep its batches for another two minutes, unless newer batches need the memory.
func TestRestartDoesNotShortenTheDedupWindow(t *testing.T) {
	l := newDedupLoad(1250*rememberedSize, 1)
	for age := stream.RepeatWindow; age > 0; age -= time.Second / 10 {
		l.put(&l.tables[0], age)
	}
	l.run(l.tables, 10, 60)
	if l.memory.EarlyEvictions() > 0 {
		t.Errorf("the window is %v", l.memory.Window())
	}
}

func TestOneShardsDedupTableIsBounded(t *testing.T) {
	l := newDedupLoad(4<<30, 1)
	l.run(l.tables, maxTableBatches/64, 65)
	if got := l.memory.Window(); got != 64*time.Second {
		t.Errorf("the window is %v", got)
	}
}
