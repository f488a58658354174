package cluster

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const twoKeysSecret = "k7Qw2ZrT9vLx4MnB8cYd1HsF6gJp3UeA5oRi0WtX"

// twoKeys returns a gateway's flags for the unrestricted access keys AKIDFIRST and AKIDSECOND.
func twoKeys(t *testing.T) []string {
	file, text := filepath.Join(t.TempDir(), "keys.yaml"), "keys:\n"
	for _, key := range []string{"AKIDFIRST", "AKIDSECOND"} {
		text += "  - {access-key: " + key + ", secret-key: " + twoKeysSecret + key + "}\n"
	}
	must(t, os.WriteFile(file, []byte(text), 0o600))
	return []string{"--auth", "sigv4", "--credentials", file}
}

func signedBy(key string) func(*kinesis.Options) {
	return func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider(key, twoKeysSecret+key, "")
	}
}

func TestStatusNamesAnExhaustedQuota(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "keys.yaml")
	must(t, os.WriteFile(file, []byte(`
tenants: [{name: ads, streams: [`+stream+`], quotas: {write-bytes-per-second: 100}}]
keys: [{access-key: dev, secret-key: s, tenant: ads}]
`), 0o600))
	c := newCluster(t, 1)
	gateway := c.addGateway("--auth", "sigv4", "--credentials", file)
	c.up(t)
	k := proctest.Client(gateway.Endpoint(), &http.Client{Timeout: proctest.MaxWait})
	proctest.CreateStream(t, k, stream, 1)
	history.New().StartLoad(t, k, stream, "load", 1)
	c.awaitFinding(t, "the quota write-bytes-per-second of tenant ads keeps rejecting requests", "raise the quota")
	c.awaitFinding(t, "requests keep failing with ProvisionedThroughputExceededException", "quota")
	c.awaitHealthy(t)
}
