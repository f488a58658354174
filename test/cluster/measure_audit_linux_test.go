package cluster

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// TestMeasureAudit compares the CPU time of two gateways, of which one has an audit log. Both get the same calls in turns.
// Each call puts SHARDSTREAM_RECORDS records. The default is one, for which the log's share is largest.
func TestMeasureAudit(t *testing.T) {
	if os.Getenv("SHARDSTREAM_MEASURE") == "" {
		t.Skip("set SHARDSTREAM_MEASURE to run this")
	}
	const interval = 10 * time.Minute // of the log's entries
	entry := types.PutRecordsRequestEntry{PartitionKey: new("k"), Data: make([]byte, 200)}
	records := slices.Repeat([]types.PutRecordsRequestEntry{entry}, proctest.Count(t, "SHARDSTREAM_RECORDS", 1))
	streams, keys := 1000, 100
	if !form.Long() {
		streams, keys = 10, 10
	}
	file, text := filepath.Join(t.TempDir(), "keys.yaml"), "keys:\n"
	for key := range keys {
		text += fmt.Sprintf("  - {access-key: KEY%d, secret-key: %sKEY%[1]d}\n", key, twoKeysSecret)
	}
	must(t, os.WriteFile(file, []byte(text), 0o600))
	c := newCluster(t, 1)
	flags := append([]string{"--auth", "sigv4", "--credentials", file}, patientGateway...)
	gateways := []*process{c.addGateway(flags...), c.Add(harness.Gateway, "audited", append(flags, "--audit-log", file+".log")...)}
	c.up(t)

	connections := &http.Client{Timeout: proctest.MaxWait, Transport: &http.Transport{MaxIdleConnsPerHost: keys}}
	asEachKey := func(work func(key int, clients [2]*kinesis.Client)) {
		var workers sync.WaitGroup
		for key := range keys {
			sign := signedBy(fmt.Sprint("KEY", key))
			clients := [2]*kinesis.Client{
				proctest.Client(gateways[0].Endpoint(), connections, sign), proctest.Client(gateways[1].Endpoint(), connections, sign),
			}
			workers.Go(func() { work(key, clients) })
		}
		workers.Wait()
	}
	asEachKey(func(key int, clients [2]*kinesis.Client) {
		for i := key; i < streams; i += keys {
			proctest.CreateStream(t, clients[0], fmt.Sprint("stream-", i), 1)
		}
	})
	// putToAll lets each key put to each stream, and returns the CPU seconds of the gateways.
	putToAll := func() (plain, audited float64) {
		cpu := func(g *process) float64 {
			used, _, err := proctest.Usage(g.Cmd.Process.Pid)
			must(t, err)
			return used.Seconds()
		}
		plain, audited = cpu(gateways[0]), cpu(gateways[1])
		asEachKey(func(key int, clients [2]*kinesis.Client) {
			for i := range streams {
				in := &kinesis.PutRecordsInput{StreamName: new(fmt.Sprint("stream-", (i+key)%streams)), Records: records}
				for turn := range clients {
					if _, err := clients[(turn+key)%2].PutRecords(t.Context(), in); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})
		return cpu(gateways[0]) - plain, cpu(gateways[1]) - audited
	}
	began := time.Now()
	firstPlain, firstAudited := putToAll()
	passes := max(1, interval.Seconds()/time.Since(began).Seconds())
	laterPlain, laterAudited := putToAll()
	t.Logf("%d puts with an entry each: %.2f s of CPU time without the log, and %.2f s with it", streams*keys, firstPlain, firstAudited)
	t.Logf("the same puts again: %.2f s and %.2f s", laterPlain, laterAudited)
	ratio := (firstAudited + (passes-1)*laterAudited) / (firstPlain + (passes-1)*laterPlain)
	t.Logf("over %v at this rate, the log costs %.1f %% of the CPU time", interval, 100*(ratio-1))
}
