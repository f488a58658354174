package serve

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/cluster/brokers"
	"shardstream/internal/reload"
)

// reportedFile describes a YAML file that grants access, and whose state the cluster's status shows.
type reportedFile[T any] struct {
	path    string
	parse   func(text []byte) (*T, error)
	revoke  func(valid *T, text []byte) *T // see reload.Files.Revoke
	digest  func(valid *T, text []byte) string
	missing func(*T) []error // what a content lacks to take effect in full
}

// open is like reload.Open, and makes report follow the file's state.
func (r reportedFile[T]) open(report *brokers.File) (*reload.Files[T], error) {
	var digest atomic.Pointer[string]
	file, err := reload.Open(func(contents [][]byte) (*T, error) {
		value, err := r.parse(contents[0])
		if err == nil {
			digest.Store(new(r.digest(value, contents[0])))
		}
		return value, err
	}, r.path)
	if err != nil {
		return nil, err
	}
	file.Revoke = r.revoke
	report.Digest = func() string { return *digest.Load() }
	report.Faulty = func() bool { return file.Stale() || len(r.missing(file.Current())) > 0 }
	return file, nil
}

// faultyGauge returns a metric that is 1 while a file is not in effect in full.
func faultyGauge(opts prometheus.GaugeOpts, report *brokers.File) prometheus.Collector {
	return prometheus.NewGaugeFunc(opts, func() float64 {
		if report.Faulty() {
			return 1
		}
		return 0
	})
}
