package sdk

import "errors"

type acceptedError struct{ error }

func (e acceptedError) Unwrap() error { return e.error }

// Accepted marks the error of a wait for a change that the server has accepted, and completes by itself. It returns nil for nil.
func Accepted(err error) error {
	if err == nil {
		return nil
	}
	return acceptedError{err}
}

// IsAccepted reports whether err has the mark of Accepted.
func IsAccepted(err error) bool { return errors.As(err, new(acceptedError)) }
