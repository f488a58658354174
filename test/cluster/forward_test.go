package cluster

import (
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/tcp"
	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestForwardingSurvivesACutLink forwards a stream to a cluster that checks signatures and throttles.
func TestForwardingSurvivesACutLink(t *testing.T) {
	form.LongOnly(t)
	write := func(text string) string {
		path := filepath.Join(t.TempDir(), "file.yaml")
		must(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	const key = "access-key: AKIDEDGE, secret-key: 0123456789abcdef0123456789abcdef"
	center := startCluster(t, 3, patientGateway...)
	center.createStream(t, "central", 2)
	door, endpoint := center.startGateway(t, "door", program, "--auth", "sigv4", "--credentials", write("keys: [{"+key+"}]"))
	door.AwaitReady(t)

	var shaper tcp.Shaper
	target, _ := url.Parse(endpoint)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	link := httptest.NewUnstartedServer(proxy)
	link.Listener = shaper.Listener(link.Listener)
	link.Start()
	t.Cleanup(link.Close)

	roles := write(fmt.Sprintf(`roles: [{arn: "arn:aws:iam::000000000000:role/edge", %s,
  functions: [{name: to-center, protocol: kinesis, url: %q, stream: central}]}]`, key, link.URL))
	edge := startCluster(t, 3, append([]string{"--delivery-roles", roles}, patientGateway...)...)
	mapping := func(args ...string) string {
		out, errs, code := proctest.Command(program, nil, slices.Concat([]string{"mapping"}, args, []string{"--endpoint", edge.endpoint})...)
		if code != 0 {
			t.Fatalf("mapping %s: %s", args[0], errs)
		}
		return out
	}
	l := edge.createWithLoad(t, 4, 2)
	mapping("create", "to-center", stream, "--from", "trim-horizon", "--batch-size", "1000", "--retries", "0")
	proctest.Eventually(t, func() error {
		if n := len(history.MustReadAll(t, center.client(), "central")); n < 1000 {
			return fmt.Errorf("the center has %d records", n)
		}
		return nil
	})

	cut := time.Now()
	shaper.Set(true, 0)
	time.Sleep(time.Minute) // the fault's duration
	proctest.Eventually(t, func() error {
		if out := mapping("describe", "to-center"); !strings.Contains(out, "cannot reach the destination") {
			return fmt.Errorf("the mapping does not show the cut:\n%s", out)
		}
		return nil
	})
	shaper.Set(false, 0)
	mended := time.Now()
	l.History.AwaitMore(t, 1000)
	l.Stop()

	source := history.MustReadAll(t, edge.client(), stream)
	consumer := history.NewConsumer(center.client(), "central")
	must(t, consumer.Begin(t.Context(), &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}))
	var arrived map[string][]string
	for distinct := 0; distinct < len(source); {
		proctest.Eventually(t, func() error { // each step of the progress has its own time limit
			_, err := consumer.Round(t.Context())
			before := distinct
			if arrived, distinct = firstCopies(consumer.Values()); distinct == before {
				return fmt.Errorf("%d of %d records have arrived: %v", distinct, len(source), err)
			}
			return nil
		})
	}
	sent, _ := firstCopies(source)
	for key, values := range sent {
		if !slices.Equal(arrived[key], values) {
			t.Errorf("key %s: %d records were sent, and %d arrived, or in another order", key, len(values), len(arrived[key]))
		}
	}
	t.Logf("%d records of %d keys, %d repeats; cut for %v; caught up after %v",
		len(source), len(sent), len(consumer.Reads)-len(source), mended.Sub(cut).Round(time.Second), time.Since(mended).Round(time.Second))
}

// firstCopies returns the values of each key without repeats, and their number.
func firstCopies(reads []history.Read) (byKey map[string][]string, n int) {
	byKey, seen := make(map[string][]string), make(map[string]bool)
	for _, r := range reads {
		if !seen[r.Value] {
			seen[r.Value], byKey[r.Key] = true, append(byKey[r.Key], r.Value)
		}
	}
	return byKey, len(seen)
}
