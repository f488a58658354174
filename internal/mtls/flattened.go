package mtls

import "strings"

// gRPC and memberlist keep only the text of a dialer's error, so no type or reason reaches their callers.
// The errors of this package are built from these phrases, and the functions below find them again.
const (
	handshakePhrase = "TLS handshake"
	expiryPhrase    = "expired at "
)

// MentionsHandshake reports whether a text contains the error of a dialer whose handshake has failed.
func MentionsHandshake(text string) bool { return strings.Contains(text, handshakePhrase) }

// MentionsExpiry reports whether a text contains the error for a certificate that has expired.
func MentionsExpiry(text string) bool { return strings.Contains(text, " "+expiryPhrase) }
