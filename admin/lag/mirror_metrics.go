package lag

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// MirrorKind is the kind in a mirror's findings and in the metric of its troubles. Measure returns no mirrors.
const MirrorKind Kind = "mirror"

var (
	mirrorLabels  = []string{"stream"}
	descMirrorLag = prometheus.NewDesc("shardstream_mirror_lag_seconds",
		"Time since the mirror's slowest shard last caught up, or the age of its last copied record if that is less.", mirrorLabels, nil)
	descMirrorGaps   = prometheus.NewDesc("shardstream_mirror_gaps_total", "Positions at which records may have expired at the source before they were copied.", mirrorLabels, nil)
	descMirrorBroken = prometheus.NewDesc("shardstream_mirror_broken", "1 if the mirror has stopped permanently.", mirrorLabels, nil)
	descLeaseAge     = prometheus.NewDesc("shardstream_mirror_lease_age_seconds", "Age of the mirror's copy of a lease table, until its release.", []string{"stream", "table"}, nil)
)

// addMirror adds a mirror's metrics and troubles. It omits the figures of an unreadable status.
func (m *measurement) addMirror(mirror *Mirror, id string) {
	var broken float64
	if mirror.State == MirrorBroken {
		broken = 1
	}
	m.gauge(descMirrorBroken, broken, mirror.Stream)
	for _, t := range mirror.Troubles {
		m.gauge(descTrouble, 1, mirror.Stream, mirror.Stream, string(MirrorKind), string(t.Reason))
	}
	if len(mirror.Troubles) > 0 {
		// Older commands look this list up by a channel's name, so the entry must not have the stream's name.
		n := Consumer{Name: id, Kind: MirrorKind, Stream: mirror.Stream, Troubles: mirror.Troubles}
		m.channels = append(m.channels, n.message())
	}
	if mirror.Problem != "" {
		return
	}
	if !mirror.LagIsUnknown || mirror.LagSeconds > mirror.limitSeconds() { // a large lower bound must still raise the alert
		m.gauge(descMirrorLag, mirror.LagSeconds, mirror.Stream)
	}
	m.add(descMirrorGaps, prometheus.CounterValue, float64(mirror.Gaps), mirror.Stream)
	for _, t := range mirror.Tables {
		if !t.Released {
			m.gauge(descLeaseAge, t.AgeSeconds, mirror.Stream, t.Name)
		}
	}
}

// MirrorsFromTotals returns all mirrors by name, without figures. They have the troubles that the metadata shows, and
// those of an exporter's measurement that can still hold. totals may be nil.
func MirrorsFromTotals(meta *metadata.View, totals *pb.LagTotals) (all []*Mirror) {
	measured := make(map[string][]Trouble)
	for _, n := range FromTotals(&pb.LagTotals{Consumers: totals.GetChannels()}) {
		if n.Kind == MirrorKind {
			measured[n.Name] = n.Troubles
		}
	}
	for _, v := range sortedMirrors(meta) {
		m, troubles := MirrorOf(v, mirrorstate.SavedMirror{}, nil, 0), measured[v.Mirror.Id]
		if m.State != MirrorCopying {
			troubles = slices.DeleteFunc(troubles, func(t Trouble) bool { return t.Reason != Expired })
		}
		m.Troubles = append(m.Troubles, troubles...)
		all = append(all, m)
	}
	return all
}
