package lag

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

// MirrorKind is the kind in a mirror's findings and in the metric of its troubles. Measure returns no mirrors.
const MirrorKind Kind = "mirror"

// MirrorMeasurement is the result of Exporter.Mirrors for one mirror.
type MirrorMeasurement struct {
	Stream   string
	Troubles []Trouble
	Metrics  []prometheus.Metric
}

func (e *Exporter) measureMirrors(ctx context.Context, c Cluster) []MirrorMeasurement {
	if e.Mirrors == nil {
		return nil
	}
	return e.Mirrors(ctx, c)
}

func (m *measurement) addMirror(mirror MirrorMeasurement, id string) {
	m.metrics = append(m.metrics, mirror.Metrics...)
	for _, t := range mirror.Troubles {
		m.gauge(descTrouble, 1, mirror.Stream, mirror.Stream, string(MirrorKind), string(t.Reason))
	}
	if len(mirror.Troubles) > 0 {
		// The entry has the mirror's id, because a channel can have the stream's name.
		n := Consumer{Name: id, Kind: MirrorKind, Stream: mirror.Stream, Troubles: mirror.Troubles}
		m.channels = append(m.channels, n.message())
	}
}
