package sigv4

import "time"

type Reason int

// The reasons are in the order of Verify's checks.
const (
	Missing          Reason = iota + 1 // no signature
	Double                             // a signature in the header and another in the query
	Incomplete                         // the signature lacks the parts in Lacks
	BadDate                            // the time in Value is invalid
	BadExpires                         // X-Amz-Expires is invalid
	Expired                            // Time is too long ago
	NotYetCurrent                      // Time is too far in the future
	HostNotSigned                      // the signature covers neither host nor :authority
	UnknownAlgorithm                   // Value has the algorithm
	BadCredential                      // the credential in Value does not have five parts
	WrongScope                         // Scope lists the parts that are wrong
	UnknownKey                         // there is no such access key
	Mismatch                           // the signature is wrong
	TargetNotSigned                    // the signature does not cover X-Amz-Target
	BadToken                           // the session token is missing or wrong
	KeyExpired                         // the access key has expired
)

// Refusal describes why Verify refuses a request. The reason determines which other fields
// are set.
type Refusal struct {
	Reason  Reason
	Header  string        // the Authorization header; "" if the query has the signature
	Lacks   Parts         // true for each missing part
	Value   string        // the invalid text, as sent
	Time    time.Time     // the request's time
	Life    time.Duration // for how long the signature was valid
	Scope   ScopeFaults
	Service string // the service that the scope must name

	// Canonical and ToSign are the canonical request and the string to sign, if Verify got far enough
	// to compute them for a Mismatch. They help to debug a client.
	Canonical, ToSign string
}

// Parts has a flag for each part of a signature.
type Parts struct{ Algorithm, Credential, Signature, SignedHeaders, Date bool }

// ScopeFaults holds the wrong parts of a credential's scope, as sent. A correct part is
// "".
type ScopeFaults struct{ Region, Service, Terminator, Day string }
