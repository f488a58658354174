package stream

import (
	"errors"
	"fmt"
)

// Kind classifies an error. The numeric values are part of the wire format and must never change.
type Kind uint8

// If a kind is retryable, the same call may succeed later. Stale is retryable only if the cause is metadata that lags, as in a
// gateway's call to a shard leader (leaders.MayRetry). A failed compare-and-set needs the current version first.
const (
	Internal      Kind = 1  // a bug or an unexpected failure; clients do not see its text
	NotFound      Kind = 2  // stream, shard or replica does not exist
	AlreadyExists Kind = 3  // a stream of that name exists
	WrongState    Kind = 4  // the stream's state does not allow the call
	LimitExceeded Kind = 5  // the call would exceed a quota
	Invalid       Kind = 6  // the arguments can never be accepted
	NotLeader     Kind = 7  // retryable: ask the leader
	Offline       Kind = 8  // retryable: the shard has no leader that may serve
	Throttled     Kind = 9  // retryable: a rate is exceeded, or a queue is full
	DiskFull      Kind = 10 // retryable: free disk space is below the reserve
	Unavailable   Kind = 11 // retryable: stopping, starting, or no majority
	Corrupt       Kind = 12 // data is damaged, such as a batch with a wrong checksum
	Stale         Kind = 13 // the caller and the callee have different versions or epochs
	Gap           Kind = 14 // a batch does not begin at the log's end
	Timeout       Kind = 15 // retryable: the outcome is unknown
)

var kindNames = [...]string{
	Internal: "internal fault", NotFound: "not found", AlreadyExists: "already exists",
	WrongState: "wrong state", LimitExceeded: "limit exceeded", Invalid: "invalid",
	NotLeader: "not the leader", Offline: "offline", Throttled: "throttled",
	DiskFull: "disk almost full", Unavailable: "unavailable", Corrupt: "corrupt data",
	Stale: "stale version", Gap: "gap in offsets", Timeout: "timed out",
}

// Kinds returns all kinds, so that a test can check that each is handled.
func Kinds() []Kind {
	kinds := make([]Kind, 0, len(kindNames)-1)
	for k := Internal; int(k) < len(kindNames); k++ {
		kinds = append(kinds, k)
	}
	return kinds
}

// String returns the kind's name in words, such as "not found". The zero Kind, which stands for no error, has no name.
// It appears as a number, like a kind that this release does not know.
func (k Kind) String() string {
	if k == 0 || int(k) >= len(kindNames) {
		return fmt.Sprintf("kind %d", k)
	}
	return kindNames[k]
}

// Error returns the kind's name. It makes a Kind usable as the target of errors.Is.
func (k Kind) Error() string { return k.String() }

// Error is the error type that packages and processes pass to each other.
type Error struct {
	Kind Kind
	Op   string // the operation that failed, such as "recordlog.Append"; may be empty
	Err  error  // the cause or the detail; may be nil
}

// Errorf returns an *Error with a formatted detail; %w wraps a cause.
func Errorf(kind Kind, op, format string, args ...any) *Error {
	return &Error{Kind: kind, Op: op, Err: fmt.Errorf(format, args...)}
}

// Error returns "op: kind: detail".
func (e *Error) Error() string {
	s := e.Kind.String()
	if e.Op != "" {
		s = e.Op + ": " + s
	}
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

func (e *Error) Unwrap() error { return e.Err }

// Is reports whether target is the error's kind, as in
// errors.Is(err, stream.NotLeader).
func (e *Error) Is(target error) bool {
	k, ok := target.(Kind)
	return ok && k == e.Kind
}

// KindOf returns the kind of an error: 0 for nil, and Internal for an error that has
// no kind.
func KindOf(err error) Kind {
	if err == nil {
		return 0
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	if k, ok := errors.AsType[Kind](err); ok {
		return k
	}
	return Internal
}
