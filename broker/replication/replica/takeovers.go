package replica

import "shardstream/stream"

// A takeover says that one attempt has taken over an SDK's call (I22). Gateways need takeovers if they choose shards by load,
// because two attempts then send the same record to different shards, and no single shard sees the duplicate. So a retry
// first takes over the call at every shard leader, and learns which of its records each shard has stored. From then on, these
// leaders refuse a delayed earlier attempt.
//
// A takeover is an entry without records in the dedupTable. It is not replicated, so only the leader that got it knows it.

// takeoverKey returns a key that differs from the other keys of the id.
func takeoverKey(id [16]byte) uint64 { return hashID(id) ^ 0x5555555555555555 }

func (t *dedupTable) takeoverOf(invocation [16]byte) (remembered, bool) {
	if !t.hadTakeover {
		return remembered{}, false
	}
	s, ok := t.at(takeoverKey(invocation))
	return s, ok && s.takeover && s.invocation == invocation
}

// takenOverAfter reports whether a later attempt has taken over the call.
func (t *dedupTable) takenOverAfter(invocation [16]byte, attempt uint16) bool {
	s, ok := t.takeoverOf(invocation)
	return ok && s.attempt > attempt
}

func errTakenOver(op string, shard stream.ShardID) error {
	return stream.Errorf(stream.AlreadyExists, op, "another attempt has claimed the request in shard %s", shard)
}

// TakeOver makes the leader refuse new batches from earlier attempts of a call. taker distinguishes
// copies of one attempt. closed means that the caller knows the shard's children, and takes over there too.
//
// Kinds: NotLeader; AlreadyExists if a later attempt or another copy has taken over; Unavailable if
// the shard may have children that the caller does not know.
func (r *Replica) TakeOver(invocation, taker [16]byte, attempt uint16, closed bool) error {
	const op = "replica.Claim"
	r.mu.Lock()
	defer r.unlock()
	switch s, ok := r.dedup.takeoverOf(invocation); {
	case r.role != leading:
		return stream.Errorf(stream.NotLeader, op, "this node does not lead shard %s", r.key.Shard)
	case !r.view.Open && !closed:
		return stream.Errorf(stream.Unavailable, op, "shard %s is not open", r.key.Shard)
	case !ok || s.attempt < attempt:
		end := r.log.End()
		r.dedup.hadTakeover = true
		r.dedup.push(remembered{takeover: true, request: taker, invocation: invocation, attempt: attempt, base: end, end: end}, r.env.Elapsed())
	case s.request != taker:
		return errTakenOver(op, r.key.Shard)
	}
	return nil
}
