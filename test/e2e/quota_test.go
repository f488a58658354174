package e2e

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

// TestTenantAddedToARunningNode checks that quotas count what the tenant had before, and hold under
// concurrent calls.
func TestTenantAddedToARunningNode(t *testing.T) {
	t.Parallel()
	n, write := startSigned(t, "--stream", "orders:2")
	c := client(n.endpoint, once, func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider("AKIDWRITER", "writer", "")
	})
	write(`
tenants: [{name: a, streams: [orders*], quotas: {shards: 8, stored-bytes: 1KiB}}]
keys: [{access-key: AKIDWRITER, secret-key: writer, tenant: a}]
...
`)
	proctest.Eventually(t, func() error {
		_, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: aws.String("orders"), PartitionKey: aws.String("k"), Data: []byte(pack.Noise(1024))})
		if !strings.Contains(fmt.Sprint(err), "its quota stored-bytes is 1024") {
			return fmt.Errorf("a put above the quota: %v", err)
		}
		return nil
	})
	var created atomic.Int32
	var wg sync.WaitGroup
	for i := range 10 {
		wg.Go(func() {
			_, err := c.CreateStream(t.Context(), &kinesis.CreateStreamInput{StreamName: aws.String(fmt.Sprint("orders-", i)), ShardCount: aws.Int32(2)})
			if err == nil {
				created.Add(1)
			} else if !strings.Contains(err.Error(), "LimitExceededException: Quota exceeded for tenant a: its quota shards is 8, and this request needs a total of 10.") {
				t.Error(err)
			}
		})
	}
	if wg.Wait(); created.Load() != 3 {
		t.Errorf("created %d streams, want 3", created.Load())
	}
}
