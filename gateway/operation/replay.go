package operation

import (
	"crypto/sha256"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
	"shardstream/internal/throttle"
	"shardstream/stream"
)

// A replay is a copy of a signed request. An equal signature does not prove a replay, because a
// signature's time has only seconds: two equal calls in one second can have the same signature.

// isUnique reports whether no other call or retry of the client can have this signature. A
// presigned request is meant to be used many times.
func (c *Call) isUnique(signed sigv4.Unverified) bool {
	// The signature does not cover blanks around the value, so an attacker can add them.
	_, ok := ParseID(strings.TrimSpace(c.Header.Get("Amz-Sdk-Invocation-Id")))
	return ok && signed.SignsAttempt && !signed.Presigned
}

// BatchID returns the request id for a put's batches. If the signature is unique, all gateways
// derive the same id from it, so that the shard's leader treats a replay as a repeat (I22).
func (c *Call) BatchID() [16]byte {
	if c.who == nil || c.inSession {
		return c.ID
	}
	signed := sigv4.UnverifiedOf(c.Query, c.Header)
	if !c.isUnique(signed) {
		return c.ID
	}
	sum := sha256.Sum256(signed.Signature[:])
	return stream.SignedID([16]byte(sum[:]))
}

// twinDelay is how far apart two calls may arrive that a client has signed in the same second.
const twinDelay = 5 * time.Second

// replayed is an error that SDKs retry, with a new signature. So a call still succeeds if a proxy
// has repeated it, or if the network has delayed it by more than twinDelay.
var replayed = unavailable("The signature of this request was already used. Sign the request again.")

// Overtaken is the error for a put whose call a later attempt, or a copy, has taken over. If an SDK
// still waits, it retries and learns where the records are.
var Overtaken = unavailable("Another attempt of this request has arrived. Send the request again.")

// refuseReplay refuses a call of class Change or DataOnce that this gateway has seen before. The
// outcome of the first request does not matter: a DeleteStream that failed must not succeed later.
func (c *Call) refuseReplay() *kinesis.Error {
	if c.who == nil || c.inSession || c.class != Change && c.class != DataOnce {
		return nil
	}
	signed := sigv4.UnverifiedOf(c.Query, c.Header)
	if signed.Presigned {
		return nil
	}
	now := time.Duration(c.Clock.NowMs()) * time.Millisecond
	first, seen := c.signatures.note(signer{c.who.Owner, c.Op}, xxhash.Sum64(signed.Signature[:]), now)
	if seen && (c.isUnique(signed) || now-first > twinDelay) {
		c.who, c.isReplay = nil, true // a replay does not prove who sent it
		return replayed
	}
	return nil
}

// KeepSignatures makes s refuse replays of the calls that previous has seen. s must not serve yet.
func (s *Service) KeepSignatures(previous *Service) { s.signatures = previous.signatures }

// signatures remembers when signatures first arrived. Each access key or role has its own memory
// for each operation, so that other calls can't push a signature out.
type signatures struct {
	mu       sync.Mutex
	bySigner throttle.Table[signer, arrivals, *arrivals]
}

type signer struct {
	owner string
	op    kinesis.Op
}

// maxArrivals is the size at which arrivals.newer replaces arrivals.older.
const maxArrivals = 4096

type arrivals struct {
	newer, older map[uint64]time.Duration // by the hash of a signature
	last         time.Duration
}

// Idle reports whether all the signatures have expired.
func (a *arrivals) Idle(now time.Duration) bool { return now-a.last > stream.ReplayWindow }

// note returns when a signature first arrived, and whether that was in an earlier call.
func (s *signatures) note(by signer, hash uint64, now time.Duration) (first time.Duration, seen bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.bySigner.At(by, now)
	if first, seen = a.newer[hash]; seen {
		return first, true
	}
	if first, seen = a.older[hash]; seen {
		return first, true
	}
	if a.newer == nil || len(a.newer) == maxArrivals {
		a.newer, a.older = make(map[uint64]time.Duration), a.newer
	}
	a.newer[hash], a.last = now, now
	return now, false
}
