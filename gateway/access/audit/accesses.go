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
	maxAccesses = 250_000
)

// Access says that an identity reads or writes the records of a stream.
type Access struct {
	Direction Event // Read or Write
	Stream    string
	Owner     string     // an access key, a role, or a delivery such as a mapping
	Subject   string     // who has assumed the role
	Address   netip.Addr // the only identity of a caller if authentication is off
}

// accesses has those that got a line in the current interval. It keeps only their hashes, which the garbage collector need not
// scan. The seed is secret and changes with each interval, so no caller can hide behind another.
type accesses struct {
	mu     sync.Mutex
	began  time.Time
	seed   maphash.Seed
	logged map[uint64]bool
}

// AddAccess queues a line, unless the access has had one in this interval. If the queue is full, the next call tries again.
func (l *Log) AddAccess(a Access, line func() Line) {
	known := &l.accesses
	known.mu.Lock()
	defer known.mu.Unlock()
	if known.logged == nil || time.Since(known.began) >= accessEvery || len(known.logged) >= maxAccesses {
		known.began, known.seed, known.logged = time.Now(), maphash.MakeSeed(), make(map[uint64]bool)
	}
	hash := maphash.Comparable(known.seed, a)
	switch {
	case known.logged[hash]:
	case l.queue.IsFull(a.Direction):
		l.queue.Drop(a.Direction)
	default:
		l.queue.Add(a.Direction, l.encode(a.Direction, line()))
		known.logged[hash] = true
	}
}
