package sdk

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// TestTailAfterAnExpiredIterator lets a record arrive while the first iterator expires, as on a
// laptop that sleeps.
func TestTailAfterAnExpiredIterator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expired := false
		server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var in struct{ ShardIteratorType, ShardIterator string }
			json.NewDecoder(r.Body).Decode(&in)
			switch {
			case in.ShardIteratorType != "":
				fmt.Fprintf(w, `{"ShardIterator":%q}`, in.ShardIteratorType)
			case in.ShardIterator == "":
				fmt.Fprint(w, `{"Shards":[{"ShardId":"0","SequenceNumberRange":{}}]}`)
			case !expired:
				expired = true
				http.Error(w, `{"__type":"ExpiredIteratorException"}`, http.StatusBadRequest)
			case in.ShardIterator == "AT_TIMESTAMP":
				fmt.Fprint(w, `{"Records":[{"Data":"eA==","SequenceNumber":"1"}]}`)
			}
		}))
		var out strings.Builder
		tail := Tail{Client: clientOf(server), From: Latest, Log: t.Output()}
		if err := tail.Run(t.Context(), &out); err != nil || out.String() != "x\n" {
			t.Errorf("printed %q, error %v", &out, err)
		}
	})
}

// TestTailWithoutAnIterator checks that the user hears why a tail waits, for example for the archive.
func TestTailWithoutAnIterator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failures := 5
		server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var in struct{ ShardIteratorType, ShardIterator string }
			json.NewDecoder(r.Body).Decode(&in)
			switch {
			case in.ShardIteratorType != "" && failures > 0:
				failures--
				http.Error(w, `{"__type":"ServiceUnavailable"}`, http.StatusServiceUnavailable)
			case in.ShardIteratorType != "":
				fmt.Fprint(w, `{"ShardIterator":"i"}`)
			case in.ShardIterator == "":
				fmt.Fprint(w, `{"Shards":[{"ShardId":"0","SequenceNumberRange":{}}]}`)
			default:
				fmt.Fprint(w, `{"Records":[{"Data":"eA==","SequenceNumber":"1"}]}`)
			}
		}))
		endless := retry.AddWithMaxAttempts(retry.NewStandard(), 0)
		var out, log strings.Builder
		tail := Tail{Client: clientOf(server, func(o *kinesis.Options) { o.Retryer = endless }), From: TrimHorizon, Log: &log}
		if err := tail.Run(t.Context(), &out); err != nil || out.String() != "x\n" || !strings.Contains(log.String(), "ServiceUnavailable") {
			t.Errorf("printed %q, logged %q, error %v", &out, &log, err)
		}
	})
}
