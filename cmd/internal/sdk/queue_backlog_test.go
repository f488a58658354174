package sdk

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

func TestQueueThatHoldsBackRecordsIsNotEmpty(t *testing.T) {
	for backlog, readable := range map[string]bool{`{}`: true, `{"heldBack":true}`: false, `{"total":{"incomplete":true}}`: false} {
		server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"ShardstreamBacklog":%s}`, backlog)
		}))
		client := clientOf(server)
		q := &Queue{types.QueueDescription{QueueARN: new("arn:aws:kinesis:us-east-1:000000000000:queue/q")}, client}
		if err := q.CheckReadable(t.Context()); (err == nil) != readable {
			t.Errorf("%s: got %v", backlog, err)
		}
	}
}
