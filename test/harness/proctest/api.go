package proctest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// API makes the signed calls for which the tests have no SDK. It never retries.
//
// The methods send in as JSON, and decode the response into out. Both may be nil.
type API struct {
	Endpoint, AccessKey, SecretKey string
	SessionToken                   string // of a temporary key
	HTTP                           *http.Client
}

// Kinesis calls an operation of the Kinesis API.
func (a API) Kinesis(ctx context.Context, operation string, in, out any) error {
	header := http.Header{"X-Amz-Target": {"Kinesis_20131202." + operation}, "Content-Type": {"application/x-amz-json-1.1"}}
	return a.Send(ctx, "kinesis", http.MethodPost, "/", header, in, out)
}

// DynamoDB calls an operation of the lease store.
func (a API) DynamoDB(ctx context.Context, operation string, in, out any) error {
	header := http.Header{"X-Amz-Target": {"DynamoDB_20120810." + operation}, "Content-Type": {"application/x-amz-json-1.0"}}
	return a.Send(ctx, "dynamodb", http.MethodPost, "/", header, in, out)
}

// Console calls a route of the console's API, such as "streams/orders/tail".
func (a API) Console(ctx context.Context, method, route string, in, out any) error {
	return a.Send(ctx, "kinesis", method, "/_shardstream/api/"+route, nil, in, out)
}

// Send makes any request. Unless the status is 2xx, it returns an error with the response's body.
func (a API) Send(ctx context.Context, service, method, path string, header http.Header, in, out any) (err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	response, err := a.Open(ctx, service, method, path, header, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("%s%s: %s: %s", a.Endpoint+path, header.Get("X-Amz-Target"), response.Status, text)
	}
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(text, out)
}

// Open signs and sends a request with any body. The caller must close the response's body.
func (a API) Open(ctx context.Context, service, method, path string, header http.Header, body []byte) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, a.Endpoint+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	maps.Copy(request.Header, header)
	key := aws.Credentials{AccessKeyID: a.AccessKey, SecretAccessKey: a.SecretKey, SessionToken: a.SessionToken}
	hash := fmt.Sprintf("%x", sha256.Sum256(body))
	if err := v4.NewSigner().SignHTTP(ctx, key, request, hash, service, "us-east-1", time.Now()); err != nil {
		return nil, err
	}
	return a.HTTP.Do(request)
}

// Trusting returns the TLS configuration of a client that trusts only the certificates in a PEM text.
func Trusting(pem string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(pem))
	return &tls.Config{RootCAs: roots}
}
