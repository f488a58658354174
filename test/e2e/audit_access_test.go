package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/gateway/access/audit"
	"shardstream/test/harness/proctest"
)

// awaitAccesses waits until an audit log has exactly one entry for each of these accesses, and no other.
func awaitAccesses(t *testing.T, log string, accesses ...string) {
	t.Helper()
	want := make(map[string]int)
	for _, access := range accesses {
		want[access] = 1
	}
	proctest.Eventually(t, func() error {
		text, err := os.ReadFile(log)
		must(t, err)
		got := make(map[string]int)
		for entry := range strings.Lines(string(text)) {
			var line audit.Line
			if json.Unmarshal([]byte(entry), &line) == nil && (line.Event == audit.Read || line.Event == audit.Write) {
				got[fmt.Sprint(strings.TrimPrefix(line.User, "arn:aws:iam::000000000000:"), " ", line.Event, " ", line.Resource)]++
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("the log has %v, want %v", got, want)
		}
		return nil
	})
}

func TestAuditLogNamesEachReaderAndWriterOnce(t *testing.T) {
	t.Parallel()
	handler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Amz-Function-Error", "Unhandled")
	}))
	t.Cleanup(handler.Close)
	keys := map[string]string{"outsider": "streams: [other]"}
	for _, key := range []string{"producer", "poller", "subscriber", "worker", "searcher"} {
		keys[key] = `streams: ["*"]`
	}
	log, mirrorLog := filepath.Join(t.TempDir(), "audit.log"), filepath.Join(t.TempDir(), "audit.log")
	s := startSite(t, append(signedFlags(t, keys), "--audit-log", log, "--stream", "orders:1,clicks:1,failed:1",
		"--function", "f="+handler.URL, "--queues-on-provisioned")...)
	s.run("queue create jobs orders --from trim-horizon")

	for range 5 {
		for _, name := range []string{"orders", "clicks"} {
			_, err := s.clientOf("producer").PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: &name, PartitionKey: new("k"), Data: []byte("1")})
			must(t, err)
			_, err = s.readAs("poller", name)
			must(t, err)
		}
		s.as("searcher").run("search orders")
	}
	if _, err := s.readAs("outsider", "orders"); err == nil {
		t.Fatal("a key has read a stream without the permission")
	}
	subscriber := client(s.Endpoint(), wholeStreams, signedAs("subscriber"))
	events := proctest.Subscribe(t, subscriber, proctest.RegisterConsumer(t, s.k, "orders", "app"), types.ShardIteratorTypeTrimHorizon)
	<-events.Events()
	must(t, events.Close())
	_, err := s.As("worker").Exec(t.Context(), "work", "jobs", "--until-empty", "--endpoint", s.Endpoint(), "--", "true")
	must(t, err)
	s.run("channel create lake --stream orders --bucket lake --from trim-horizon --freshness 1s")
	l := lambda{t, s.Endpoint(), "dev"}
	mapping := "mapping/" + uuidOf(l.expect(l.create(
		`,"StartingPosition":"TRIM_HORIZON","MaximumRetryAttempts":0`+failuresTo("arn:aws:sqs:us-east-1:000000000000:failed")), "202 "))
	startMirrorSite(t, s.Endpoint(), "--audit-log", mirrorLog).mirror("clicks")

	awaitAccesses(t, log,
		"user/producer write stream/orders", "user/producer write stream/clicks", "user/poller read stream/orders", "user/poller read stream/clicks",
		"user/searcher read stream/orders", "user/subscriber read stream/orders", "user/worker read stream/orders", "channel/lake read stream/orders",
		mapping+" read stream/orders", mapping+" write stream/failed", "user/dev read stream/clicks")
	awaitAccesses(t, mirrorLog, "mirror/clicks write stream/clicks")
}

func signedAs(key string) func(*kinesis.Options) {
	return func(o *kinesis.Options) { o.Credentials = credentials.NewStaticCredentialsProvider(key, "s", "") }
}
