// Package kms manages the data keys with which gateways encrypt records.
//
// A stream's data key is 32 random bytes. The metadata stores it wrapped: encrypted by a
// key that only a provider has. The provider is a keyring file on the gateways' machines,
// or AWS KMS, or another service with its API. A gateway asks the provider to unwrap the
// data key, and caches the result for a few minutes (Keys).
//
// An unwrapped key is never written to a disk or a log. If a provider refuses a key, the
// gateway stops using it: at once if the provider can detect the change, else within
// KeyLife.
package kms

import (
	"context"
	"fmt"

	"shardstream/internal/foreign"
)

// Provider generates and unwraps data keys.
//
// keyID is the value from StartStreamEncryption: the id of a key, its ARN, "alias/NAME", or an
// alias's ARN. If the provider refuses, the error is of type *Error. If the wrapped key did not come
// from GenerateDataKey, the error has Kind Corrupt. Any other error means that the provider did not
// answer. The caller owns the returned slices.
type Provider interface {
	// GenerateDataKey returns a new data key of KeySize bytes, plain and wrapped.
	GenerateDataKey(ctx context.Context, keyID string, c Context) (plain, wrapped []byte, err error)
	// Unwrap returns a data key that was wrapped in the same context.
	Unwrap(ctx context.Context, keyID string, wrapped []byte, c Context) ([]byte, error)
	// Version returns a number that changes when the result of Unwrap may have changed, if the
	// provider can detect that. Every Keys.Get calls Version, so it must be fast.
	Version() uint64
}

// Context is the purpose of a data key. A key can be unwrapped only in the context in
// which it was wrapped. Key services write the context to their audit log.
type Context struct {
	Cluster string // id of the cluster
	Stream  string // name of the stream

	// First means that the cluster has never encrypted anything, so a provider may create its first
	// key. The value may differ between wrapping and unwrapping.
	First bool
}

// Map returns the encryption context for a key service.
func (c Context) Map() map[string]string {
	return map[string]string{"shardstream:cluster": c.Cluster, "shardstream:stream": c.Stream}
}

// Reason classifies a failed call to a provider.
type Reason string

// The Kinesis API has an error for each reason except Unreachable.
const (
	AccessDenied  Reason = "access_denied"
	Disabled      Reason = "disabled"
	InvalidState  Reason = "invalid_state"
	NotFound      Reason = "not_found"
	OptInRequired Reason = "opt_in_required"
	Throttled     Reason = "throttled"
	Unreachable   Reason = "unreachable" // the provider did not answer
)

// Error reports that a provider refused a call or was unreachable.
type Error struct {
	Reason  Reason
	Message string       // for the client
	Answer  foreign.Text // of the key service; the client gets it before Message, as at AWS
	Err     error        // the cause, for the log; may be nil
}

func (e *Error) Error() string {
	if e.Err != nil {
		return e.Answer.Error() + e.Message + " " + e.Err.Error()
	}
	return e.Answer.Error() + e.Message
}

func (e *Error) Unwrap() []error {
	if e.Err == nil {
		return []error{e.Answer}
	}
	return []error{e.Answer, e.Err}
}

func refusal(r Reason, format string, args ...any) *Error {
	return &Error{Reason: r, Message: fmt.Sprintf(format, args...)}
}

// None is the provider of a gateway without a key service. It refuses all calls.
type None struct{}

var errNone = refusal(NotFound, "The gateway has no key service. The operator must start all gateways with --kms-keyring or --kms-endpoint.")

func (None) GenerateDataKey(context.Context, string, Context) ([]byte, []byte, error) {
	return nil, nil, errNone
}

func (None) Unwrap(context.Context, string, []byte, Context) ([]byte, error) { return nil, errNone }

func (None) Version() uint64 { return 0 }
