package audit

import (
	"hash/maphash"
	"net/netip"
	"sync"
	"time"
)

const (
	// accessEvery is the interval in which each Access gets one line.
	accessEvery = 10 * time.Minute
	// maxAccesses bounds the memory. Further accesses end the interval early, so the log gets more lines, and never fewer.
	maxAccesses = 1 << 18
)

// Access says that an identity reads or writes the records of a stream.
type Access struct {
	Direction Event // Read or Write
	Stream    string
	Owner     string     // an access key, a role, or a delivery such as a mapping
	Subject   string     // who has assumed the role
	Address   netip.Addr // the only identity of a caller if authentication is off
}

// accesses is the set of those Access values that got a line in the current interval. It keeps only their hashes, which the
// garbage collector need not scan. The seed is secret and changes with each interval, so a caller can't provoke a collision that
// would suppress its line.
type accesses struct {
	mu    sync.Mutex
	began time.Time
	seed  maphash.Seed
	// hashes is a set with linear probing, in which 0 marks a free slot. It is at most half full, so a search always ends. Every
	// put and read looks it up on a cold CPU cache, and a map would take three cache misses instead of one.
	hashes *[2 * maxAccesses]uint64
	count  int
}

// slot returns the slot that has the hash, or else the free slot for it.
func (known *accesses) slot(hash uint64) *uint64 {
	for i := hash; ; i++ {
		if slot := &known.hashes[i%uint64(len(known.hashes))]; *slot == hash || *slot == 0 {
			return slot
		}
	}
}

// AddAccess queues a line, unless the access has had one in this interval. If the queue is full, the next call tries again.
func (l *Log) AddAccess(a Access, line func() Line) {
	known := &l.accesses
	known.mu.Lock()
	defer known.mu.Unlock()
	if known.hashes == nil || time.Since(known.began) >= accessEvery || known.count == maxAccesses {
		known.began, known.seed = time.Now(), maphash.MakeSeed()
		known.hashes, known.count = new([2 * maxAccesses]uint64), 0
	}
	hash := max(1, maphash.Comparable(known.seed, a))
	slot := known.slot(hash)
	switch {
	case *slot == hash:
	case l.queue.IsFull(a.Direction):
		l.queue.Drop(a.Direction)
	default:
		l.queue.Add(a.Direction, l.encode(a.Direction, line()))
		*slot = hash
		known.count++
	}
}
