package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// awaitMatch repeats a command until its stdout matches a pattern, and returns the pattern's last group.
func awaitMatch(t *testing.T, pattern, command string) string {
	t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for {
		out, stderr, _ := proctest.Command(program, nil, strings.Fields(command)...)
		if found := regexp.MustCompile(pattern).FindStringSubmatch(out); found != nil {
			return found[len(found)-1]
		}
		if time.Now().After(deadline) || wait.For(t.Context(), 200*time.Millisecond) != nil {
			t.Fatalf("%s prints %s%s, want %s", command, out, stderr, pattern)
		}
	}
}

// failOnPoison returns a handler that fails each batch with the record "poison", and stores the records of other batches.
func failOnPoison(handled *sync.Map) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var event struct {
			Records []struct{ Kinesis struct{ Data []byte } }
		}
		_ = json.NewDecoder(r.Body).Decode(&event) // the test notices missing records
		for _, record := range event.Records {
			if string(record.Kinesis.Data) == "poison" {
				w.WriteHeader(http.StatusInternalServerError)
				return
			}
		}
		for _, record := range event.Records {
			handled.Store(string(record.Kinesis.Data), true)
		}
	}
}

func TestThreeCommandsLeadFromClusterStatusPastABadRecord(t *testing.T) {
	form.LongOnly(t) // delivers 100,000 records
	t.Parallel()
	var handled sync.Map
	function := httptest.NewServer(failOnPoison(&handled))
	t.Cleanup(function.Close)
	n := start(t, "--ephemeral", "--stream", "orders:4", "--stream", "failures:1", "--transition-delay", "0s",
		"--function", "charge=http+"+function.URL)
	endpoint := " --endpoint " + n.endpoint
	run := func(command string) string { return succeeds(t, strings.Fields(command+endpoint)...) }
	records := make([]string, 100_000)
	for i := range records {
		records[i] = fmt.Sprint("order-", i)
	}
	records[74_123] = "poison"
	file := filepath.Join(t.TempDir(), "orders.txt")
	must(t, os.WriteFile(file, []byte(strings.Join(records, "\n")), 0o600))
	run("put orders " + file)
	run("mapping create charge orders --from trim-horizon --on-failure failures")

	// Each of the three commands comes from the output of an earlier one.
	description := run(awaitMatch(t, `is failing on 1 shard(?s:.*)'shardstream (mapping describe \S+) --endpoint GATEWAY_URL'`, "cluster status --broker "+n.operator))
	t.Log(description)
	commands := regexp.MustCompile(`read it +shardstream (.*)(?s:.*)skip it +shardstream (.*)`).FindStringSubmatch(description)
	if commands == nil {
		t.Fatal("the description lacks the commands")
	}
	batch := run(commands[1])
	run(commands[2] + " --yes")

	awaitMatch(t, `99,900 handled, 0 filtered out, 100 discarded(?s:.*)waiting +nothing`, "mapping describe charge"+endpoint)
	for _, record := range records {
		_, isHandled := handled.Load(record)
		if isHandled == strings.Contains(batch, `"`+record+`"`) {
			t.Fatalf("record %s must be either handled (%t) or in the printed batch", record, isHandled)
		}
	}
	first := regexp.MustCompile(`\d{56}`).FindString(batch)
	failures := run("tail failures --from trim-horizon --no-follow")
	if strings.Count(failures, "SkippedByOperator") != 1 || !strings.Contains(failures, first) {
		t.Errorf("the failure records are %s", failures)
	}
}
