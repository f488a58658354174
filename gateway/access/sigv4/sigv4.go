// Package sigv4 verifies AWS Signature Version 4, in the Authorization header or in the
// query, as AWS services other than S3 do. It does not sign. It has no HTTP server, files
// or clock.
//
// If Verify accepts a request, the owner of the secret key has signed it, the signed parts are
// unchanged, and its time is within Skew of now. The signed parts are the method, path, query, host,
// time, X-Amz-Target and body. The signer decides which other header fields to sign. For a signature
// in the query, X-Amz-Expires replaces Skew as the greatest age.
//
// Most error texts were recorded from DynamoDB, which has the same front end as Kinesis.
//
// https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html
package sigv4

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"sync"
	"time"

	"shardstream/gateway/kinesis"
)

// Skew is the largest allowed difference between a request's time and now.
const Skew = 5 * time.Minute

const (
	algorithm  = "AWS4-HMAC-SHA256"
	terminator = "aws4_request"
)

type Fields interface {
	// Append appends the value of the i-th field called name, as sent. name must be in lower case.
	// Append returns false if there is no such field. For HTTP/2, "host" is :authority.
	Append(dst, name []byte, i int) ([]byte, bool)
}

type Request struct {
	Method   string
	Path     string // as sent, with its escapes
	Query    string // as sent, without the question mark
	Fields   Fields
	Body     []byte
	BodyHash []byte // if set, the SHA-256 of the body, which replaces Body

	// Verify sets these to the canonical request and the string to sign if the signature is wrong. They help to debug a client.
	Canonical, ToSign string
}

// Scope is the service and region that signatures must be for.
type Scope struct {
	Service string
	Region  string // "" allows any region
}

// Verify checks the signature of a request. It returns nil if the signature is valid, else the first
// failure in AWS's order of checks. find returns the secret of an access key, nil if there is none.
// find must not keep its arguments.
func (s Scope) Verify(r *Request, find func(accessKey, token []byte) *Secret, now time.Time) *kinesis.Error {
	return s.check(r, find, now, true)
}

// Plausible reports whether a request passes the checks of Verify that do not need the body: time,
// scope, access key and session token. That proves nothing about the sender.
func (s Scope) Plausible(r *Request, find func(accessKey, token []byte) *Secret, now time.Time) bool {
	return s.check(r, find, now, false) == nil
}

func (s Scope) check(r *Request, find func(accessKey, token []byte) *Secret, now time.Time, signature bool) *kinesis.Error {
	w := works.Get().(*work)
	defer works.Put(w)
	w.reset()
	if refusal := w.read(r); refusal != nil {
		return refusal
	}
	if refusal := s.judge(w, now.UTC().Truncate(time.Second)); refusal != nil {
		return refusal
	}
	secret := find(w.accessKey, w.token)
	if secret == nil {
		return kinesis.UnrecognizedClient()
	}
	if signature {
		if refusal := w.verify(r, secret, s.Service); refusal != nil {
			return refusal
		}
	}
	return secret.Admit(w.token, now)
}

// work holds the state of one verification. A pool reuses the buffers, to save allocations.
type work struct {
	header    []byte  // the Authorization header; empty if the query has the signature
	params    []param // the query's parameters, decoded
	date      []byte  // as sent, later in the format of the string to sign
	canonical []byte

	// These fields are the parts of the signature.
	algorithm, credential, signed, signature, token []byte
	// These fields are the parts of the credential.
	accessKey, day, region []byte

	time  time.Time
	query bool // the query has the signature
}

var works = sync.Pool{New: func() any { return new(work) }}

// maxKept is the size in bytes of the largest buffer that reset keeps for the next request.
const maxKept = 16 << 10

func (w *work) reset() {
	keep := func(b []byte) []byte {
		if cap(b) > maxKept {
			return nil
		}
		return b[:0]
	}
	params := w.params[:0]
	clear(w.params)
	*w = work{header: keep(w.header), date: keep(w.date), canonical: keep(w.canonical), params: params}
}

