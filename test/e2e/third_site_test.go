package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/test/harness/proctest"
)

// TestSlowFailbackKeepsAThirdSitesMirror replaces the source of site C's mirrors with mirrors that copy nothing for a while.
func TestSlowFailbackKeepsAThirdSitesMirror(t *testing.T) {
	t.Parallel()
	var siteB atomic.Pointer[url.URL]
	var stalled atomic.Bool
	forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(siteB.Load()) }}
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the gateway rejects a truncated request
		r.Body = io.NopCloser(bytes.NewReader(body))
		var in struct{ Limit int }
		_ = json.Unmarshal(body, &in)                                                            // a GET has no body
		isCopy := strings.HasSuffix(r.Header.Get("X-Amz-Target"), ".GetRecords") && in.Limit > 1 // a comparison reads single records
		if isCopy && stalled.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(link.Close)
	a := startMirrorSite(t, link.URL)
	b, c := startMirrorSite(t, a.Endpoint()), startMirrorSite(t, a.Endpoint())
	address, err := url.Parse(b.Endpoint())
	must(t, err)
	siteB.Store(address)

	streams := []string{"plain", "resharded"}
	for _, name := range streams {
		a.run("stream create " + name + " --shards 1")
		a.put(name, "early", 5)
		b.mirror(name)
		c.mirror(name)
	}
	a.run("stream scale resharded 2")
	for _, name := range streams {
		a.put(name, "late", 5)
		b.awaitRecords(name, 10)
		c.awaitRecords(name, 10)
		a.run("stream fence " + name)
	}
	stalled.Store(true)
	for _, name := range streams {
		b.run("mirror promote --yes " + name)
		b.put(name, "at-b", 5)
		a.mirror(name, "--replace --yes")
	}
	for _, name := range streams {
		proctest.Eventually(t, func() error {
			var m mirrorcheck.Mirror
			must(t, json.Unmarshal([]byte(c.run("mirror status --json "+name)), &m))
			if m.State == mirrorcheck.MirrorBroken {
				t.Fatalf("mirror %s is broken: %s", name, m.Broken)
			}
			const outlastsAContradictionMs = 10_000
			if m.ErrorSinceMs == 0 || m.NowMs-m.ErrorSinceMs < outlastsAContradictionMs {
				return fmt.Errorf("the mirror has not waited long enough: %+v", m)
			}
			return lacks(m.Error, "the source is a mirror that has not caught up")
		})
	}

	stalled.Store(false)
	for _, name := range streams {
		c.awaitRecords(name, 15)
		c.catchUp(name)
		c.equals(b, name, time.Time{}, 15)
	}
}
