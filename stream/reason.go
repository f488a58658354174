package stream

import "errors"

// Reason tells errors of one Kind apart, so that no caller has to match their text. The numeric values are part of the wire
// format. Releases before 1.2.0 send none.
type Reason uint32

const (
	// ArchiveLoading means that the leader's downloads from the archive make progress, so a reader should keep retrying.
	ArchiveLoading Reason = 1
)

type reasonError struct {
	error
	reason Reason
}

func (e reasonError) Unwrap() error { return e.error }

// WithReason adds a reason to an error, and keeps its text.
func WithReason(err error, r Reason) error { return reasonError{err, r} }

// ReasonOf returns the reason of an error, or 0.
func ReasonOf(err error) Reason {
	e, _ := errors.AsType[reasonError](err)
	return e.reason
}
