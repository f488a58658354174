package recordlog

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/google/btree"

	"shardstream/internal/invariants"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// registry holds the replicas of a Log.
type registry struct {
	// mu guards replicas, sorted, keys and onCorruption.
	mu           sync.RWMutex
	replicas     map[stream.ReplicaKey]*Replica
	sorted       []*Replica                       // cached result of Replicas; nil after a change
	keys         *btree.BTreeG[stream.ReplicaKey] // the keys of replicas; nil until its first use, after recovery
	onCorruption []func(Corruption)

	suspects suspects
}

func newRegistry() registry { return registry{replicas: map[stream.ReplicaKey]*Replica{}} }

// Replica returns nil if this node has no replica with the key.
func (l *Log) Replica(key stream.ReplicaKey) *Replica {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.replicas[key]
}

func compareKeys(a, b stream.ReplicaKey) int {
	return cmp.Or(cmp.Compare(a.Shard.Stream, b.Shard.Stream), cmp.Compare(a.Shard.Number, b.Shard.Number), cmp.Compare(a.Replica, b.Replica))
}

// Replicas returns all replicas, sorted by key. The caller must not modify the
// slice.
func (l *Log) Replicas() []*Replica {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sorted == nil {
		l.sorted = slices.SortedFunc(maps.Values(l.replicas), func(a, b *Replica) int { return compareKeys(a.key, b.key) })
	}
	return l.sorted
}

// KeysOf returns the keys of a shard's replicas, sorted.
func (l *Log) KeysOf(id stream.ShardID) (keys []stream.ReplicaKey) {
	l.keysFrom(id, func(key stream.ReplicaKey) bool {
		if key.Shard == id {
			keys = append(keys, key)
		}
		return key.Shard == id
	})
	return keys
}

// Holds reports whether the log has a replica of a stream.
func (l *Log) Holds(id stream.StreamID) (holds bool) {
	l.keysFrom(stream.ShardID{Stream: id}, func(key stream.ReplicaKey) bool {
		holds = key.Shard.Stream == id
		return false
	})
	return holds
}

// keysFrom calls next for the keys from a shard on, in order, until next returns false.
func (l *Log) keysFrom(id stream.ShardID, next func(stream.ReplicaKey) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.keys == nil {
		l.keys = btree.NewG(32, func(a, b stream.ReplicaKey) bool { return compareKeys(a, b) < 0 })
		for key := range l.replicas {
			l.keys.ReplaceOrInsert(key)
		}
	}
	l.keys.AscendGreaterOrEqual(stream.ReplicaKey{Shard: id}, next)
}

// Create creates empty replicas and waits until they are durable. It skips
// replicas that exist. It may use the disk reserve, so that a node can follow
// the metadata while it refuses puts.
//
// Kinds: DiskFull (the journal has no space), Unavailable, Internal.
func (l *Log) Create(keys []stream.ReplicaKey) error {
	var ops []op
	for _, key := range keys {
		if l.Replica(key) == nil {
			ops = append(ops, op{key: key, typ: entryCreate, done: func(err error) {
				// Add the replica in the writer's goroutine, so that any checkpoint that
				// frees this journal entry sees the replica.
				if err == nil {
					l.add(&Replica{log: l, key: key})
				}
			}})
		}
	}
	if len(ops) == 0 {
		return nil
	}
	return l.journal.doUnless(l.journal.starving(), ops...)
}

func (l *Log) add(r *Replica) {
	if invariants.Enabled {
		r.mu.Verify((&checker{r: r}).check)
	}
	key := r.key
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.replicas[key] == nil {
		l.replicas[key], l.sorted = r, nil
	}
	if l.keys != nil {
		l.keys.ReplaceOrInsert(key)
	}
}

// Drop deletes replicas and waits until the deletion is durable. The flusher frees their space
// later. Call Drop only for an explicit deletion (I16). Drop skips unknown keys, so a retry is safe.
// It does not wait for a running checkpoint, and returns the same error kinds as Create.
func (l *Log) Drop(keys []stream.ReplicaKey) error {
	starved := l.journal.starving()
	if wait.IsClosed(starved) {
		return errStarved // retries must not grow the journal's queue
	}
	for _, key := range keys {
		if r := l.Replica(key); r != nil {
			if err := r.drop(); err != nil {
				return err
			}
		}
	}
	return l.journal.doUnless(starved, op{})
}

// drop marks the replica as dropped and queues the journal entry under one lock.
// Thus no append follows the drop in the journal, and a manifest omits only
// replicas that the journal drops.
func (r *Replica) drop() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, err := r.log.journal.push(op{key: r.key, typ: entryDrop, done: func(err error) {
		if err == nil {
			r.log.remove(r)
		}
	}})
	if err == nil {
		r.dropped, r.removed = true, true
	}
	return err
}

// remove forgets a replica whose drop is durable. The flusher deletes its files.
func (l *Log) remove(r *Replica) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.replicas[r.key] != r {
		return // an earlier Drop removed the replica
	}
	delete(l.replicas, r.key)
	l.sorted = nil
	if l.keys != nil {
		l.keys.Delete(r.key)
	}
	l.queueMu.Lock()
	l.dropQueue = append(l.dropQueue, r)
	l.queueMu.Unlock()
	l.wakeFlusher()
}

type Adoption struct {
	Key   stream.ReplicaKey
	Epoch stream.Epoch
}

// Adopt makes replicas adopt epochs and waits until the epochs are durable. If
// any replica's epoch would decrease (I6), Adopt changes nothing.
//
// Kinds: Stale, NotFound, Unavailable, Internal.
func (l *Log) Adopt(as []Adoption) error {
	rs := make([]*Replica, len(as))
	for i, a := range as {
		r := l.Replica(a.Key)
		if r == nil {
			return stream.Errorf(stream.NotFound, whereAdopt, "replica %s is not on this node", a.Key)
		}
		r.mu.Lock()
		err := r.adoptableLocked(a.Epoch)
		r.mu.Unlock()
		if err != nil {
			return err
		}
		rs[i] = r
	}
	// Queue all adoptions before waiting, so that they share frames.
	results := make(chan error, len(as))
	pushed := 0
	var failed error
	for i, a := range as {
		if failed = rs[i].Adopt(a.Epoch, func(err error) { results <- err }); failed != nil {
			break
		}
		pushed++
	}
	for range pushed {
		if err := <-results; err != nil {
			failed = err
		}
	}
	return failed
}
