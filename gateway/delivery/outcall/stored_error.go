package outcall

import (
	"shardstream/internal/foreign"
	"shardstream/metadata"
)

// StoredError returns the text that a mapping or a channel stores for the readers of its stream. The metadata and the lease
// store are not encrypted, so they get no foreign text about a stream with encrypted records (I31). v is nil if the stream is gone.
func StoredError(v *metadata.Stream, err error) string {
	if v == nil || len(v.DataKeys) > 0 {
		return err.Error()
	}
	return foreign.Reveal(err)
}
