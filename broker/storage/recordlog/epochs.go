package recordlog

import (
	"slices"

	"shardstream/stream"
)

// This file keeps the epochs of records that a replica does not have. They show whether a returning copy has
// records that the shard has lost (I29).

// expiredEpochs is how many epochs stay in the table after their records have expired.
const expiredEpochs = 32

// ForgetEpochs shortens the table of epochs. All records below the offset have expired, also in the archive.
func (r *Replica) ForgetEpochs(expired stream.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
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

// WithEarlier returns the table of a log that begins at start, extended by the entries that another table has before it.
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
