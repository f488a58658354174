package tails

import "context"

// Probe resumes the subscription at the leader without reading records, and returns the leader's error. A caller that cannot
// call Next learns of a takeover this way, because a leader sends nothing without a credit. The last event stays valid, and
// at is the position after it. Probe waits for at most Grace.
func (r *Reader) Probe(ctx context.Context, at Position) error {
	if err := r.connect(ctx, at); err != nil {
		return err
	}
	r.cursor.grant(credit{maxBytes: 1})
	r.lacksRoom = true // no batch fits, so Next must open another cursor
	r.timer.Reset(Grace)
	_, err := r.cursor.receive(r.timer.C)
	return err
}
