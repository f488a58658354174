package operation

import (
	"crypto/sha256"
	"strings"
	"time"
	"uuid"

	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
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

// BatchID returns the request id for a put's batches. If the signature is unique, all gateways derive the same id from it, so
// that the shard leader deduplicates a replay like a retry.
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

// twinDelay is how far apart two equal calls may arrive that a client has signed in the same second. Within that time, a repeated
// signature passes unless it is unique.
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
	isOnceOnly := c.class == Change || c.class == DataOnce
	if c.who == nil || c.inSession || !isOnceOnly {
		return nil
	}
	signed := sigv4.UnverifiedOf(c.Query, c.Header)
	if signed.Presigned {
		return nil
	}
	now := time.Duration(c.Clock.NowMs()) * time.Millisecond
	first, seen := c.replays.Note(c.who.Owner, c.Op, signed.Signature[:], now)
	if seen && (c.isUnique(signed) || now-first > twinDelay) {
		c.who, c.audited.isReplay = nil, true // a replay does not prove who sent it
		return replayed
	}
	return nil
}

// ParseID parses a UUID in the form 8-4-4-4-12, in upper or lower case.
func ParseID(s string) (_ [16]byte, ok bool) {
	if id, err := uuid.Parse(s); err == nil && len(s) == 36 {
		return id, true
	}
	return [16]byte{}, false
}
