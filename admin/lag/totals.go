package lag

import (
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Totals returns the exported measurement, or nil if there is none. It makes no calls.
func (e *Exporter) Totals() *pb.LagTotals {
	m := e.fresh()
	if m == nil {
		return nil
	}
	return &pb.LagTotals{
		AgeMs: time.Since(m.began).Milliseconds(), Problem: m.problem, Consumers: m.totals, Channels: m.channels, AtRisk: m.atRisk,
	}
}

func (n *Consumer) message() *pb.ConsumerLag {
	m := &pb.ConsumerLag{
		Name: []byte(n.Name), Kind: string(n.Kind), Stream: n.Stream, Problem: n.Problem,
		UnknownShards: uint32(n.UnknownShards), Workers: uint32(n.Workers), DeadLetters: n.DeadLetters,
	}
	if n.Lag != nil {
		m.Records, m.Seconds, m.Estimated = n.Lag.Records, n.Lag.Seconds, n.Lag.Estimated
	}
	for _, t := range n.Troubles {
		m.Troubles = append(m.Troubles, &pb.ConsumerTrouble{Reason: string(t.Reason), What: t.What, Do: t.Do})
	}
	return m
}

// FromTotals converts a list of an exporter's measurement. The consumers have no Shards.
func FromTotals(totals []*pb.ConsumerLag) []*Consumer {
	list := make([]*Consumer, len(totals))
	for i, m := range totals {
		list[i] = &Consumer{
			Name: string(m.Name), Kind: Kind(m.Kind), Stream: m.Stream, Problem: m.Problem,
			UnknownShards: int(m.UnknownShards), Workers: int(m.Workers), DeadLetters: m.DeadLetters,
		}
		for _, t := range m.Troubles {
			list[i].Troubles = append(list[i].Troubles, Trouble{Reason(t.Reason), t.What, t.Do})
		}
		if m.Problem == "" {
			list[i].Lag = &Lag{m.Records, m.Seconds, m.Estimated}
		}
	}
	return list
}

// NameFunctions adds to the result of FromTotals what the metadata has of each mapping and queue.
func NameFunctions(m *metadata.View, list []*Consumer) {
	for _, n := range list {
		switch s := m.StreamByName(n.Stream); {
		case s == nil:
		case n.Kind == Mapping:
			if stored := metadata.MappingByID(s.Stream, n.Name); stored != nil {
				n.Mapping, n.Standby = stateOf(stored), stored.Standby
			}
		case n.Kind == Queue:
			n.Standby = slices.ContainsFunc(s.Ledgers, func(id uint64) bool {
				ledger := m.Stream(id)
				return ledger != nil && ledger.Queue.GetName() == n.Name && ledger.Queue.GetStandby()
			})
		}
	}
}

// ChannelsFromTotals returns the channels in which a measurement has found troubles. totals may be nil.
func ChannelsFromTotals(totals *pb.LagTotals) []*Consumer {
	return slices.DeleteFunc(FromTotals(totals.GetChannels()), func(n *Consumer) bool { return n.Kind == MirrorKind })
}
