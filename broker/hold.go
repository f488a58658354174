package broker

import (
	"fmt"

	"shardstream/metadata"
)

// hold describes a node's held update. It is zero if the node holds none.
//
// It is a member of incarnation.json. The release of the held level drops it at its start, so
// a hold begins anew after a rollback to that release.
type hold struct {
	Level   uint32 `json:"level"` // with which the node registers
	SinceMs int64  `json:"since_ms"`
}

// next returns the hold of a node that wants one, and had h at its previous start.
func (h hold) next(state *metadata.State, nowMs int64) (hold, error) {
	if old := metadata.BrokerBelowLevel(state.Brokers(), metadata.OldestHeldLevel); old != nil {
		return h, fmt.Errorf("--hold-upgrade needs a cluster of release %s or later, and broker %s last ran an older one: "+
			"upgrade to %[1]s first, or start without the flag", metadata.Releases[0].Version, old.NodeId)
	}
	switch level := state.HeldLevel(); level {
	case metadata.FeatureLevel:
		return hold{}, nil
	case h.Level:
		return h, nil
	default:
		return hold{Level: level, SinceMs: nowMs}, nil
	}
}
