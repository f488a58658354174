package mirrorcheck

import (
	"slices"

	"shardstream/admin/lag"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file shows how the work that remains at a mirror differs from the work that remains at its source.

// StandbyWork is the difference between the remaining work of a standby consumer and that of its counterpart.
type StandbyWork struct {
	OutOfOrder *lag.OutOfOrder `json:"outOfOrder,omitempty"` // of the counterpart; nil if the source does not report it
	// AheadOfParents counts the records that the counterpart has finished in shards whose parents it has not finished.
	AheadOfParents uint64 `json:"aheadOfParents,omitempty"`
	// BeforeStart means that the counterpart may have unfinished records that are older than the mirror's FromMs.
	BeforeStart   bool   `json:"beforeStart,omitempty"`
	WindowSeconds uint32 `json:"windowSeconds,omitempty"` // of a mapping's tumbling window, which a failover starts again
	// CounterpartPaused means that an operator has paused the counterpart.
	CounterpartPaused bool `json:"counterpartPaused,omitempty"`
}

// NonStandby is a mapping, a queue or a channel that both sites have, and that keeps its own position at the mirror.
type NonStandby struct {
	Kind   string `json:"kind"`
	Name   string `json:"name"` // empty if the caller may not see it
	Paused bool   `json:"paused,omitempty"`
}

func standbyWorkOf(s *metadata.Stream, id string, inventory *pb.MirrorInventory) StandbyWork {
	w := inventory.GetWork()[id]
	return StandbyWork{
		OutOfOrder: lag.OutOfOrderOf(w.GetOutOfOrder()), AheadOfParents: w.GetAheadOfParents(), BeforeStart: w.GetBeforeStart(),
		WindowSeconds: metadata.MappingByID(s.Stream, id).GetSettings().GetTumblingWindowS(), CounterpartPaused: w.GetCounterpartPaused(),
	}
}

// addConsumers adds the mirror's consumers, as of their last comparison with the source.
func (m *Mirror) addConsumers(s *metadata.Stream, deliveries []metadata.Delivery, inventory *pb.MirrorInventory) {
	for _, d := range deliveries {
		switch {
		case d.Standby:
			standby := m.standbyOf(d, inventory)
			standby.StandbyWork = standbyWorkOf(s, d.ID, inventory)
			m.Standbys = append(m.Standbys, standby)
		case slices.Contains(inventory.GetNonStandbys(), d.ID):
			m.NonStandbys = append(m.NonStandbys, NonStandby{Kind: d.Kind, Name: d.Name, Paused: d.Paused})
		}
	}
	if inventory.GetError().GetSinceMs() <= inventory.GetAtMs() {
		m.ComparedMs = new(inventory.GetAtMs())
	}
}

// isFollowing reports whether the mirror keeps up with its direct source, or is about to begin.
func (m *Mirror) isFollowing() bool {
	isUnattended := slices.ContainsFunc(m.Troubles, func(t lag.Trouble) bool { return t.Reason == lag.Unattended })
	return m.State != MirrorBroken && !isUnattended && m.Error == "" && m.LagSeconds <= m.limitSeconds()
}

// IsStalled reports whether new records fail to reach the mirror in time, also because of an earlier mirror in a chain.
func (m *Mirror) IsStalled() bool { return !m.isFollowing() || m.SourceIsStalled }

// AwaitsComparison reports whether the status shows the source's consumers or lease tables as they were before a time,
// and newer results are to be expected.
func (m *Mirror) AwaitsComparison(sinceMs int64) bool {
	if m.ComparedMs == nil || !m.isFollowing() {
		return false
	}
	isOld := func(t MirrorTable) bool { return !t.Released && t.Error == "" && t.ScannedMs < sinceMs }
	return *m.ComparedMs < sinceMs || m.LagIsUnknown || slices.ContainsFunc(m.Tables, isOld)
}
