package broker

import (
	"shardstream/metadata"
)

// hold describes the upgrade that a node holds: the node keeps the cluster at the previous release's metadata level, so that a
// rollback stays possible. It is zero if the node holds none.
//
// It is a field of incarnation.json. The previous release drops that field when it starts, so a hold begins anew after a
// rollback.
type hold struct {
	Level   uint32 `json:"level"` // with which the node registers
	SinceMs int64  `json:"since_ms"`
}

// next returns the hold for this start of a node that wants one. h is the hold of its previous start. A finished upgrade leaves
// nothing to hold, and a hold of the same level keeps its start time.
func (h hold) next(state *metadata.State, nowMs int64) hold {
	switch level := state.HeldLevel(); level {
	case metadata.FeatureLevel:
		return hold{}
	case h.Level:
		return h
	default:
		return hold{Level: level, SinceMs: nowMs}
	}
}
