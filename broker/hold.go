package broker

import (
	"fmt"

	"shardstream/metadata"
)

// hold describes a node's held update. It is zero if the node holds none.
//
// It is a member of incarnation.json. The previous release ignores the member and drops it at its start, so
// a hold begins anew after a way back.
type hold struct {
	Level   uint32 `json:"level"` // with which the node registers
	SinceMs int64  `json:"since_ms"`
}

// next returns the hold of a node that wants one, and had h at its previous start.
func (h hold) next(state *metadata.State, nowMs int64) (hold, error) {
	if old := metadata.Lacking(state.Brokers(), metadata.PreviousLevel); old != nil {
		return h, fmt.Errorf("--hold-upgrade keeps a way back only to the previous release, and broker %s last ran an older one: "+
			"update to the previous release first, or start without the flag", old.NodeId)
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
