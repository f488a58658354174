package cluster

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

func numberedBatch(size int) *kinesis.PutRecordsInput {
	in := &kinesis.PutRecordsInput{StreamName: new(stream)}
	for i := range size {
		in.Records = append(in.Records, types.PutRecordsRequestEntry{PartitionKey: new(fmt.Sprint(i)), Data: fmt.Append(nil, i)})
	}
	return in
}

// TestSDKStoresAFailedBatchOnce puts a batch while two of three brokers are away. The producer relies on its SDK's
// default retries. A leader may already have the first attempt, and commit it when the brokers return.
func TestSDKStoresAFailedBatchOnce(t *testing.T) {
	t.Parallel()
	for _, f := range []fault{killed, paused} {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 3, "--request-timeout", "3s")
			c.createStream(t, stream, shards)
			c.awaitHealthy(t)
			away := c.Brokers[1:]
			for _, n := range away {
				f.begin(n, t)
			}
			client := &http.Client{Timeout: proctest.MaxWait}
			endOutage := smithyhttp.ClientDoFunc(func(r *http.Request) (*http.Response, error) {
				response, err := client.Do(r)
				must(t, err)
				if away != nil && response.StatusCode != http.StatusServiceUnavailable {
					t.Errorf("the first attempt got status %d", response.StatusCode)
				}
				for _, n := range away {
					f.end(n, t)
				}
				away = nil
				c.awaitHealthy(t)
				return response, nil
			})
			defaultRetries := func(o *kinesis.Options) { o.Retryer = retry.NewStandard() }
			batch := numberedBatch(500)
			_, err := proctest.Client(c.endpoint, endOutage, defaultRetries).PutRecords(t.Context(), batch)
			must(t, err)

			copies := map[string]int{}
			for _, r := range history.MustReadAll(t, proctest.Retrying(c.client()), stream) {
				copies[r.Value]++
			}
			for _, r := range batch.Records {
				if n := copies[string(r.Data)]; n != 1 {
					t.Fatalf("record %s is stored %d times", r.Data, n)
				}
			}
		})
	}
}
