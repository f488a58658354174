package issuer

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	keysMetric = prometheus.NewDesc("shardstream_issuer_keys",
		"Usable signing keys that the gateway has of an issuer. With 0, it refuses all tokens of the issuer.", []string{"issuer"}, nil)
	fetchMetric = prometheus.NewDesc("shardstream_issuer_last_fetch_timestamp_seconds",
		"When the gateway last got an issuer's key set, in Unix time. 0 if it never has.", []string{"issuer"}, nil)
)

// Describe implements prometheus.Collector.
func (v *Verifier) Describe(to chan<- *prometheus.Desc) {
	to <- keysMetric
	to <- fetchMetric
}

// Collect implements prometheus.Collector. It does not wait for a fetch.
func (v *Verifier) Collect(to chan<- prometheus.Metric) {
	for _, s := range v.sourcesOf(v.Trusted()) {
		last, url := s.last.Load(), strings.ToValidUTF8(s.config.URL, "?")
		to <- prometheus.MustNewConstMetric(keysMetric, prometheus.GaugeValue, float64(len(last.keys)), url)
		to <- prometheus.MustNewConstMetric(fetchMetric, prometheus.GaugeValue, float64(max(last.succeeded.Unix(), 0)), url)
	}
}
