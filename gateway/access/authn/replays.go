// Package authn has the parts of authentication beside the signature itself: the memory of signatures that
// finds replays, and the cookies of the console's sessions.
package authn

import (
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"shardstream/gateway/kinesis"
	"shardstream/internal/throttle"
	"shardstream/stream"
)

// Replays remembers when signatures first arrived. Each access key or role has its own memory
// for each operation, so that other calls can't push a signature out. The zero value is empty.
type Replays struct {
	mu       sync.Mutex
	bySigner throttle.Table[signer, arrivals, *arrivals]
}

type signer struct {
	owner string
	op    kinesis.Op
}

// maxArrivals is the size at which arrivals.newer replaces arrivals.older. So the last 4,096 signatures of a signer are always
// remembered, and at most twice as many.
const maxArrivals = 4096

// arrivals has the times at which a signer's signatures first arrived, in two generations. All times come from the clock of
// Note's caller.
type arrivals struct {
	newer, older map[uint64]time.Duration // by the hash of a signature
	last         time.Duration
}

// Idle reports whether all the signatures have expired.
func (a *arrivals) Idle(now time.Duration) bool { return now-a.last > stream.ReplayWindow }

// Note returns when a signature first arrived, and whether that was in an earlier call.
func (s *Replays) Note(owner string, op kinesis.Op, signature []byte, now time.Duration) (first time.Duration, seen bool) {
	hash := xxhash.Sum64(signature)
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.bySigner.At(signer{owner, op}, now)
	first, seen = a.newer[hash]
	if seen {
		return first, true
	}
	first, seen = a.older[hash]
	if seen {
		return first, true
	}
	if a.newer == nil || len(a.newer) == maxArrivals {
		a.newer, a.older = make(map[uint64]time.Duration), a.newer
	}
	a.newer[hash], a.last = now, now
	return now, false
}
