package replica

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/stream"
)

const (
	// rememberedSize is the size of one remembered batch with its slots, in bytes.
	rememberedSize = 128
	// maxTableBatches limits one replica's table. Its puts wait while the index is rebuilt, and the result of
	// Retried must fit into one message.
	maxTableBatches = 1 << 20
	// maxReplayBytes is the use up to which the tables keep signed batches after stream.RepeatWindow.
	maxReplayBytes = 32 << 20
	// arrivalSlack allows for the difference between the clocks of a shard leader and a follower.
	arrivalSlack = 10 * time.Second
	// sampleLifetime is how long Window reports an eviction.
	sampleLifetime = 2 * time.Minute
)

// DedupClock is the part of Env that tells the age of a batch.
type DedupClock interface {
	Now() int64
	Elapsed() time.Duration
}

// DedupBudget limits how many batches all replicas of a node remember to recognise repeats (I22). Each
// replica may use an equal share of Limit, even if others exceed their shares. Otherwise a busy
// shard would make the others forget their batches.
type DedupBudget struct {
	Limit      int64        // bytes, 0 for no limit; twice as much may be used while the shares change
	Clock      DedupClock   // required with a Limit
	used       atomic.Int64 // remembered batches
	sharers    atomic.Int64 // replicas that remember at least one batch
	early      atomic.Int64 // see EarlyEvictions
	duplicates atomic.Int64 // see Duplicates

	mu         sync.Mutex    // guards the fields below
	shortest   time.Duration // see Window; 0 before the first early eviction
	shortestAt time.Duration // by Clock.Elapsed
}

// Used returns the bytes in use.
func (m *DedupBudget) Used() int64 { return m.used.Load() * rememberedSize }

// EarlyEvictions returns how many batches were forgotten early because the memory was full.
func (m *DedupBudget) EarlyEvictions() int64 { return m.early.Load() }

// Duplicates returns how many repeats were recognised, and not stored again.
func (m *DedupBudget) Duplicates() int64 { return m.duplicates.Load() }

// full reports whether a replica that remembers the given number of batches must forget one before it remembers another. Once
// the limit is reached, a replica below its equal share may still grow, up to a total of twice the limit.
func (m *DedupBudget) full(batches int) bool {
	switch {
	case m.Limit == 0 || batches == 0:
		return false
	case batches >= maxTableBatches:
		return true
	case m.Used() < m.Limit:
		return false
	}
	return int64(batches) >= m.Limit/rememberedSize/m.sharers.Load() || m.Used() >= 2*m.Limit
}

// newest trims a list to the newest batches that fit a table. It waits until the list has twice as many, so that Restore does
// not move the whole list after each read.
func (m *DedupBudget) newest(list []remembered) []remembered {
	most := int(min(m.Limit/rememberedSize, maxTableBatches))
	if most == 0 || len(list) < 2*most {
		return list
	}
	forgotten := len(list) - most
	for i := range forgotten {
		m.noteEviction(&list[i])
	}
	return slices.Delete(list, 0, forgotten)
}

// nearlyFull reports whether three quarters of the limit are in use.
func (m *DedupBudget) nearlyFull() bool { return m.Limit > 0 && m.Used() >= m.Limit/4*3 }

// age returns how long ago the shard leader got s. A restart or a catch-up adds a batch to the table long after that.
func (m *DedupBudget) age(s *remembered) time.Duration {
	inTable := m.Clock.Elapsed() - s.since
	if s.refused() { // refusals and takeovers have no arrival time
		return inTable
	}
	return max(inTable, time.Duration(m.Clock.Now()-s.arrival)*time.Millisecond)
}

// noteEviction records that s is forgotten for lack of memory.
func (m *DedupBudget) noteEviction(s *remembered) {
	age := max(m.age(s), time.Millisecond)
	if age >= stream.RepeatWindow {
		return
	}
	m.early.Add(1)
	now := m.Clock.Elapsed()
	m.mu.Lock()
	defer m.mu.Unlock()
	// A sample is replaced before it expires, so Window has no gaps while evictions continue.
	if m.shortest == 0 || age <= m.shortest || now-m.shortestAt > sampleLifetime/2 {
		m.shortest, m.shortestAt = age, now
	}
}

// Window returns for how long all replicas recognise retries: the age of the youngest recently evicted
// batch, or stream.RepeatWindow if the memory suffices.
func (m *DedupBudget) Window() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.shortest == 0 || m.Clock.Elapsed()-m.shortestAt > sampleLifetime {
		return stream.RepeatWindow
	}
	return m.shortest
}
