package e2e

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

func dedupWindowSeconds(t *testing.T, admin string) float64 {
	t.Helper()
	response, err := http.Get("http://" + admin + "/metrics")
	must(t, err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	must(t, err)
	_, rest, _ := strings.Cut(string(metrics), "\nshardstream_deduplication_window_seconds ")
	value, _, _ := strings.Cut(rest, "\n")
	seconds, err := strconv.ParseFloat(value, 64)
	must(t, err)
	return seconds
}

// TestShortDedupWindowIsReported_I22 overfills a small node, and then follows the advice to give it more memory.
func TestShortDedupWindowIsReported_I22(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "100MiB") // the broker remembers about 60,000 batches
	admin := proctest.Addresses(t, 1)[0]
	n := startIn(t, t.TempDir(), "--transition-delay", "0s", "--http-listen", admin, "--stream", "events:500")
	input := &kinesis.PutRecordsInput{StreamName: new("events")}
	for i := range 500 { // about 315 batches
		input.Records = append(input.Records, types.PutRecordsRequestEntry{PartitionKey: new(fmt.Sprint(i)), Data: []byte("x")})
	}
	note := regexp.MustCompile(`(?s)deduplicates retries for only \d+ s instead of 120 s.*more memory`)
	putAndCheck := func(wantShort bool) {
		t.Helper()
		c := client(n.endpoint)
		for range 220 {
			_, err := c.PutRecords(t.Context(), input)
			must(t, err)
		}
		if status := succeeds(t, "cluster", "status", "--broker", n.operator); note.MatchString(status) != wantShort {
			t.Errorf("want a note: %v, got:\n%s", wantShort, status)
		}
		if seconds := dedupWindowSeconds(t, admin); (seconds < 120) != wantShort {
			t.Errorf("want a short window: %v, got %v s", wantShort, seconds)
		}
	}
	putAndCheck(true)

	n.Stop(t, syscall.SIGTERM)
	t.Setenv("GOMEMLIMIT", "1GiB")
	n.restart(t)
	putAndCheck(false)
}
