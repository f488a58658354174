package replica

import "shardstream/stream"

// Watch lets a reader wait until a replica has new records. A Watch waits for one replica at a
// time.
type Watch struct {
	// C gets a value when the reader should call Await again.
	C chan struct{}

	place int // index in Replica.watches plus one, or 0 if it is not there; guarded by the replica's mu
}

func NewWatch() *Watch { return &Watch{C: make(chan struct{}, 1)} }

// Await reports whether the shard has committed records from an offset on. If not, w.C gets a
// value when the high watermark moves, the shard's metadata changes, or the replica stops
// leading. Kinds: NotLeader.
func (r *Replica) Await(w *Watch, from stream.Offset) (bool, error) {
	r.mu.Lock()
	defer r.unlock()
	switch {
	case r.role != leading:
		return false, stream.Errorf(stream.NotLeader, "replica.Await", "this node does not lead shard %s", r.key.Shard)
	case r.hw > from:
		return true, nil
	}
	r.addWatch(w)
	return false, nil
}

// Watermark returns the epoch and the high watermark, if this replica leads. Then w.C gets a value at the
// next change, as with Await.
func (r *Replica) Watermark(w *Watch) (epoch stream.Epoch, hw stream.Offset, leads bool) {
	r.mu.Lock()
	defer r.unlock()
	if r.role != leading {
		return 0, 0, false
	}
	r.addWatch(w)
	return r.epoch, r.hw, true
}

func (r *Replica) addWatch(w *Watch) {
	if w.place == 0 {
		r.watches = append(r.watches, w)
		w.place = len(r.watches)
	}
}

// Forget removes w, if it waits for this replica.
func (r *Replica) Forget(w *Watch) {
	r.mu.Lock()
	defer r.unlock()
	i := w.place - 1
	if i < 0 || i >= len(r.watches) || r.watches[i] != w {
		return
	}
	last := len(r.watches) - 1
	r.watches[i] = r.watches[last]
	r.watches[i].place = i + 1
	r.watches[last] = nil
	r.watches = r.watches[:last]
	w.place = 0
}

// wakeWatches makes unlock wake all watches.
func (r *Replica) wakeWatches() {
	for _, w := range r.watches {
		w.place = 0
	}
	r.woken = append(r.woken, r.watches...)
	r.watches = nil
}

// Watches returns the number of watches that wait for this replica.
func (r *Replica) Watches() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.watches)
}
