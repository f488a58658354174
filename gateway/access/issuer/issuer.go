// Package issuer verifies the tokens of the OpenID Connect issuers that the operator trusts.
//
// It calls only the addresses of a Config and of that issuer's discovery document. A token can't name
// an address or bring its own key.
package issuer

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"shardstream/gateway/kinesis"
)

// These are the codes of Verify's errors.
const (
	CodeInvalid     = "InvalidIdentityToken"
	CodeExpired     = "ExpiredIdentityToken"
	CodeUnreachable = "IDPCommunicationError"
)

// algorithms has only signatures with public keys. With HMAC, a public key would serve as the secret.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

const maxSubject = 255 // the limit of OpenID Connect

// Verifier verifies tokens, and keeps their issuers' keys. Its owner must call Run.
type Verifier struct {
	Trusted func() []Config
	Now     func() time.Time // decides whether a token has expired
	Log     *slog.Logger

	mu      sync.Mutex
	sources map[origin]*source
}

// Identity is what a token proves.
type Identity struct {
	Issuer   Config
	Name     string // the claim iss
	Subject  string
	Audience string // the first of the issuer's audiences that the token has
	Claims   Claims
}

// Verify returns the identity in a token. An issuer's name is the claim iss of its tokens. OwnCluster can have the same name as
// another trusted issuer, and Verify then uses the issuer whose URL is in preferred.
//
// If the signature is valid but a claim is not, Verify returns the subject with the error.
func (v *Verifier) Verify(ctx context.Context, token string, preferred ...string) (id Identity, failure *kinesis.Error) {
	arrived := time.Now()
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if wrong, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return id, refuse(CodeInvalid, "The web identity token provided could not be validated: its algorithm %.20q is not one of %s.", wrong.Got, algorithms)
	}
	var claims struct{ Iss, Sub string }
	if err != nil || json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &claims) != nil || claims.Iss == "" {
		return id, refuse(CodeInvalid, "The ID Token provided is not a valid JWT. (You may see this error if you sent an Access Token)")
	}
	if name := lookalike(signed.UnsafePayloadWithoutVerification()); name != "" {
		return id, refuse(CodeInvalid, "The web identity token provided could not be validated: its claim %q looks like a registered claim.", name)
	}
	if !slices.Contains(preferred, claims.Iss) {
		claims.Iss = Canonical(claims.Iss)
	}
	trusted := v.Trusted()
	sources := v.sourcesOf(trusted)
	i := choose(sources, claims.Iss, preferred)
	if i < 0 {
		return id, unknownIssuer(claims.Iss)
	}
	header, known := signed.Signatures[0].Header, sources[i].last.Load()
	if !known.hasSigned(signed) { // the issuer may have a new key
		known = sources[i].refresh(ctx, context.WithoutCancel(ctx), arrived)
		switch {
		case known.name != claims.Iss && known.name != "":
			return id, unknownIssuer(claims.Iss)
		// The key is missing, but no fetch has succeeded since the token arrived, so the token may still be valid.
		case len(known.keysFor(header)) == 0 && (known.err != nil || known.began.Before(arrived)):
			return id, refuse(CodeUnreachable, "Couldn't retrieve verification key from your identity provider. The gateway's log has the reason.")
		case !known.hasSigned(signed):
			return id, refuse(CodeInvalid, "The web identity token provided could not be validated: no key of its issuer has made its signature.")
		}
	}
	id = Identity{Issuer: trusted[i], Name: claims.Iss, Subject: claims.Sub}
	// Package oidc checks only one audience, so the loop below checks the audiences instead.
	config := &oidc.Config{SkipClientIDCheck: true, SupportedSigningAlgs: []string{header.Algorithm}, Now: v.Now}
	proven, err := oidc.NewVerifier(known.name, &oidc.StaticKeySet{PublicKeys: known.keysFor(header)}, config).Verify(ctx, token)
	switch expired, is := errors.AsType[*oidc.TokenExpiredError](err); {
	case is && expired.Expiry.IsZero():
		return id, refuse(CodeInvalid, "Missing a required claim: exp")
	case is:
		return id, refuse(CodeExpired, "Token expired: current date/time %d must be before the expiration date/time %d", v.Now().Unix(), expired.Expiry.Unix())
	case err != nil:
		return id, refuse(CodeInvalid, "The web identity token provided could not be validated: %.200s", err)
	case id.Subject == "" || len(id.Subject) > maxSubject:
		return id, refuse(CodeInvalid, "The claim sub must have 1 to %d characters.", maxSubject)
	}
	for _, audience := range id.Issuer.Audiences {
		if slices.Contains(proven.Audience, audience) {
			id.Audience, id.Claims = audience, parseClaims(signed.UnsafePayloadWithoutVerification())
			id.Claims["iss"] = claims.Iss
			return id, nil
		}
	}
	return id, refuse(CodeInvalid, `Incorrect token audience: it must include "%s".`, strings.Join(id.Issuer.Audiences, `" or "`))
}

// Canonical returns the URL of the issuer with this name. Only Google has two names: its tokens may omit the scheme.
func Canonical(name string) string {
	if name == "accounts.google.com" {
		return "https://" + name
	}
	return name
}

// lookalike returns a claim whose name differs from that of a registered claim only in case, such as "Sub", or "". Go's JSON
// decoder ignores case, here and in package oidc. So a user who can add such a claim at the issuer could replace the subject.
func lookalike(payload []byte) string {
	var claims map[string]json.RawMessage
	_ = json.Unmarshal(payload, &claims) // Verify has checked the syntax
	for name := range claims {
		for _, registered := range []string{"iss", "sub", "aud", "exp", "nbf"} {
			if name != registered && strings.EqualFold(name, registered) {
				return name
			}
		}
	}
	return ""
}

// choose returns the index of the source with this name, else of a source whose name is still unknown, else -1.
func choose(sources []*source, name string, preferred []string) int {
	best, rank := -1, 0
	for i, s := range sources {
		r := map[string]int{"": 1, name: 2}[s.last.Load().name] // 2 for the name, 1 for an unknown name, else 0
		if r == 2 && slices.Contains(preferred, s.config.URL) {
			return i
		}
		if r > rank {
			best, rank = i, r
		}
	}
	return best
}

// keysFor returns the keys that may have made a signature with this header.
func (f *fetched) keysFor(h jose.Header) (keys []crypto.PublicKey) {
	for _, key := range f.keys {
		if (h.KeyID == "" || h.KeyID == key.KeyID) && (key.Algorithm == "" || key.Algorithm == h.Algorithm) {
			keys = append(keys, key.Key)
		}
	}
	return keys
}

// hasSigned reports whether one of the keys has made a token's signature. The errors of package oidc do
// not tell that from a wrong claim.
func (f *fetched) hasSigned(token *jose.JSONWebSignature) bool {
	return slices.ContainsFunc(f.keysFor(token.Signatures[0].Header), func(key crypto.PublicKey) bool {
		_, err := token.Verify(key)
		return err == nil
	})
}

func unknownIssuer(name string) *kinesis.Error {
	return refuse(CodeInvalid, "No OpenIDConnect provider found in your account for %.200s", name)
}

func refuse(code, format string, args ...any) *kinesis.Error {
	return &kinesis.Error{Status: http.StatusBadRequest, Code: code, Message: fmt.Sprintf(format, args...)}
}