// judge runs the checks that do not need the secret.
func (s Scope) judge(w *work, now time.Time) *kinesis.Error {
	var ok bool
	if w.time, ok = parseTime(w.date); !ok {
		return kinesis.Errorf(kinesis.CodeIncompleteSignature,
			"Date must be in ISO-8601 'basic format'. Got '%s'. See http://en.wikipedia.org/wiki/ISO_8601", string(w.date))
	}
	w.date = w.time.AppendFormat(w.date[:0], isoBasic)
	life, ok := w.life()
	if !ok {
		return kinesis.Errorf(kinesis.CodeIncompleteSignature, "X-Amz-Expires must be a number of seconds from 0 to 604800.")
	}
	if w.time.Before(now.Add(-life)) {
		age := fmt.Sprintf("%d min", life/time.Minute)
		if life%time.Minute != 0 {
			age = fmt.Sprintf("%d sec", life/time.Second)
		}
		return kinesis.Errorf(kinesis.CodeInvalidSignature, "Signature expired: %s is now earlier than %s (%s - %s.)",
			w.date, now.Add(-life).Format(isoBasic), now.Format(isoBasic), age)
	}
	if w.time.After(now.Add(Skew)) {
		return kinesis.Errorf(kinesis.CodeInvalidSignature, "Signature not yet current: %s is still later than %s (%s + 5 min.)",
			w.date, now.Add(Skew).Format(isoBasic), now.Format(isoBasic))
	}
	if !w.signs(fieldHost) && !w.signs(fieldAuthority) {
		return kinesis.Errorf(kinesis.CodeInvalidSignature, "'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.")
	}
	if string(w.algorithm) != algorithm {
		return kinesis.Errorf(kinesis.CodeIncompleteSignature, "Unsupported AWS 'algorithm': '%s' (only AWS4-HMAC-SHA256 for now). ", string(w.algorithm))
	}
	return s.judgeCredential(w)
}

// judgeCredential parses the credential, KEY/DATE/REGION/SERVICE/aws4_request, and checks
// its scope.
func (s Scope) judgeCredential(w *work) *kinesis.Error {
	rest := bytes.TrimRight(w.credential, "/")
	var parts [5][]byte
	for i := range parts {
		part, more, found := bytes.Cut(rest, []byte{'/'})
		if len(part) == 0 || found != (i < len(parts)-1) {
			return kinesis.Errorf(kinesis.CodeIncompleteSignature,
				"Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got '%s'", string(w.credential))
		}
		parts[i], rest = part, more
	}
	w.accessKey, w.day, w.region = parts[0], parts[1], parts[2]
	var wrong string
	isOtherRegion := s.Region != "" && string(w.region) != s.Region
	if isOtherRegion || !IsRegion(w.region) {
		wrong += fmt.Sprintf("Credential should be scoped to a valid region, not '%s'. ", w.region)
	}
	if string(parts[3]) != s.Service {
		wrong += fmt.Sprintf("Credential should be scoped to correct service: '%s'. ", s.Service)
	}
	if string(parts[4]) != terminator {
		wrong += fmt.Sprintf("Credential should be scoped with a valid terminator: 'aws4_request', not '%s'. ", parts[4])
	}
	if day := w.date[:len("20060102")]; !bytes.Equal(w.day, day) {
		wrong += fmt.Sprintf("Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: '%s' != '%s', from '%s'.",
			w.day, day, w.date)
	}
	if wrong != "" {
		return kinesis.Errorf(kinesis.CodeInvalidSignature, "%s", wrong)
	}
	return nil
}

// IsRegion reports whether b has the form of a region's name.
func IsRegion(b []byte) bool {
	for _, c := range b {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return false
		}
	}
	return len(b) > 0 && len(b) <= 32
}

// verify computes the request's signature with the secret, and compares it with the signature that was sent.
func (w *work) verify(r *Request, secret *Secret, service string) *kinesis.Error {
	if !w.appendCanonical(r) {
		return kinesis.SignatureMismatch()
	}
	hash := sha256.Sum256(w.canonical)
	// The string to sign follows the canonical request in the same buffer. Its lines are the algorithm, the time, the credential
	// without its access key, and the hash of the canonical request.
	request := len(w.canonical)
	w.canonical = append(w.canonical, algorithm+"\n"...)
	w.canonical = append(w.canonical, w.date...)
	w.canonical = append(w.canonical, '\n')
	w.canonical = append(w.canonical, w.credential[len(w.accessKey)+1:]...)
	w.canonical = bytes.TrimRight(w.canonical, "/")
	w.canonical = append(w.canonical, '\n')
	w.canonical = hex.AppendEncode(w.canonical, hash[:])
	key := secret.key(service, w.day, w.region)
	var sum [sha256.Size]byte
	var text [2 * sha256.Size]byte
	hex.Encode(text[:], key.sign(sum[:0], w.canonical[request:]))
	if subtle.ConstantTimeCompare(text[:], w.signature) != 1 {
		r.Canonical, r.ToSign = string(w.canonical[:request]), string(w.canonical[request:])
		return kinesis.SignatureMismatch()
	}
	if !w.signsTarget(r) {
		return kinesis.Errorf(kinesis.CodeInvalidSignature, "'X-Amz-Target' must be a 'SignedHeader' in the AWS Authorization.")
	}
	secret.keep(key)
	return nil
}
