package load

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/plainbody"
)

const region = "us-east-1"

func (l *Load) newClient(endpoint string, h plainbody.Doer, r aws.Retryer) *kinesis.Client {
	return kinesis.New(kinesis.Options{
		Region: region, BaseEndpoint: &endpoint, Retryer: r, HTTPClient: plainbody.Client(h), Credentials: l.cfg.Key,
	})
}

// sendSigned sends a request to a service for which the load has no SDK.
func (l *Load) sendSigned(r *http.Request, service string, body []byte) (*http.Response, error) {
	key, err := l.cfg.Key.Retrieve(r.Context())
	if err != nil {
		return nil, err
	}
	hash := fmt.Sprintf("%x", sha256.Sum256(body))
	if err := v4.NewSigner().SignHTTP(r.Context(), key, r, hash, service, region, time.Now()); err != nil {
		return nil, err
	}
	return l.cfg.HTTP.Do(r)
}
