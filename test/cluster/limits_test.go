package cluster

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestLimitsOfManyGateways overloads one shard through two gateways and kills the shard's leader.
// The two leaders together may accept at most twice the limit. Refused records must not be stored,
// and accepted records must be stored once.
func TestLimitsOfManyGateways(t *testing.T) {
	t.Parallel()
	c := startClusterOf(t, 3, []string{"--shard-limits", "aws"})
	second, endpoint := c.startGateway(t, "gateway-2", program, "--http-listen", "")
	second.AwaitReady(t)
	c.createStream(t, stream, 1)
	gateways := []*kinesis.Client{c.client(), clientOf(endpoint, aws.NopRetryer{})}

	h := history.New()
	var accepted, refused atomic.Int64
	put := func(k *kinesis.Client, writer string, n int) {
		entries := make([]types.PutRecordsRequestEntry, 500)
		for i := range entries {
			key, data := fmt.Sprintf("%s-%d", writer, n), fmt.Sprintf("%s %d %d", writer, n, i)
			entries[i] = types.PutRecordsRequestEntry{PartitionKey: &key, Data: []byte(data)}
		}
		for i, err := range h.PutRecords(t.Context(), k, stream, entries) {
			switch {
			case err == nil:
				accepted.Add(1)
			case proctest.Code(err) == "ProvisionedThroughputExceededException":
				refused.Add(1)
				h.Refused(string(entries[i].Data))
			}
		}
	}
	began := time.Now()
	var done sync.WaitGroup
	half := make(chan struct{}, writers)
	for w := range writers {
		done.Go(func() {
			for n := range 40 {
				if n == 20 {
					half <- struct{}{}
				}
				put(gateways[w%2], fmt.Sprintf("w%d", w), n)
			}
		})
	}
	<-half
	c.Named(c.describe(t, stream)[0].Leader).Kill(t)
	done.Wait()
	took := time.Since(began)
	if most := 2 * (1000 + int64(1000*took.Seconds())); accepted.Load() > most {
		t.Errorf("%d records were accepted in %v, by two leaders", accepted.Load(), took)
	}
	if refused.Load() == 0 {
		t.Error("no record was refused, so this test proves nothing")
	}
	t.Logf("%d records accepted and %d refused in %v", accepted.Load(), refused.Load(), took)
	patient := clientOf(c.endpoint, retry.NewStandard(func(o *retry.StandardOptions) { o.MaxAttempts = 20 }))
	history.Report(t, stream, h.Check(history.MustReadAll(t, patient, stream)))
}
