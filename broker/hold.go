package broker

import (
	"shardstream/metadata"
)

// hold describes a node's held upgrade. It is zero if the node holds none.
//
// It is a field of incarnation.json. The release of the held level drops it at its start, so
// a hold begins anew after a rollback to that release.
type hold struct {
	Level   uint32 `json:"level"` // with which the node registers
	SinceMs int64  `json:"since_ms"`
}

// next returns the hold of a node that wants one, and had h at its previous start.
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
