package sdk

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

func TestPutOutlastsAnOutage(t *testing.T) {
	var calls atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) < 10 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, `{"Records":[{}]}`)
	}))
	defer server.Close()
	client, err := NewClient(t.Context(), server.URL, "us-east-1")
	if err != nil {
		t.Fatal(err)
	}
	client = kinesis.New(client.Options(), func(o *kinesis.Options) { o.Retryer = retry.AddWithMaxBackoffDelay(o.Retryer, time.Millisecond) })
	put := Put{Client: client, Key: func([]byte) string { return "k" }, Batch: 1, Concurrency: 1, GiveUpAfter: time.Minute, Progress: t.Output()}
	if err := put.Run(t.Context(), strings.NewReader("x\n")); err != nil {
		t.Error(err)
	}
}
