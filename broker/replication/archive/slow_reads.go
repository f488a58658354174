package archive

import (
	"slices"
	"sync"
	"time"

	"shardstream/stream"
)

// This file notices reads that succeed, but cost too much or take too long.

const (
	// maxRemembered limits the evictions and the repeated downloads that a node remembers.
	maxRemembered = 10_000
	// retryGap is the longest pause between two attempts of a reader that still waits.
	retryGap = 25 * time.Second
)

// redownloads counts the downloads of chunks that the cache has evicted before their readers had finished them.
type redownloads struct {
	mu      sync.Mutex // guards the fields below
	evicted map[string]time.Time
	recent  []time.Time
	total   int64
}

func (r *redownloads) noteEviction(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.evicted == nil || len(r.evicted) >= maxRemembered {
		r.evicted = make(map[string]time.Time)
	}
	r.evicted[key] = time.Now()
}

func (r *redownloads) noteLoad(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.evicted[key]) < unfinishedLife {
		r.total++
		r.recent = append(r.recent[max(0, len(r.recent)+1-maxRemembered):], time.Now())
	}
	delete(r.evicted, key)
}

// counts returns the repeated downloads of the last minute, and of all time.
func (r *redownloads) counts() (recent int, total int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recent = slices.DeleteFunc(r.recent, func(at time.Time) bool { return time.Since(at) >= time.Minute })
	return len(r.recent), r.total
}

// waits has the chunks and listings whose readers keep being told to retry, although nothing has failed.
type waits struct {
	mu    sync.Mutex
	byKey map[string]attempts
}

type attempts struct {
	shard       stream.ShardID
	first, last time.Time
}

func (w *waits) refused(key string, id stream.ShardID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byKey == nil {
		w.byKey = make(map[string]attempts)
	}
	a := w.byKey[key]
	if time.Since(a.last) > retryGap {
		a.first = time.Now()
	}
	a.shard, a.last = id, time.Now()
	w.byKey[key] = a
}

func (w *waits) served(key string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.byKey, key)
}

// longest returns the longest wait that still lasts, and its shard.
func (w *waits) longest() (wait time.Duration, shard stream.ShardID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for key, a := range w.byKey {
		if time.Since(a.last) > retryGap {
			delete(w.byKey, key)
		} else if waited := a.last.Sub(a.first); waited > wait {
			wait, shard = waited, a.shard
		}
	}
	return wait, shard
}
