package dispatch

import (
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// A client retries a receive whose response was lost. All attempts of one receive have the same ID and rising numbers, so a retry
// can take over the records that an earlier attempt was granted (Leader.takeOver).
//
// The leader remembers grants for attemptMemory, but at most maxAttemptRuns of their runs. If a retry comes later, the records of
// the lost response wait for their timeout, and that delivery counts.
const (
	attemptMemory  = 30 * time.Second
	maxAttemptRuns = 1 << 16
)

// attempts remembers what recent receives were granted. The zero value is empty.
type attempts struct {
	byID  map[string][]*pb.LedgerRun // the runs that the highest attempt was granted
	order []*pb.LedgerRun
}

// add remembers a run that was granted to an attempt. It ignores a run without an attempt. For each ID, it keeps the runs of one
// grant: a new grant replaces them, unless they belong to a higher attempt.
func (a *attempts) add(r *pb.LedgerRun) {
	if len(r.Attempt.GetId()) == 0 {
		return
	}
	a.expire(r.GrantedMs)
	known := a.byID[string(r.Attempt.Id)]
	if len(known) > 0 && known[0].Grant != r.Grant {
		if known[0].Attempt.Number > r.Attempt.Number {
			return
		}
		known = nil
	}
	if a.byID == nil {
		a.byID = make(map[string][]*pb.LedgerRun)
	}
	a.byID[string(r.Attempt.Id)], a.order = append(known, r), append(a.order, r)
}

// before returns what an earlier attempt of the same receive was granted. An attempt that arrives
// late gets no records of a later attempt, because the client may hold those records (Q4).
func (a *attempts) before(attempt *pb.Attempt) []*pb.LedgerRun {
	if known := a.byID[string(attempt.GetId())]; len(known) > 0 && known[0].Attempt.Number < attempt.Number {
		return known
	}
	return nil
}

func (a *attempts) expire(now int64) {
	for len(a.order) > 0 && (len(a.order) >= maxAttemptRuns || now-a.order[0].GrantedMs > attemptMemory.Milliseconds()) {
		oldest := a.order[0]
		if known := a.byID[string(oldest.Attempt.Id)]; len(known) > 0 && known[0] == oldest {
			delete(a.byID, string(oldest.Attempt.Id))
		}
		a.order[0], a.order = nil, a.order[1:]
	}
	if len(a.order) == 0 {
		*a = attempts{} // a map never shrinks
	}
}
