package pipe

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// TestTailAfterAnExpiredIterator lets a record arrive while the first iterator expires, as on a
// laptop that sleeps.
func TestTailAfterAnExpiredIterator(t *testing.T) {
	expired := false
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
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
	defer server.Close()
	var out strings.Builder
	tail := Tail{Client: kinesis.New(kinesis.Options{BaseEndpoint: &server.URL, Region: "us-east-1"}), From: Latest, Log: t.Output()}
	if err := tail.Run(t.Context(), &out); err != nil || out.String() != "x\n" {
		t.Errorf("printed %q, error %v", &out, err)
	}
}
