// Package idp is an OpenID Connect issuer on loopback, for tests.
package idp

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Audience is the audience of the tokens.
const Audience = "shardstream"

// Claims are a token's claims. A nil value removes a claim.
type Claims map[string]any

// Issuer signs tokens with its newest key, and publishes its keys.
type Issuer struct {
	URL     string
	Down    atomic.Bool  // the server answers 503
	Fetches atomic.Int64 // counts the requests for keys

	mu   sync.Mutex
	keys []jose.JSONWebKey // the newest first
}

// Start returns an issuer that serves HTTP until the test ends.
func Start(t testing.TB) *Issuer {
	i := New("")
	server := httptest.NewServer(i)
	t.Cleanup(server.Close)
	i.URL = server.URL
	return i
}

// New returns an issuer without a server.
func New(url string) *Issuer {
	i := &Issuer{URL: url}
	i.Rotate()
	return i
}

func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case i.Down.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == "/.well-known/openid-configuration":
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": i.URL, "jwks_uri": i.URL + "/keys"})
	case r.URL.Path == "/keys":
		i.Fetches.Add(1)
		_, _ = w.Write(i.KeySet())
	default:
		http.NotFound(w, r)
	}
}

// Rotate adds a key, which signs from now on.
func (i *Issuer) Rotate() {
	key := jose.JSONWebKey{Key: must(rsa.GenerateKey(rand.Reader, 2048)), KeyID: rand.Text(), Algorithm: "RS256", Use: "sig"}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = append([]jose.JSONWebKey{key}, i.keys...)
}

// Retire withdraws all keys except the newest.
func (i *Issuer) Retire() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = i.keys[:1]
}

// Key returns the private key that signs.
func (i *Issuer) Key() jose.JSONWebKey {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.keys[0]
}

// KeySet returns the public keys as a JWKS document.
func (i *Issuer) KeySet() []byte {
	i.mu.Lock()
	defer i.mu.Unlock()
	var set jose.JSONWebKeySet
	for _, key := range i.keys {
		set.Keys = append(set.Keys, key.Public())
	}
	return must(json.Marshal(set))
}

// Token returns a token of the subject that is valid for a day. changes replace its claims.
func (i *Issuer) Token(subject string, changes ...Claims) string {
	return i.TokenWith(jose.SigningKey{Algorithm: jose.RS256, Key: i.Key()}, nil, subject, changes...)
}

// TokenWith is like Token with another key and more header fields.
func (i *Issuer) TokenWith(key jose.SigningKey, options *jose.SignerOptions, subject string, changes ...Claims) string {
	claims := Claims{"iss": i.URL, "aud": []string{Audience}, "sub": subject, "iat": time.Now().Unix(), "exp": time.Now().Add(24 * time.Hour).Unix()}
	for _, change := range changes {
		maps.Copy(claims, change)
	}
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	return must(must(must(jose.NewSigner(key, options)).Sign(must(json.Marshal(claims)))).CompactSerialize())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
