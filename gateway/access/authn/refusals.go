// Package authn has the parts of authentication beside the signature itself: AWS's errors for refused signatures,
// the memory of signatures that finds replays, and the cookies of the console's sessions.
package authn

import (
	"time"

	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
)

// ErrorOf returns AWS's error for a refused signature.
func ErrorOf(r *sigv4.Refusal, now time.Time) *kinesis.Error { return refusals[r.Reason](r, now) }

// refusals maps each reason for refusing a signature to AWS's error.
var refusals = map[sigv4.Reason]func(*sigv4.Refusal, time.Time) *kinesis.Error{
	sigv4.Missing:    func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.MissingAuthenticationToken() },
	sigv4.Double:     func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.DoubleAuthentication() },
	sigv4.Incomplete: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error { return incomplete(r) },
	sigv4.BadDate:    func(r *sigv4.Refusal, _ time.Time) *kinesis.Error { return kinesis.BadSignatureDate(r.Value) },
	sigv4.BadExpires: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.BadExpires() },
	sigv4.Expired: func(r *sigv4.Refusal, now time.Time) *kinesis.Error {
		return kinesis.SignatureExpired(r.Time, now, r.Life)
	},
	sigv4.NotYetCurrent: func(r *sigv4.Refusal, now time.Time) *kinesis.Error {
		return kinesis.SignatureNotYetCurrent(r.Time, now)
	},
	sigv4.HostNotSigned:   func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.HostNotSigned() },
	sigv4.TargetNotSigned: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.TargetNotSigned() },
	sigv4.UnknownAlgorithm: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error {
		return kinesis.UnsupportedAlgorithm(r.Value)
	},
	sigv4.BadCredential: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error { return kinesis.MalformedCredential(r.Value) },
	sigv4.WrongScope: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error {
		return kinesis.WrongScope(kinesis.ScopeFaults(r.Scope), r.Service, r.Time.Format("20060102T150405Z"))
	},
	sigv4.UnknownKey: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.UnrecognizedClient() },
	sigv4.Mismatch:   func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.SignatureMismatch() },
	sigv4.BadToken:   func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.UnrecognizedClient() },
	sigv4.KeyExpired: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.ExpiredToken() },
}

func incomplete(r *sigv4.Refusal) *kinesis.Error {
	if r.Header != "" {
		return kinesis.IncompleteHeader(kinesis.HeaderParts{
			Credential: !r.Lacks.Credential, Signature: !r.Lacks.Signature, SignedHeaders: !r.Lacks.SignedHeaders, Date: !r.Lacks.Date,
		}, r.Header)
	}
	lacks := map[string]bool{
		"X-Amz-Algorithm": r.Lacks.Algorithm, "X-Amz-Credential": r.Lacks.Credential, "X-Amz-Signature": r.Lacks.Signature,
		"X-Amz-SignedHeaders": r.Lacks.SignedHeaders, "X-Amz-Date": r.Lacks.Date,
	}
	return kinesis.IncompleteQuery(func(name string) bool { return !lacks[name] })
}
