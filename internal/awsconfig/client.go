package awsconfig

import (
	"net/http"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"

	"shardstream/internal/dns"
)

// HTTPClient returns the SDK's default client with this process's resolver.
func HTTPClient() *awshttp.BuildableClient {
	return awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) { t.DialContext = dns.System.Wrap(t.DialContext) })
}
