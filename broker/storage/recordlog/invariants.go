package recordlog

import (
	"cmp"
	"errors"
	"fmt"

	"shardstream/stream"
)

// A checker verifies the invariants of a Replica's fields, each time that the replica releases its lock. See package invariants.
type checker struct {
	r *Replica
	// These are the replica's fields after the previous step.
	gen          uint32
	epoch        stream.Epoch
	durable, end stream.Offset
}

func (c *checker) check() error {
	r := c.r
	if r.dropped {
		return nil
	}
	err := cmp.Or(c.checkProgress(), r.checkOffsetsLocked(), r.checkEpochsLocked(), r.checkSegmentsLocked())
	c.gen, c.epoch = r.gen, r.epoch
	c.durable, c.end = r.durable, r.end
	if err != nil {
		return fmt.Errorf("the log of replica %s: %w", r.key, err)
	}
	return nil
}

func (c *checker) checkProgress() error {
	r := c.r
	hasShrunk := r.end < c.end || r.durable < c.durable
	switch {
	case r.epoch < c.epoch:
		return fmt.Errorf("I6: the adopted epoch has decreased from %d to %d", c.epoch, r.epoch)
	case hasShrunk && r.gen == c.gen:
		return errors.New("I7: records are gone without a truncation")
	}
	return nil
}

func (r *Replica) checkOffsetsLocked() error {
	if r.start > r.durable || r.durable > r.end || r.spilled > r.end {
		return fmt.Errorf("start %d, spilled %d, durable %d and end %d are out of order", r.start, r.spilled, r.durable, r.end)
	}
	if n := len(r.recent); n > 0 && r.recent[n-1].end > r.end {
		return fmt.Errorf("a batch in memory ends at %d, after the end %d", r.recent[n-1].end, r.end)
	}
	return nil
}

func (r *Replica) checkEpochsLocked() error {
	for i := 1; i < len(r.epochs); i++ {
		earlier, later := r.epochs[i-1], r.epochs[i]
		if earlier.Epoch >= later.Epoch || earlier.First > later.First {
			return fmt.Errorf("I4: the epochs %v are out of order", r.epochs)
		}
	}
	if last := r.lastEpochLocked(); last > r.epoch {
		return fmt.Errorf("I6: it has records of epoch %d, but has adopted only %d", last, r.epoch)
	}
	return nil
}

func (r *Replica) checkSegmentsLocked() error {
	var end stream.Offset
	for i := range r.segs {
		s := &r.segs[i]
		if s.base < end {
			return fmt.Errorf("the segment at %d overlaps the previous one, which ends at %d", s.base, end)
		}
		end = s.end
	}
	if end > r.end {
		return fmt.Errorf("a segment ends at %d, after the end %d", end, r.end)
	}
	return nil
}
