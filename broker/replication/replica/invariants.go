package replica

import (
	"cmp"
	"errors"
	"fmt"

	"shardstream/stream"
)

// A checker verifies what one replica can know of the invariants I1 to I7, each time that the replica releases its lock.
// It uses none of the protocol's rules, so that a wrong rule can't excuse itself. See package invariants.
type checker struct {
	r *Replica
	// openedIn is the adopted epoch when the process opened the log.
	openedIn stream.Epoch
	// before is the state after the previous step.
	before checkedState
}

type checkedState struct {
	epoch   stream.Epoch
	lead    *leadership
	end     stream.Offset
	hw      stream.Offset
	hwEpoch stream.Epoch  // of the last committed record
	acked   stream.Offset // see upstream.acked
}

func newChecker(r *Replica) *checker {
	c := &checker{r: r, openedIn: r.epoch}
	c.before = c.current()
	return c
}

func (c *checker) current() checkedState {
	r := c.r
	return checkedState{epoch: r.epoch, lead: r.lead, end: r.log.End(), hw: r.hw, hwEpoch: r.log.EpochOf(r.hw), acked: r.up.acked}
}

func (c *checker) check() error {
	if c.r.epoch == closed {
		return nil
	}
	now := c.current()
	err := cmp.Or(c.checkHistory(now), c.checkFollower(now), c.checkLeader(now))
	c.before = now
	if err != nil {
		return fmt.Errorf("replica %s in epoch %d: %w", c.r.key, now.epoch, err)
	}
	return nil
}

// checkHistory verifies that the step has taken nothing back.
func (c *checker) checkHistory(now checkedState) error {
	log, before := c.r.log, c.before
	knowsLastCommitted := before.hwEpoch != 0 && before.hw > log.Start()
	switch {
	case now.epoch < max(before.epoch, log.Epoch()):
		return errors.New("I6: the epoch has decreased")
	case now.hw < before.hw:
		return fmt.Errorf("I7: the high watermark has decreased from %d to %d", before.hw, now.hw)
	case now.end < now.hw:
		return fmt.Errorf("I7: the log ends at %d, below the high watermark %d", now.end, now.hw)
	case knowsLastCommitted && log.EpochOf(before.hw) != before.hwEpoch:
		return fmt.Errorf("I4: another record has replaced the committed one before offset %d", before.hw)
	}
	return nil
}

func (c *checker) checkFollower(now checkedState) error {
	r := c.r
	hasAcknowledged := now.acked > c.before.acked
	switch {
	case r.up.reconciled && r.log.Epoch() != now.epoch:
		return errors.New("I6: it follows in an epoch that is not on its disk")
	case hasAcknowledged && now.acked > r.log.DurableEnd():
		return fmt.Errorf("I2: it has acknowledged offset %d, but its disk ends at %d", now.acked, r.log.DurableEnd())
	}
	return nil
}

func (c *checker) checkLeader(now checkedState) error {
	r := c.r
	if now.lead == nil {
		return nil
	}
	hasLedBefore := now.lead == c.before.lead
	switch {
	case now.epoch <= c.openedIn:
		return errors.New("I4: it leads in an epoch in which an earlier process may have written")
	case r.log.Epoch() != now.epoch:
		return errors.New("I6: it leads in an epoch that is not on its disk")
	case hasLedBefore && now.end < c.before.end:
		return errors.New("I4: a leader has truncated its own log")
	}
	for _, follower := range now.lead.cursors {
		if follower.acked && follower.durable > now.end {
			return fmt.Errorf("I5: the log of follower %d is no prefix of the leader's", follower.replica)
		}
	}
	// Trimmed records were committed by an earlier leader.
	hasCommitted := now.hw > max(c.before.hw, r.log.Start())
	if hasCommitted {
		return c.checkCommit(now.hw)
	}
	return nil
}

// checkCommit verifies a new high watermark against each in-sync set that the metadata may have by now.
func (c *checker) checkCommit(hw stream.Offset) error {
	view, proposal := c.r.view, c.r.lead.pending
	if len(view.InSync) < view.MinInSync {
		return fmt.Errorf("I1: it has committed with only the in-sync replicas %v", view.InSync)
	}
	if lacking := c.lacking(view.InSync, hw); len(lacking) > view.Spare {
		return fmt.Errorf("I2: the in-sync replicas %v lack committed records below %d", lacking, hw)
	}
	var proposed []stream.ReplicaID
	for _, id := range proposal.GetInSync() {
		proposed = append(proposed, stream.ReplicaID(id))
	}
	if lacking := c.lacking(proposed, hw); len(lacking) > int(proposal.GetSpare()) {
		return fmt.Errorf("I3: the proposed in-sync replicas %v lack committed records below %d", lacking, hw)
	}
	return nil
}

// lacking returns the members that are not known to have all records below an offset on their disks.
func (c *checker) lacking(members []stream.ReplicaID, end stream.Offset) (ids []stream.ReplicaID) {
	for _, id := range members {
		var durable stream.Offset
		if id == c.r.key.Replica {
			durable = c.r.log.DurableEnd()
		} else if follower := c.r.lead.cursorOf(id); follower != nil {
			durable = follower.durable
		}
		if durable < end {
			ids = append(ids, id)
		}
	}
	return ids
}
