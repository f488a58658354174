package outcall

import (
	"shardstream/internal/foreign"
	"shardstream/metadata"
)

// StoredError returns the text of an error that a mapping or a channel stores for the readers of its stream. v is nil if the
// stream is gone.
//
// Text from another server can quote a record (see package foreign), and neither the metadata nor the lease store is encrypted.
// So that text stays redacted if the stream has encrypted records, or is gone (I31).
func StoredError(v *metadata.Stream, err error) string {
	if v == nil || len(v.DataKeys) > 0 {
		return err.Error()
	}
	return foreign.Reveal(err)
}
