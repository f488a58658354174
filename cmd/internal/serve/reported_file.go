package serve

import (
	"sync/atomic"

	"shardstream/gateway/brokers"
	"shardstream/internal/reload"
	"shardstream/internal/yamlfile"
)

// openReported is like reload.Open for a YAML file, and makes report follow the file's state.
// missing returns what a content lacks to take effect in full.
func openReported[T any](
	report *brokers.File, parse func([][]byte) (*T, error), missing func(*T) []error, path string,
) (*reload.Files[T], error) {
	var digest atomic.Pointer[string]
	file, err := reload.Open(func(contents [][]byte) (*T, error) {
		value, err := parse(contents)
		if err == nil {
			digest.Store(new(yamlfile.Digest(contents[0])))
		}
		return value, err
	}, path)
	if err != nil {
		return nil, err
	}
	report.Digest = func() string { return *digest.Load() }
	report.Faulty = func() bool { return file.Stale() || len(missing(file.Current())) > 0 }
	return file, nil
}
