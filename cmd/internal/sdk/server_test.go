package sdk

import (
	"net/http/httptest"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// clientOf returns a client whose calls go to an in-memory server.
func clientOf(server *httptest.Server, changes ...func(*kinesis.Options)) *kinesis.Client {
	httpClient := server.Client() // sets server.URL
	return kinesis.New(kinesis.Options{BaseEndpoint: &server.URL, Region: "us-east-1", HTTPClient: httpClient}, changes...)
}
