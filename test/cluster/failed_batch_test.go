package cluster

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	harness "shardstream/test/harness/cluster"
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
			c := startCluster(t, 3, "--failed-batch-status", "503", "--request-timeout", "3s")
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

func TestFailedBatchStatusOfDev(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "config.yaml")
	must(t, os.WriteFile(config, []byte("failed-batch-status: 503\n"), 0o600))
	for name, tt := range map[string]struct {
		flags, env []string
		fails      bool
	}{
		"default":     {},
		"environment": {env: []string{"SHARDSTREAM_FAILED_BATCH_STATUS=503"}, fails: true},
		"config file": {flags: []string{"--config", config}, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 0)
			dev := c.Add(harness.Dev, "dev", tt.flags...)
			dev.Env, c.endpoint = tt.env, dev.Endpoint()
			dev.StartAndWait(t)
			c.createStream(t, stream, 1)
			c.OperatorEnv = proctest.ClientEnv("dev", "dev")
			_, err := c.Run(t.Context(), "fault", "internal-error", stream, "--rate", "1", "--for", "10m", "--endpoint", c.endpoint)
			must(t, err)

			out, err := c.client().PutRecords(t.Context(), numberedBatch(2))
			switch {
			case tt.fails && proctest.Code(err) != "ServiceUnavailable":
				t.Errorf("got %v, want ServiceUnavailable", err)
			case !tt.fails && (err != nil || *out.FailedRecordCount != 2):
				t.Errorf("got %+v, %v, want two failed records", out, err)
			}
		})
	}
}
