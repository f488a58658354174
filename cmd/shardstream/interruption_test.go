package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

func TestEachCommandDeclaresItsInterruption(t *testing.T) {
	commands := make(map[string]*kong.Node)
	for _, n := range kong.Must(new(commandLine)).Model.Leaves(false) {
		commands[cli.CommandPath(n)] = n
	}
	for _, path := range slices.Concat(stoppable, showsWithoutValue, completedByServer) {
		if commands[path] == nil {
			t.Fatalf("%q is not a command", path)
		}
	}
	harmless := slices.Concat(unconfirmedCommands["only reads"], unconfirmedCommands["is a server"],
		unconfirmedCommands["consumes, as any worker does"], []string{"archive check"})
	for path := range commands {
		if want := slices.Contains(harmless, path) || strings.HasPrefix(path, "bench "); want != slices.Contains(stoppable, path) {
			t.Errorf("%q must be in the list stoppable only if it has no change to complete, which is %t", path, want)
		}
	}
	for _, path := range showsWithoutValue {
		if arguments := commands[path].Positional; len(arguments) != 2 || arguments[1].Required || arguments[1].Target.Len() != 0 {
			t.Errorf("%q must have a name and an optional value", path)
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
		{"stream list", "", exitOK},
		{"stream retention a", "", exitOK},
		{"stream tags a", "", exitOK},
		{"mapping create charge a --dry-run", "", exitOK},
		{"stream retention a 48h", "", exitFailure},
		{"stream create new", "", exitFailure},
		{"consumers rewind app --to latest --yes", "", exitFailure},
		{"queue restore q --all", "", exitFailure},
		{"stream create new", "CreateStream", exitOK},
		{"queue create q newer --create-stream", "CreateStream", exitFailure},
		{"stream scale a 2", "UpdateShardCount", exitOK},
		{"stream scale b 8", "UpdateShardCount", exitFailure},
		{"stream retention c 48h", "IncreaseStreamRetentionPeriod", exitOK},
		{"stream retention d 48h --max-size 1GiB --yes", "IncreaseStreamRetentionPeriod", exitFailure},
		{"stream tags e k=v --remove old", "AddTagsToStream", exitFailure},
		{"stream delete f --yes", "DeleteStream", exitOK},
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
