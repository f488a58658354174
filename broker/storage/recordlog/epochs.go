package recordlog

import (
	"slices"

	"shardstream/stream"
)

// A replica's table of epochs also covers records before the log's start. When another replica of the shard returns after an
// outage, these entries show whether it has records that the shard has lost (I29).

// expiredEpochs is how many epochs stay in the table after their records have expired.
const expiredEpochs = 32

// ForgetEpochs removes the oldest epochs from the table, and keeps expiredEpochs of those whose records have all expired. The
// caller promises that all records below the offset have expired, also in the archive.
func (r *Replica) ForgetEpochs(expired stream.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// An epoch ends where the next begins, so the condition means that the first expiredEpochs+1 epochs have expired.
	for len(r.epochs) > expiredEpochs+1 && r.epochs[expiredEpochs+1].First <= min(expired, r.start) {
		r.epochs = r.epochs[1:]
	}
}

// InheritEpochs takes the epochs before the log's start from a log that has the same history up to there.
// They become durable after the flusher's next tick.
func (r *Replica) InheritEpochs(other []EpochStart) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if all := WithEarlier(r.epochs, r.start, other); !slices.Equal(all, r.epochs) {
		r.epochs = all
		r.log.inherited.Store(true)
	}
}

// WithEarlier returns own, the table of a log that begins at start, preceded by the entries of other that begin before own's
// first entry. If the tables meet within one epoch, the result has other's earlier first offset for it. WithEarlier returns own
// unchanged if the tables do not fit together: if own begins after start, or if other's entries reach a newer epoch than own's
// first.
func WithEarlier(own []EpochStart, start stream.Offset, other []EpochStart) []EpochStart {
	known := start
	if len(own) > 0 {
		known = own[0].First
	}
	earlier := other
	if i := slices.IndexFunc(other, func(e EpochStart) bool { return e.First >= known }); i >= 0 {
		earlier = other[:i]
	}
	if len(earlier) == 0 || known > start { // damage can hide the first batches
		return own
	}
	switch last := earlier[len(earlier)-1].Epoch; {
	case len(own) == 0 || last < own[0].Epoch:
		return slices.Concat(earlier, own)
	case last == own[0].Epoch:
		return slices.Concat(earlier, own[1:])
	}
	return own
}
