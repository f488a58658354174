package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

func TestEndlessCommandsExist(t *testing.T) {
	commands := make(map[string]*kong.Node)
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(false) {
		commands[cli.CommandPath(n)] = n
	}
	for _, path := range endless {
		if commands[path] == nil {
			t.Errorf("%q is not a command", path)
		}
	}
}

func TestStatusAfterInterruption(t *testing.T) {
	t.Parallel()
	n := startNode(t, "--stream=a:1,b:1,c:1,d:1,e:1,f:1")
	gateway, err := url.Parse(n.endpoint)
	must(t, err)
	for _, c := range []struct {
		line   string
		after  string // the signal arrives during the request that follows this operation, or during the first request
		status int
	}{
		{"tail a", "", exitOK},
		{"search a --follow", "GetShardIterator", exitOK},
		{"tail a --no-follow --json", "GetShardIterator", exitFailure},
		{"tail a --until +1h", "GetShardIterator", exitFailure},
		{"tail a -n 5", "", exitFailure},
		{"search a", "", exitFailure},
		{"search a --count-by id", "", exitFailure},
		{"queue dead-letters q", "", exitFailure},
		{"stream list", "", exitFailure},
		{"stream retention a", "", exitFailure},
		{"stream tags a", "", exitFailure},
		{"mapping create charge a --dry-run", "", exitFailure},
		{"stream retention a 48h", "", exitFailure},
		{"stream create new", "", exitFailure},
		{"consumers rewind app --to latest --yes", "", exitFailure},
		{"queue restore q --all", "", exitFailure},
		{"stream create new", "CreateStream", exitFailure},
		{"queue create q newer --create-stream", "CreateStream", exitFailure},
		{"stream scale a 2", "UpdateShardCount", exitFailure},
		{"stream scale b 8", "UpdateShardCount", exitFailure},
		{"stream retention c 48h", "IncreaseStreamRetentionPeriod", exitFailure},
		{"stream retention d 48h --max-size 1GiB --yes", "IncreaseStreamRetentionPeriod", exitFailure},
		{"stream tags e k=v --remove old", "AddTagsToStream", exitFailure},
		{"stream delete f --yes", "DeleteStream", exitFailure},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		var isDue atomic.Bool
		isDue.Store(c.after == "")
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if isDue.Load() {
				_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice a closed connection
				interrupt()
				<-r.Context().Done()
				return
			}
			isDue.Store(strings.HasSuffix(r.Header.Get("X-Amz-Target"), "."+c.after))
			httputil.NewSingleHostReverseProxy(gateway).ServeHTTP(w, r)
		}))
		var stderr strings.Builder
		status := run(ctx, strings.Fields(c.line+" --endpoint "+proxy.URL), nil, io.Discard, &stderr)
		if ctx.Err() == nil || status != c.status || strings.Contains(stderr.String(), "interrupted") != (status == exitFailure) {
			t.Errorf("%s, after %q: got status %d and %q, want %d", c.line, c.after, status, &stderr, c.status)
		}
		interrupt()
		proxy.Close()
	}
}
