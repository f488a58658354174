package sdk

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestStreamName(t *testing.T) {
	server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"StreamDescriptionSummary":{"StreamARN":"arn:aws:kinesis:us-east-1:111111111111:stream/orders"}}`)
	}))
	client := clientOf(server)
	for in, want := range map[string]string{
		"orders": "orders",
		"arn:aws:kinesis:eu-west-1:111111111111:stream/orders":              "orders",
		"arn:aws:kinesis:us-east-1:222222222222:stream/orders":              "error: the ARN names account 222222222222",
		"arn:aws:kinesis:us-east-1:111111111111:stream/orders/consumer/a:1": "is not a stream's ARN",
		"arn:aws:s3:::stream/orders":                                        "is not a stream's ARN",
		"arn:aws":                                                           "is not a stream's ARN",
	} {
		got, err := StreamName(t.Context(), client, in)
		if got != want && (want == "orders" || !strings.Contains(fmt.Sprint("error: ", err), want)) {
			t.Errorf("%s: %q, %v; want %s", in, got, err, want)
		}
	}
}
