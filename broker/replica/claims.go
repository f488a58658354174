package replica

import "shardstream/stream"

// A claim says that one attempt has taken over an SDK's call (I22). Gateways need claims if they
// choose shards by load, because two attempts then send the same record to different shards. A claim
// is an entry without records in the table of repeats. Only the leader that got it knows it.

// claimKey returns a key that differs from the other keys of the id.
func claimKey(id [16]byte) uint64 { return hashID(id) ^ 0x5555555555555555 }

func (t *repeats) claimOf(invocation [16]byte) (remembered, bool) {
	if !t.claimed {
		return remembered{}, false
	}
	s, ok := t.at(claimKey(invocation))
	return s, ok && s.claim && s.invocation == invocation
}

// claimedAfter reports whether a later attempt has claimed the call.
func (t *repeats) claimedAfter(invocation [16]byte, attempt uint16) bool {
	s, ok := t.claimOf(invocation)
	return ok && s.attempt > attempt
}

func errClaimed(op string, shard stream.ShardID) error {
	return stream.Errorf(stream.AlreadyExists, op, "another attempt has claimed the request in shard %s", shard)
}

// Claim makes the leader refuse new batches from earlier attempts of a call. claimant distinguishes
// copies of one attempt. closed means that the caller knows the shard's children, and claims them too.
//
// Kinds: NotLeader; AlreadyExists if a later attempt or another copy has the claim; Unavailable if
// the shard may have children that the caller does not know.
func (r *Replica) Claim(invocation, claimant [16]byte, attempt uint16, closed bool) error {
	const op = "replica.Claim"
	r.mu.Lock()
	defer r.unlock()
	switch s, ok := r.repeats.claimOf(invocation); {
	case r.role != leading:
		return stream.Errorf(stream.NotLeader, op, "this node does not lead shard %s", r.key.Shard)
	case !r.view.Open && !closed:
		return stream.Errorf(stream.Unavailable, op, "shard %s is not open", r.key.Shard)
	case !ok || s.attempt < attempt:
		end := r.log.End()
		r.repeats.claimed = true
		r.repeats.push(remembered{claim: true, request: claimant, invocation: invocation, attempt: attempt, base: end, end: end}, r.env.Elapsed())
	case s.request != claimant:
		return errClaimed(op, r.key.Shard)
	}
	return nil
}
