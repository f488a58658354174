package issuer

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"shardstream/test/harness/idp"
)

func trusting(configs ...Config) *Verifier {
	for i := range configs {
		configs[i].Audiences = []string{idp.Audience}
	}
	return &Verifier{Trusted: func() []Config { return configs }, Now: time.Now, Log: slog.New(slog.DiscardHandler)}
}

// outcome returns the error code for a token, or "ok".
func outcome(t *testing.T, v *Verifier, token string) string {
	if _, failure := v.Verify(t.Context(), token, ""); failure != nil {
		return failure.Code
	}
	return "ok"
}

func write(t *testing.T, path string, text []byte) string {
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func authorityOf(s *httptest.Server) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
}

// serveInMemory returns the Config of an issuer whose requests go to handler. It needs no port, so it works with synctest.
func serveInMemory(t *testing.T, url string, handler http.Handler) Config {
	transport := httptest.NewTestServer(t, handler).Client().Transport.(*http.Transport)
	return Config{URL: url, dial: transport.DialContext}
}

func TestOutageAndRotationOfAnIssuer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		issuer := idp.New("http://127.0.0.1")
		v, old := trusting(serveInMemory(t, issuer.URL, issuer)), issuer.Token("a")
		expect := func(when, token, want string) {
			t.Helper()
			time.Sleep(time.Millisecond) // simulated time; calls of one instant share a fetch
			if got := outcome(t, v, token); got != want {
				t.Errorf("%s: %s, want %s", when, got, want)
			}
		}
		issuer.Down.Store(true)
		expect("no key is known", old, CodeUnreachable)
		issuer.Down.Store(false)
		expect("the issuer is back", old, "ok")
		issuer.Down.Store(true)
		issuer.Rotate()
		expect("a new key during an outage", issuer.Token("a"), CodeUnreachable)
		expect("a known key during an outage", old, "ok")
		issuer.Down.Store(false)
		expect("a new key", issuer.Token("a"), "ok")
		expect("the previous key", old, "ok")
	})
}

func TestKnownKeysDoNotWaitForAnIssuerThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		issuer, hanging := idp.New("http://127.0.0.1"), make(chan struct{})
		config := serveInMemory(t, issuer.URL, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if issuer.Down.Load() {
				close(hanging)
				<-r.Context().Done()
			}
			issuer.ServeHTTP(w, r)
		}))
		v, old, waiting := trusting(config), issuer.Token("a"), make(chan string)
		outcome(t, v, old)
		time.Sleep(time.Millisecond) // simulated time; calls of one instant share a fetch
		issuer.Down.Store(true)
		issuer.Rotate()
		go func() { waiting <- outcome(t, v, issuer.Token("a")) }()
		<-hanging
		if known, unknown := outcome(t, v, old), <-waiting; known != "ok" || unknown != CodeUnreachable { // a second fetch would panic
			t.Errorf("a known key: %s; a new key: %s", known, unknown)
		}
	})
}

func TestWithdrawnKeysAndForgedTokens(t *testing.T) {
	issuer, forger := idp.New("name"), idp.New("name")
	synctest.Test(t, func(t *testing.T) {
		path := write(t, filepath.Join(t.TempDir(), "keys"), issuer.KeySet())
		v, old, forged := trusting(Config{URL: "name", JWKSFile: path}), issuer.Token("a"), forger.Token("a")
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go v.Run(ctx)
		synctest.Wait()
		issuer.Rotate()
		issuer.Retire()
		write(t, path, issuer.KeySet())
		before := outcome(t, v, old)
		time.Sleep(refreshEvery + minPause + time.Millisecond)
		if after := outcome(t, v, old); before != "ok" || after != CodeInvalid {
			t.Errorf("a withdrawn key: %s at first, and %s after a minute", before, after)
		}

		var callers sync.WaitGroup
		var fetches sync.Map
		for range 300 {
			time.Sleep(10 * time.Millisecond)
			callers.Go(func() {
				if got := outcome(t, v, forged); got != CodeInvalid {
					t.Errorf("a forged token: %s", got)
				}
				fetches.Store(v.sourcesOf(v.Trusted())[0].last.Load(), nil)
			})
		}
		callers.Wait()
		count := 0
		for range fetches.Range {
			count++
		}
		if count > 4 {
			t.Errorf("forged tokens cause %d fetches in three seconds", count)
		}
	})
}

func TestKindsOfKeys(t *testing.T) {
	t.Parallel()
	issuer := idp.New("name")
	curve, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	encrypting, _ := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	public, edwards, _ := ed25519.GenerateKey(rand.Reader)
	text, _ := json.Marshal(map[string][]any{"keys": {
		map[string]string{"kty": "future"},
		jose.JSONWebKey{Key: []byte("secret")},
		jose.JSONWebKey{Key: &curve.PublicKey},
		jose.JSONWebKey{Key: public},
		jose.JSONWebKey{Key: &encrypting.PublicKey, Use: "enc"},
	}})
	v := trusting(Config{URL: "name", JWKSFile: write(t, filepath.Join(t.TempDir(), "keys"), append([]byte("\ufeff"), text...))})
	for _, c := range []struct {
		key  jose.SigningKey
		want string
	}{
		{jose.SigningKey{Algorithm: jose.ES256, Key: curve}, "ok"},
		{jose.SigningKey{Algorithm: jose.EdDSA, Key: edwards}, "ok"},
		{jose.SigningKey{Algorithm: jose.ES384, Key: encrypting}, CodeInvalid},
	} {
		if got := outcome(t, v, issuer.TokenWith(c.key, nil, "a")); got != c.want {
			t.Errorf("%s: %s, want %s", c.key.Algorithm, got, c.want)
		}
	}
}

func TestUnusableFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for text, want := range map[string]string{
		`{"keys":[{"kty":"RSA"}]}`: "no valid public key", `{"keys":[],}`: "invalid character '}'", `{"kty":"RSA"}`: `want {"keys"`,
	} {
		write(t, path, []byte(text))
		if got := fmt.Sprint(Config{JWKSFile: path}.CheckFiles(), Config{CAFile: path}.CheckFiles()); !strings.Contains(got, want) || !strings.HasSuffix(got, "no certificate in PEM") {
			t.Errorf("%s: %s", text, got)
		}
	}
}

func TestDiscoveryCallsOnlySafeAddresses(t *testing.T) {
	t.Parallel()
	plain := idp.Start(t)
	var document string
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/keys":
			_, _ = w.Write(plain.KeySet())
		case r.URL.Path == "/moved":
			http.Redirect(w, r, plain.URL+"/keys", http.StatusFound)
		case r.URL.Path == "/endless":
			_, _ = io.Copy(w, rand.Reader)
		default:
			_, _ = io.WriteString(w, strings.ReplaceAll(document, "SELF", "https://"+r.Host))
		}
	}))
	defer server.Close()
	c := Config{URL: server.URL + "/", CAFile: write(t, filepath.Join(t.TempDir(), "ca"), authorityOf(server))}
	for text, want := range map[string]string{
		`{"issuer":"SELF/","jwks_uri":"SELF/keys"}`:              "1 <nil>",
		`{"issuer":"SELF","jwks_uri":"SELF/keys"}`:               "calls itself",
		`{"issuer":"SELF/","jwks_uri":"` + plain.URL + `/keys"}`: "does not use https",
		`{"issuer":"SELF/","jwks_uri":"file:///keys"}`:           "does not use https",
		`{"issuer":"SELF/","jwks_uri":"SELF/moved"}`:             "status 302",
		`{"issuer":"SELF/","jwks_uri":"SELF/endless"}`:           "no JSON Web Key Set",
		`<html>`: "no discovery document",
	} {
		document = text
		if _, keys, err := fetch(t.Context(), c); !strings.Contains(fmt.Sprint(len(keys), " ", err), want) {
			t.Errorf("%s: %d keys, %v", text, len(keys), err)
		}
	}
	if _, _, err := fetch(t.Context(), Config{URL: c.URL}); !strings.Contains(fmt.Sprint(err), "certificate") || plain.Fetches.Load() > 0 {
		t.Errorf("without its authority: %v; %d fetches without TLS", err, plain.Fetches.Load())
	}
}

func TestOwnCluster(t *testing.T) {
	t.Parallel()
	outside, pod := idp.Start(t), t.TempDir()
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "Bearer of-the-pod":
			w.WriteHeader(http.StatusForbidden)
		case r.URL.Path == "/openid/v1/jwks":
			_, _ = w.Write(outside.KeySet())
		default:
			outside.ServeHTTP(w, r)
		}
	}))
	defer api.Close()
	if _, err := newServer(Config{URL: OwnCluster}, pod); !strings.Contains(fmt.Sprint(err), "auth.kubernetesAudience") {
		t.Errorf("without a token: %v", err)
	}
	write(t, filepath.Join(pod, "ca.crt"), authorityOf(api))
	write(t, filepath.Join(pod, "token"), []byte("of-the-pod\n"))
	s, err := newServer(Config{URL: OwnCluster}, pod)
	if err != nil {
		t.Fatal(err)
	}
	if name, keys, err := s.discover(t.Context(), api.URL); name != outside.URL || len(keys) != 1 || outside.Fetches.Load() > 0 {
		t.Errorf("name %q, %d keys, %d fetches from outside: %v", name, len(keys), outside.Fetches.Load(), err)
	}

	// The operator may also list the cluster's issuer by its own name.
	v := trusting(Config{URL: outside.URL}, Config{URL: OwnCluster})
	keys, _ := parseKeys(outside.KeySet(), "")
	v.sourcesOf(v.Trusted())[1].last.Store(&fetched{name: outside.URL, keys: keys})
	for _, url := range []string{outside.URL, OwnCluster} {
		if id, failure := v.Verify(t.Context(), outside.Token("a"), url); failure != nil || id.Issuer.URL != url {
			t.Errorf("for a role of %s: %+v, %v", url, id, failure)
		}
	}
}

func TestOnlyGoogleMayOmitItsScheme(t *testing.T) {
	for url, want := range map[string]string{"https://accounts.google.com": "ok", "https://idp.example.org": CodeInvalid} {
		issuer := idp.New(strings.TrimPrefix(url, "https://"))
		v := trusting(Config{URL: url, JWKSFile: write(t, filepath.Join(t.TempDir(), "keys"), issuer.KeySet())})
		if got := outcome(t, v, issuer.Token("a")); got != want {
			t.Errorf("%s: %s, want %s", url, got, want)
		}
	}
}

func TestInvalidKeySetKeepsNoWithdrawnKey(t *testing.T) {
	issuer := idp.New("name")
	synctest.Test(t, func(t *testing.T) {
		old := issuer.Token("a")
		issuer.Rotate()
		path := write(t, filepath.Join(t.TempDir(), "keys"), issuer.KeySet())
		v := trusting(Config{URL: "name", JWKSFile: path})
		go v.Run(t.Context())
		synctest.Wait()
		issuer.Retire()
		for _, text := range []string{"", string(issuer.KeySet()) + ","} {
			write(t, path, []byte(text))
			time.Sleep(2 * refreshEvery) // simulated time
			if was, now := outcome(t, v, old), outcome(t, v, issuer.Token("a")); (was == "ok") != (text == "") || now != "ok" {
				t.Errorf("with %q, the old key gets %s, and the new key %s", text, was, now)
			}
		}
	})
}
