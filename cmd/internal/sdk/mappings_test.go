package sdk

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

func TestMappingsAreFoundOnAllPagesAtLambdasHost(t *testing.T) {
	const page = `{"NextMarker": %q, "EventSourceMappings": [
		{"UUID": %q, "EventSourceArn": "arn:aws:kinesis:r:0:stream/orders/consumer/c:1", "FunctionArn": "arn:aws:lambda:r:0:function:%[2]s"},
		{"EventSourceArn": "arn:aws:kinesis:r:0:stream/other", "FunctionArn": "arn:aws:lambda:r:0:function:shared"},
		{"EventSourceArn": "arn:aws:dynamodb:r:0:table/orders/stream/1", "FunctionArn": "arn:aws:lambda:r:0:function:%[2]s"}]}`
	for region, host := range map[string]string{"eu-west-1": "lambda.eu-west-1.amazonaws.com", "cn-north-1": "lambda.cn-north-1.amazonaws.com.cn"} {
		serve := inProcess(func(w http.ResponseWriter, r *http.Request) error {
			if r.URL.Host != host || !strings.Contains(r.Header.Get("Authorization"), "/"+region+"/lambda/") {
				t.Errorf("got a call of %v, signed with %s", r.URL, r.Header.Get("Authorization"))
			}
			if r.URL.Query().Get("Marker") == "a+b/=" {
				fmt.Fprintf(w, page, "", "second")
			} else {
				fmt.Fprintf(w, page, "a+b/=", "first")
			}
			return nil
		})
		client := kinesis.New(kinesis.Options{Region: region, HTTPClient: serve, Credentials: credentials.NewStaticCredentialsProvider("k", "s", "")})
		if m, err := FindMapping(t.Context(), client, "second"); err != nil || m.UUID != "second" || m.Stream() != "orders" {
			t.Errorf("got %+v, %v", m, err)
		}
		if _, err := FindMapping(t.Context(), client, "shared"); !strings.Contains(fmt.Sprint(err), "has 2 mappings") {
			t.Errorf("a function with two mappings: %v", err)
		}
	}
}
