package pump

import (
	"cmp"
	"context"

	"shardstream/gateway/delivery/assign"
	"shardstream/internal/ownstore/assignments"
	"shardstream/metadata"
)

// This file has the part of each round of the assignment loop that concerns notices (E9).

// finishingStreams returns the ids of the streams in which a gateway still holds the assignment of a deleted mapping.
// A new mapping there may replace the deleted one, whose notice is not posted yet.
func finishingStreams(m *metadata.View, r assignments.Roster) map[uint64]bool {
	streams := make(map[uint64]bool)
	for id, c := range r.Assignments {
		if v := m.Stream(c.Stream); v != nil && c.Owner != "" && metadata.MappingByID(v.Stream, id) == nil {
			streams[c.Stream] = true
		}
	}
	return streams
}

// deleteNotices deletes this gateway's notices that no worker keeps up, and the notices that have timed out.
func (p *pump) deleteNotices(ctx context.Context, m *metadata.View, r assignments.Roster, running []assign.Task) error {
	var firstErr error
	for epoch, n := range r.Notices {
		_, isKeptUp := p.posting.Load(epoch)
		// The notices of a gateway that exits must outlast their workers, so ctx is checked after isKeptUp.
		isAbandoned := n.Gateway == p.cfg.Name && !isKeptUp
		if (isAbandoned || p.hasTimedOut(n, m, r, running)) && ctx.Err() == nil {
			err := assignments.Store(p.cfg.Store).Post(ctx, epoch, assignments.Notice{})
			firstErr = cmp.Or(firstErr, err)
		}
	}
	return firstErr
}

// hasTimedOut reports whether a notice's gateway is gone, and the notice is older than the function's current timeout. An
// operator can lower that timeout to end the wait (see shard.noticed). The notice must then be deleted, because otherwise a
// later start with the old timeout would wait again.
func (p *pump) hasTimedOut(n assignments.Notice, m *metadata.View, r assignments.Roster, running []assign.Task) bool {
	if _, alive := r.Gateways[n.Gateway]; alive {
		return false
	}
	for _, t := range running {
		settings := metadata.MappingByID(m.Stream(t.Stream).Stream, t.ID).Settings
		if n.Work == workOf(t.Stream, settings) {
			f := p.cfg.Function(settings.Function)
			return f != nil && n.Age >= f.Timeout
		}
	}
	return false
}
