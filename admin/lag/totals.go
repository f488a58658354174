package lag

import (
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// The Raft leader measures all consumers regularly (Exporter). This file converts that measurement to and from a message
// with each consumer's totals, so that others can show the consumers without measuring them.

// Totals returns the exported measurement, or nil if there is none. It makes no calls.
func (e *Exporter) Totals() *pb.LagTotals {
	m := e.fresh()
	if m == nil {
		return nil
	}
	t := m.totals
	return &pb.LagTotals{AgeMs: time.Since(m.began).Milliseconds(), Problem: t.Problem, Consumers: t.Consumers, Channels: t.Channels}
}

// addTotal adds a consumer to the totals. Channels, and mirrors (addMirror), go into the field Channels. A gateway of release
// 2.0.0 would take a channel in the field Consumers for an application.
func (m *measurement) addTotal(n *Consumer) {
	if n.Kind == ChannelKind { // a gateway of 2.0.0 would take it for an application, and check the wrong permission
		m.totals.Channels = append(m.totals.Channels, n.message())
	} else {
		m.totals.Consumers = append(m.totals.Consumers, n.message())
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

func fromMessage(m *pb.ConsumerLag) *Consumer {
	n := &Consumer{
		Name: string(m.Name), Kind: Kind(m.Kind), Stream: m.Stream, Problem: m.Problem,
		UnknownShards: int(m.UnknownShards), Workers: int(m.Workers), DeadLetters: m.DeadLetters,
	}
	for _, t := range m.Troubles {
		n.Troubles = append(n.Troubles, Trouble{Reason: Reason(t.Reason), What: t.What, Do: t.Do})
	}
	if m.Problem == "" {
		n.Lag = &Lag{m.Records, m.Seconds, m.Estimated}
	}
	return n
}

// identity tells the consumers of a cluster apart.
type identity struct {
	kind         Kind
	stream, name string
}

func (n *Consumer) identity() identity { return identity{n.Kind, n.Stream, n.Name} }

func byIdentity(totals *pb.LagTotals) map[identity]*Consumer {
	all := make(map[identity]*Consumer)
	for _, total := range slices.Concat(totals.GetConsumers(), totals.GetChannels()) {
		n := fromMessage(total)
		all[n.identity()] = n
	}
	return all
}

// notMeasured is the Problem of a delivery that is newer than a measurement.
const notMeasured = "it has not been measured yet"

// FromTotals returns the consumers of an exporter's measurement in the order of Measure, without shards. totals may be nil.
// The metadata is newer, so it decides which deliveries exist, and adds the troubles that it shows by itself.
func FromTotals(m *metadata.View, totals *pb.LagTotals) []*Consumer {
	list, measured := []*Consumer{}, byIdentity(totals)
	for _, n := range measured {
		if !n.Kind.isDelivery() && n.Kind != MirrorKind {
			list = append(list, n)
		}
	}
	for s := range m.StreamsAfter("") {
		for _, d := range deliveriesOf(m, s) {
			d.facts.nowMs = m.Cluster.GetNowMs()
			if recall := adapterOf(d.Kind).recall; recall != nil {
				recall(m, d)
			}
			d.judge(m)
			d.merge(measured[d.identity()])
			list = append(list, d.Consumer)
		}
	}
	slices.SortFunc(list, compare)
	return list
}

// merge adds a measurement, which may be nil, to what the metadata shows.
func (n *Consumer) merge(measured *Consumer) {
	if measured == nil {
		n.Problem = notMeasured
		return
	}
	n.Lag, n.Problem, n.UnknownShards = measured.Lag, measured.Problem, measured.UnknownShards
	n.Workers, n.DeadLetters = measured.Workers, measured.DeadLetters
	stored := n.Troubles
	n.Troubles = measured.Troubles
	for _, t := range stored {
		n.report(t.Reason, wording{t.What, t.Do})
	}
}
