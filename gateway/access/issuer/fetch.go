package issuer

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"shardstream/internal/dns"
	"shardstream/internal/values"
)

const (
	fetchTimeout = 4 * time.Second // a call can wait for two fetches, and must end within its 10 s
	maxDocument  = 1 << 20
	podFiles     = "/var/run/secrets/kubernetes.io/serviceaccount"
)

// fetch returns an issuer's name and its signing keys.
func fetch(ctx context.Context, c Config) (name string, keys []jose.JSONWebKey, err error) {
	if c.JWKSFile != "" {
		keys, err = readKeys(c.JWKSFile)
		return c.URL, keys, err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	s, err := newServer(c, podFiles)
	if err != nil {
		return "", nil, err
	}
	return s.discover(ctx, c.URL)
}

// server reads the documents of an issuer. The OIDC library's own client would follow redirects, read
// without a limit, and ask the issuer again for each forged token.
type server struct {
	transport  *http.Transport
	kubernetes bool
	bearer     string
}

// newServer reads the files again for each fetch, because Kubernetes replaces a pod's token.
func newServer(c Config, podFiles string) (s server, err error) {
	s = server{transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: dns.Dialer(fetchTimeout), DisableKeepAlives: true, TLSClientConfig: &tls.Config{},
	}}
	if c.dial != nil {
		s.transport.Proxy, s.transport.DialContext = nil, c.dial
	}
	if c.URL == OwnCluster {
		token, err := os.ReadFile(filepath.Join(podFiles, "token"))
		if errors.Is(err, fs.ErrNotExist) && c.CAFile == "" {
			return s, fmt.Errorf("the gateway has no service account token, so it can't ask Kubernetes; with the chart, set auth.kubernetesAudience: %w", err)
		}
		if c.CAFile == "" {
			c.CAFile = filepath.Join(podFiles, "ca.crt")
		}
		s.transport.Proxy = nil
		s.kubernetes = true
		s.bearer = strings.TrimSpace(string(token))
	}
	if c.CAFile != "" {
		s.transport.TLSClientConfig.RootCAs, err = readAuthorities(c.CAFile)
	}
	return s, err
}

// discover follows the issuer's OpenID Connect discovery document to its signing keys.
func (s server) discover(ctx context.Context, base string) (name string, keys []jose.JSONWebKey, err error) {
	at := strings.TrimSuffix(base, "/") + "/.well-known/openid-configuration"
	text, err := s.get(ctx, at)
	if err != nil {
		return "", nil, err
	}
	var found struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	_ = json.Unmarshal(text, &found) // the next checks report it
	keysAt, err := url.Parse(found.Keys)
	switch {
	case found.Issuer == "":
		return "", nil, fmt.Errorf("%s is no discovery document of OpenID Connect", at)
	case s.kubernetes:
		found.Keys = base + "/openid/v1/jwks" // jwks_uri is an address for outsiders, and must not get the pod's token
	case found.Issuer != base:
		return "", nil, fmt.Errorf("the issuer calls itself %.200q, and its url must be exactly that", found.Issuer)
	case err != nil || !isSafe(keysAt) || (keysAt.Scheme == "http" && !strings.HasPrefix(base, "http:")):
		return "", nil, fmt.Errorf("its jwks_uri %.200q does not use https", found.Keys)
	}
	if text, err = s.get(ctx, found.Keys); err != nil {
		return "", nil, err
	}
	keys, err = parseKeys(text, found.Keys)
	return found.Issuer, keys, err
}

func (s server) get(ctx context.Context, address string) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if s.bearer != "" {
		r.Header.Set("Authorization", "Bearer "+s.bearer)
	}
	answer, err := s.transport.RoundTrip(r)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s responds with status %d", address, answer.StatusCode)
	}
	return io.ReadAll(io.LimitReader(answer.Body, maxDocument))
}

func readKeys(path string) ([]jose.JSONWebKey, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return parseKeys(values.TextOf(text), path)
}

// keysStillIn returns the keys that an invalid file still contains, so that a syntax error keeps no withdrawn key alive.
// A file that is missing or empty withdraws nothing.
func keysStillIn(path string, keys []jose.JSONWebKey) []jose.JSONWebKey {
	content, _ := os.ReadFile(path)
	text := strings.TrimSpace(string(values.TextOf(content)))
	return slices.DeleteFunc(slices.Clone(keys), func(key jose.JSONWebKey) bool {
		var public struct{ N, X string } // RSA's modulus, or a point of a curve
		encoded, _ := key.MarshalJSON()  // parseKeys has checked the key
		_ = json.Unmarshal(encoded, &public)
		return text != "" && !strings.Contains(text, cmp.Or(public.N, public.X))
	})
}

// parseKeys returns the public signing keys of a JWKS document. It skips all other keys, as RFC 7517 asks.
func parseKeys(text []byte, from string) (keys []jose.JSONWebKey, err error) {
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(text, &set); err != nil || set.Keys == nil {
		return nil, fmt.Errorf(`%s is no JSON Web Key Set: %w`, from, cmp.Or(err, errors.New(`want {"keys":[...]}`)))
	}
	for _, raw := range set.Keys {
		var key jose.JSONWebKey
		if json.Unmarshal(raw, &key) != nil {
			continue
		}
		if public := key.Public(); public.Valid() && (key.Use == "" || key.Use == "sig") {
			keys = append(keys, public)
		}
	}
	return keys, nil
}
