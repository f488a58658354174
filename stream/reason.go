package stream

import (
	"errors"
)

// Reason tells errors of one Kind apart, so that no caller has to match their text. The numeric values are part of the wire
// format.
type Reason uint32

const (
	// ArchiveLoading means that the leader's downloads from the archive make progress, so a reader should keep retrying.
	ArchiveLoading Reason = 1
	// ChunkLost means that a chunk of the archive is missing or corrupt, so a read fails until an operator acts.
	ChunkLost Reason = 2
	// BrokerStarting means that a broker refuses calls because its start has not finished.
	BrokerStarting Reason = 3
)

type reasonError struct {
	error
	reason Reason
}

func (e reasonError) Unwrap() error { return e.error }

// WithReason adds a reason to an error, and keeps its text.
func WithReason(err error, r Reason) error { return reasonError{err, r} }

// ReasonOf returns the reason of an error, or 0. For the error of a gRPC call, use rpc.ReasonOf.
func ReasonOf(err error) Reason {
	e, _ := errors.AsType[reasonError](err)
	return e.reason
}
