package definition

import (
	"slices"
	"strings"

	"shardstream/metadata"
)

// Mapping has the settings of an event source mapping.
type Mapping struct {
	Function              string   `json:"function"` // with its qualifier
	Consumer              string   `json:"consumer"` // the name of its fan-out consumer, if it has one
	Enabled               bool     `json:"enabled"`
	Filters               []string `json:"filters"`
	BatchSize             uint32   `json:"batchSize"`
	BatchWindowSeconds    uint32   `json:"batchWindowSeconds"`
	TumblingWindowSeconds uint32   `json:"tumblingWindowSeconds"`
	Parallel              uint32   `json:"parallel"`
	Retries               int32    `json:"retries"`
	MaxAgeSeconds         int32    `json:"maxAgeSeconds"`
	Bisect                bool     `json:"bisect"`
	PartialFailures       bool     `json:"partialFailures"`
	OnFailure             string   `json:"onFailure"`
	Metrics               []string `json:"metrics"`
	Deaggregates          bool     `json:"deaggregates"`
}

func defineMapping(r *Resource, _ *metadata.View, v *metadata.Stream) {
	m := metadata.MappingByID(v.Stream, r.ID)
	s := m.Settings
	consumer, _, _ := strings.Cut(s.Consumer, ":")
	r.Mapping = Mapping{
		Function:              strings.TrimSuffix(s.Function+":"+s.Qualifier, ":"),
		Consumer:              consumer,
		Enabled:               m.Enabled,
		Filters:               s.Filters,
		BatchSize:             s.BatchSize,
		BatchWindowSeconds:    s.BatchingWindowS,
		TumblingWindowSeconds: s.TumblingWindowS,
		Parallel:              s.Lanes,
		Retries:               s.MaxRetries,
		MaxAgeSeconds:         s.MaxAgeS,
		Bisect:                s.Bisect,
		PartialFailures:       s.ReportsFailures,
		OnFailure:             s.OnFailure,
		Metrics:               s.Metrics,
		Deaggregates:          s.Unpacks,
	}
}

func failureDestinationClass(source, local Mapping) Class {
	isBucket := func(arn string) bool { return strings.HasPrefix(withoutRegions(arn), "arn::s3:") }
	switch {
	case local.OnFailure == "":
		return critical
	case isBucket(source.OnFailure) && isBucket(local.OnFailure): // the source's bucket may be lost with its site
		return kept
	}
	return minor
}

// compareMappings notes each setting in which a mapping differs from its counterpart at the source, with the difference's Class.
func compareMappings(p *Pair) {
	source, local := p.Source.Mapping, p.Local.Mapping
	p.note("filters", critical, !slices.Equal(canonicalFilters(source.Filters), canonicalFilters(local.Filters)))
	p.note("batch size", minor, source.BatchSize != local.BatchSize)
	p.note("batch window", minor, source.BatchWindowSeconds != local.BatchWindowSeconds)
	p.note("tumbling window", critical, source.TumblingWindowSeconds != local.TumblingWindowSeconds)
	p.note("parallelization factor", minor, source.Parallel != local.Parallel)
	p.note("retries", critical, source.Retries != local.Retries)
	p.note("maximum record age", critical, source.MaxAgeSeconds != local.MaxAgeSeconds)
	p.note("bisection", critical, source.Bisect != local.Bisect)
	p.note("partial failures", critical, source.PartialFailures != local.PartialFailures)
	p.note(FailureDestination, failureDestinationClass(source, local), withoutRegions(source.OnFailure) != withoutRegions(local.OnFailure))
	p.note("deaggregation", manual, source.Deaggregates != local.Deaggregates)
	p.note("paused state", minor, source.Enabled != local.Enabled) // a paused standby is a risk of its own
	p.note("metrics", minor, !slices.Equal(source.Metrics, local.Metrics))
}

func canonicalFilters(patterns []string) (sorted []string) {
	for _, pattern := range patterns {
		sorted = append(sorted, canonicalJSON(pattern))
	}
	slices.Sort(sorted)
	return sorted
}
