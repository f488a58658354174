package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestPutRefusesAKeyThatNamesAField(t *testing.T) {
	t.Setenv("SHARDSTREAM_ENDPOINT", startNode(t, "--stream=s:1").endpoint)
	const table, document = "Customer,n\nann,1\n", `{"user":{"id":7}}` + "\n"
	for _, c := range []struct{ stdin, flags, want string }{
		{table, "--format csv --key customer", `--key-column "customer"`},
		{document, "--format json --key user.id", `--key-json "user.id"`},
		{document, "--key user", `--partition-key "user"`},
	} {
		if status, _, stderr := runCLI(t, c.stdin, strings.Fields("put s "+c.flags)...); status != exitFailure || !strings.Contains(stderr, c.want) {
			t.Errorf("%s: status %d, want %s in:\n%s", c.flags, status, c.want, stderr)
		}
	}
	outputOf(t, document, "put s --partition-key user")
	outputOf(t, document, "put s --key site-7")
	if stored := outputOf(t, "", "tail s --no-follow"); stored != document+document {
		t.Errorf("the stream has %q", stored)
	}
}

func TestPutPrintsTheFieldNames(t *testing.T) {
	t.Setenv("SHARDSTREAM_ENDPOINT", startNode(t, "--stream=s:1").endpoint)
	const table, want = "price,price,\n1,2,3\n", `stdin: the field names are "price", "price_2", "column_3"`
	if status, _, stderr := runCLI(t, table, "put", "s", "--format=csv", "--skip-lines=0"); status != exitOK || !strings.Contains(stderr, want) {
		t.Errorf("status %d: %s", status, stderr)
	}
	if _, _, stderr := runCLI(t, table, "put", "s", "--format=csv", "--skip-lines=0", "--quiet"); stderr != "" {
		t.Errorf("with --quiet: %s", stderr)
	}
}

func TestPutFillsItsCallsToOneShardOfAnotherService(t *testing.T) {
	var calls atomic.Int32
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ Records []struct{} }
		_ = json.NewDecoder(r.Body).Decode(&in)
		if len(in.Records) == 0 {
			fmt.Fprint(w, `{"StreamDescriptionSummary":{"StreamStatus":"ACTIVE","OpenShardCount":1}}`)
			return
		}
		calls.Add(1)
		fmt.Fprintf(w, `{"Records":[{}%s]}`, strings.Repeat(",{}", len(in.Records)-1))
	}))
	defer service.Close()
	outputOf(t, strings.Repeat("line\n", 400), "put s --endpoint "+service.URL)
	if calls.Load() > 100 {
		t.Errorf("400 lines took %d calls", calls.Load())
	}
}
