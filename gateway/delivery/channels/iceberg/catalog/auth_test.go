package catalog

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"

	"shardstream/internal/foreign"
)

func serve(t *testing.T, handle http.HandlerFunc) string {
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	return server.URL
}

func TestTokensAreKeptAndRenewed(t *testing.T) {
	var issued, oldest, refusal atomic.Int64 // the catalog refuses tokens below oldest
	cfg := Config{Credential: "id:" + rand.Text(), URL: serve(t, func(w http.ResponseWriter, r *http.Request) {
		var n int64
		if r.URL.Path == "/v1/oauth/tokens" {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"access_token":"t%d","expires_in":"1000"}`, issued.Add(1))
		} else if _, _ = fmt.Sscanf(r.Header.Get("Authorization"), "Bearer t%d", &n); n < oldest.Load() {
			w.WriteHeader(int(refusal.Load()))
		} else {
			fmt.Fprint(w, `{}`)
		}
	})}
	for i, step := range []struct{ oldest, refusal, status, issued int64 }{
		{1, 401, 0, 1},
		{1, 401, 0, 1},
		{2, 401, 0, 2},
		{3, 419, 0, 3},
		{4, 403, 403, 3}, // the next call has a new token
		{4, 403, 0, 4},
		{99, 401, 401, 5}, // a call renews only once
		{1, 401, 0, 6},
	} {
		oldest.Store(step.oldest)
		refusal.Store(step.refusal)
		if _, err := Connect(t.Context(), cfg, "n", "t"); int64(Status(err)) != step.status || issued.Load() != step.issued {
			t.Fatalf("step %d: got %v after %d tokens, want %+v", i, err, issued.Load(), step)
		}
	}
	if got, err := cfg.grant().token(t.Context()); got != "t6" {
		t.Errorf("got %s, %v, want the kept token", got, err)
	}
	tokens.Lock()
	tokens.byGrant[cfg.grant()] = token{"t6", time.Now()}
	tokens.Unlock()
	if got, err := cfg.grant().token(t.Context()); got != "t7" {
		t.Errorf("got %s, %v after the expiry", got, err)
	}
	cfg.Scope = "other"
	if got, err := cfg.grant().token(t.Context()); got != "t8" {
		t.Errorf("another scope got %s, %v", got, err)
	}
}

func TestTokenLifeMayBeAnyNumber(t *testing.T) {
	for expiresIn, life := range map[string]time.Duration{
		`3600`: time.Hour, `3600.0`: time.Hour, `3.6e3`: time.Hour, `"3600"`: time.Hour, `null`: maxTokenLife, `0`: maxTokenLife, `1e99`: maxTokenLife,
	} {
		g := grant{url: serve(t, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"access_token":"t","expires_in":%s}`, expiresIn)
		})}
		before := time.Now()
		got, err := g.request(t.Context())
		if err != nil || got.value != "t" || got.renewAt.Before(before.Add(life/2)) || got.renewAt.After(time.Now().Add(life)) {
			t.Errorf("expires_in %s: got %+v, %v", expiresIn, got, err)
		}
	}
}

var keys = aws.Credentials{AccessKeyID: "AKID", SecretAccessKey: "secret", SessionToken: "session"}

// signedFor reports whether a request, as it has arrived, has the signature that keys give it.
func signedFor(service string, r *http.Request, body []byte) bool {
	again, _ := http.NewRequest(r.Method, "http://"+r.Host+r.RequestURI, nil)
	again.ContentLength = r.ContentLength
	sum := sha256.Sum256(body)
	hash := hex.EncodeToString(sum[:])
	again.Header = http.Header{"Content-Type": r.Header["Content-Type"], "X-Amz-Content-Sha256": {hash}}
	at, _ := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
	err := v4.NewSigner().SignHTTP(r.Context(), keys, again, hash, service, "eu-west-1", at)
	return err == nil && again.Header.Get("Authorization") == r.Header.Get("Authorization")
}

// The server answers as AWS documents it: S3 Tables has the bucket's ARN in each path, Glue needs a
// location, and neither stages tables.
func TestSigV4(t *testing.T) {
	const arn = "arn:aws:s3tables:eu-west-1:111122223333:bucket/lake"
	for _, c := range []struct{ service, signs, namespace, want string }{
		{"s3tables", "s3tables", "web", `"" <nil> "s3://chosen"`},
		{"glue", "glue", "web", `"s3://lake/web/t" <nil> "s3://lake/web/t"`},
		{"glue", "glue", "bare", `"" the database bare is missing in Glue, or has no location; create it with a LocationUri`},
		{"glue", "s3tables", "web", "403 wrong signature for (secret); " + checkAccess},
	} {
		address := serve(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			request := struct {
				Location string
				Stage    bool `json:"stage-create"`
			}{Location: "s3://chosen"}
			_ = json.Unmarshal(body, &request)
			switch path := strings.TrimPrefix(r.RequestURI, "/v1/"+url.QueryEscape(arn)+"/namespaces/"); {
			case !signedFor(c.service, r, body):
				http.Error(w, `{"message":"wrong signature for session"}`, http.StatusForbidden)
			case r.FormValue("warehouse") == arn:
				fmt.Fprintf(w, `{"defaults":{"prefix":%q}}`, url.QueryEscape(arn))
			case path == "web":
				fmt.Fprint(w, `{"properties":{"location":"s3://lake/web/"}}`)
			case path == "web/tables" && request.Stage:
				http.Error(w, `{"error":{"message":"Stage create is not supported"}}`, http.StatusBadRequest)
			case path == "web/tables":
				fmt.Fprintf(w, `{"metadata":{"location":%q}}`, request.Location)
			default:
				http.NotFound(w, r)
			}
		})
		cfg := Config{URL: address, Warehouse: arn, SigningName: c.signs, SigningRegion: "eu-west-1", Keys: credentials.StaticCredentialsProvider{Value: keys}}
		client, err := Connect(t.Context(), cfg, c.namespace, "t")
		got := foreign.Reveal(err)
		if err == nil {
			var location string
			location, err = client.Stage(t.Context(), Definition{})
			got = fmt.Sprintf("%q %v", location, err)
			if table, err := client.Create(t.Context(), Definition{}); err == nil {
				got += fmt.Sprintf(" %q", table.Location)
			}
		}
		if !strings.Contains(got, c.want) || err != nil && !IsPermanent(err) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
