package replica

import (
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/prefetch"
	"shardstream/stream"
)

// PrefetchGroup is how many replicas a call of Prefetch should get. Their state fits the fastest cache.
const PrefetchGroup = 8

// Prefetch loads the state of replicas into the processor's cache, for a loop that calls them next. With
// thousands of busy shards, each call would otherwise wait for a dozen cache misses, one after the other.
// batches is nil, or has the batch that each replica will get, or nil. Prefetch skips nil replicas, and
// changes nothing.
func Prefetch(replicas []*Replica, batches []stream.Batch) {
	for _, r := range replicas {
		prefetch.Value(r)
	}
	for depth := range 3 { // each pass follows the pointers that the previous pass has loaded
		for i, r := range replicas {
			if r == nil || !r.mu.TryLock() {
				continue
			}
			if depth == 0 && batches != nil {
				r.dedup.prefetch(batches[i])
			}
			r.prefetch(depth)
			r.mu.Unlock()
		}
	}
}

func (r *Replica) prefetch(depth int) {
	switch l := r.lead; {
	case depth == 0:
		log, _ := r.log.(*recordlog.Replica)
		prefetch.Value(log)
		prefetch.Value(l)
	case l == nil:
	case depth == 1:
		prefetch.First(l.commitSet)
		prefetch.First(l.cursors)
	default:
		for _, c := range l.cursors {
			prefetch.Value(c)
		}
	}
}

// prefetch loads what find and add need for b, which is not verified yet.
func (t *dedupTable) prefetch(b stream.Batch) {
	if len(b) < stream.BatchHeaderSize || len(t.slots) == 0 {
		return
	}
	t.prefetchSlots(b.RequestID(), b.InvocationID())
	last := *t.list.lastChunk()
	prefetch.First(last[len(last):cap(last)])
}

// prefetchSections loads the slots for the further sections of a verified batch.
func (t *dedupTable) prefetchSections(b stream.Batch) {
	for i := 1; i < b.Sections() && len(t.slots) > 0; i++ {
		s := b.Section(i)
		t.prefetchSlots(s.Request, s.Invocation)
	}
}

func (t *dedupTable) prefetchSlots(request, invocation [16]byte) {
	for key := range (&remembered{request: request, invocation: invocation}).keys {
		prefetch.First(t.slots[home(tagOf(key), t.slots):])
	}
}
