package kubernetes

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"reflect"
	"strings"
	"testing"
	"time"

	"shardstream/internal/mtls"
)

// api is an API server that has only Secrets. It runs in the caller's goroutine.
type api struct {
	secrets map[string]map[string][]byte
	writes  int // how many more writes succeed
}

func (a *api) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	var s secret
	if name := path.Base(r.URL.Path); r.Method == http.MethodGet {
		if a.secrets[name] == nil {
			w.WriteHeader(http.StatusNotFound)
		}
		err := json.NewEncoder(w).Encode(secret{Metadata: map[string]any{"name": name}, Data: a.secrets[name]})
		return w.Result(), err
	}
	if err := json.NewDecoder(r.Body).Decode(&s); err != nil {
		return nil, err
	}
	name := s.Metadata["name"].(string)
	if a.writes--; a.writes < 0 || (r.Method == http.MethodPost) != (a.secrets[name] == nil) {
		w.WriteHeader(http.StatusConflict)
	} else {
		a.secrets[name] = s.Data
	}
	return w.Result(), nil
}

// job does what the chart's job does, and fails after this number of writes.
func (a *api) job(t *testing.T, writes, days int) error {
	a.writes = writes
	c := &Client{server: "https://api", token: func() ([]byte, error) { return nil, nil }, http: &http.Client{Transport: a}}
	err := c.Issue(t.Context(), Certificates{
		Authority: "authority", Hosts: []string{"shardstream"}, Expiry: time.Now().AddDate(0, 0, days),
		Roles: map[mtls.Role]string{mtls.Broker: "broker", mtls.Gateway: "gateway"},
	})
	if err == nil {
		err = c.CreateGossipKey(t.Context(), "gossip")
	}
	if err == nil {
		err = c.CreateAdminKey(t.Context(), "keys", "admin")
	}
	return err
}

const allWrites = 6

func TestSecondJobCompletesAndRenewsButKeepsKeys(t *testing.T) {
	for writes := range allWrites + 1 {
		a := &api{secrets: map[string]map[string][]byte{}}
		if err := a.job(t, writes, 1); (err == nil) != (writes == allWrites) {
			t.Fatalf("with %d writes: %v", writes, err)
		}
		before := maps.Clone(a.secrets)
		if err := a.job(t, allWrites, 100); err != nil {
			t.Fatalf("after %d writes: %v", writes, err)
		}
		for name, files := range before {
			for file, content := range files {
				if changed := string(content) != string(a.secrets[name][file]); changed != (file == mtls.CertFile) {
					t.Errorf("after %d writes, %s of %s: changed is %t", writes, file, name, changed)
				}
			}
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(a.secrets["broker"][mtls.AuthorityFile])
		pair, err := tls.X509KeyPair(a.secrets["gateway"][mtls.CertFile], a.secrets["gateway"][mtls.KeyFile])
		if err == nil {
			_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "shardstream", CurrentTime: time.Now().AddDate(0, 0, 99)})
		}
		if err != nil {
			t.Errorf("after %d writes: %v", writes, err)
		}
		if !strings.Contains(string(a.secrets["keys"]["keys.yaml"]), string(a.secrets["admin"]["AWS_SECRET_ACCESS_KEY"])) {
			t.Errorf("after %d writes, the gateways do not know the admin's key", writes)
		}
	}
}

func TestJobKeepsCertificatesOfAnotherAuthority(t *testing.T) {
	ours, other := &api{secrets: map[string]map[string][]byte{}}, &api{secrets: map[string]map[string][]byte{}}
	for _, a := range []*api{ours, other} {
		if err := a.job(t, allWrites, 1); err != nil {
			t.Fatal(err)
		}
	}
	for name, authority := range map[string]map[string][]byte{
		"none": nil, "of cert-manager": {"tls.key": {1}}, "of another cluster": other.secrets["authority"],
	} {
		ours.secrets["authority"] = authority
		before := maps.Clone(ours.secrets)
		if err := ours.job(t, allWrites, 1); err == nil || !strings.Contains(err.Error(), "tls.issuer") || !reflect.DeepEqual(before, ours.secrets) {
			t.Errorf("authority %s: got %v, want advice and no change", name, err)
		}
	}
}
