package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/usage"
	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

const usageKeys = `
tenants: [{name: ads, streams: [ads-*]}, {name: finance, streams: [finance-*]}]
keys:
  - {access-key: ADMIN, secret-key: ` + twoKeysSecret + `ADMIN}
  - {access-key: ADS, secret-key: ` + twoKeysSecret + `ADS, tenant: ads}
  - {access-key: FINANCE, secret-key: ` + twoKeysSecret + `FINANCE, tenant: finance, streams: [ads-*]}
`

func TestUsageCoversAllGatewaysAndOutlastsRestarts(t *testing.T) {
	t.Parallel()
	const name, records, size = "ads-clicks", 100, 1000 // the size includes the partition key
	file := filepath.Join(t.TempDir(), "keys.yaml")
	must(t, os.WriteFile(file, []byte(usageKeys), 0o600))
	c := newCluster(t, 3)
	flags := append([]string{"--auth", "sigv4", "--credentials", file}, patientGateway...)
	first, second := c.addGateway(flags...), c.Add(harness.Gateway, "second", flags...)
	c.up(t)
	clientAt := func(g *process, key string) *kinesis.Client {
		return proctest.Client(g.Endpoint(), &http.Client{Timeout: proctest.MaxWait}, signedBy(key))
	}
	run := func(g *process, key string, args ...string) (string, error) {
		operator := &harness.Cluster{Program: program, Env: proctest.ClientEnv(key, twoKeysSecret+key)}
		return operator.Run(t.Context(), append(args, "--endpoint", g.Endpoint())...)
	}
	put := func(g *process, key string) {
		for range records {
			_, err := clientAt(g, key).PutRecord(t.Context(), &kinesis.PutRecordInput{
				StreamName: new(name), PartitionKey: new("k"), Data: []byte(pack.Noise(size - 1)),
			})
			must(t, err)
		}
	}
	proctest.CreateStream(t, clientAt(first, "ADS"), name, 1)
	put(first, "ADS")
	put(second, "ADMIN") // has no tenant
	reader := clientAt(first, "ADS")
	from, err := reader.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{
		StreamName: new(name), ShardId: new("shardId-000000000000"), ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
	})
	must(t, err)
	page, err := reader.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: from.ShardIterator, Limit: new(int32(30))})
	must(t, err)
	_, err = run(second, "FINANCE", "search", name, "--json")
	must(t, err)
	proctest.Eventually(t, func() error {
		metrics, err := second.Get(t.Context(), "/metrics")
		for _, want := range []string{
			`usage_written_bytes_total{stream="ads-clicks",tenant="ads"} 100000`,
			`usage_read_bytes_total{stream="ads-clicks",tenant="finance"} 200000`,
			`usage_stored_bytes{stream="ads-clicks",tenant="ads"} `,
		} {
			if !strings.Contains(metrics, want) {
				return fmt.Errorf("the metrics lack %s: %v", want, err)
			}
		}
		return nil
	})

	put(second, "ADS")
	second.Stop(t, syscall.SIGTERM) // reports its last bytes
	c.Brokers[0].Kill(t)
	c.Brokers[0].StartAndWait(t)
	want := fmt.Sprintf("ads 300000 %d, finance 0 200000, ", len(page.Records)*size)
	proctest.Eventually(t, func() error {
		out, err := run(first, "ADMIN", "usage", "--json")
		if err != nil {
			return err
		}
		var report usage.Report
		must(t, json.Unmarshal([]byte(out), &report))
		got := ""
		for _, r := range report.Tenants {
			got += fmt.Sprintf("%s %d %d, ", r.Tenant, r.WrittenBytes, r.ReadBytes)
		}
		if got != want || len(report.Streams) != 2 || report.Tenants[0].StoredBytes < 200_000 || report.FromMs >= report.ToMs {
			return fmt.Errorf("want %s in %s", want, out)
		}
		return nil
	})
	if _, err := run(first, "ADS", "usage"); err == nil || !strings.Contains(err.Error(), "AccessDenied") {
		t.Errorf("a tenant's key got the usage of all tenants: %v", err)
	}

	c.Brokers[0].Kill(t)
	c.Brokers[1].Kill(t)
	if _, err := run(first, "ADMIN", "usage"); err == nil || !strings.Contains(err.Error(), "the stored bytes may be wrong") {
		t.Errorf("without a quorum, got %v", err)
	}
}

// TestPreviousReleaseGivesNoFalseZeros asks for figures that the previous release does not measure.
func TestPreviousReleaseGivesNoFalseZeros(t *testing.T) {
	before := previousRelease(t)
	t.Parallel()
	c := startClusterFrom(t, before, 3, nil, append([]string{"--allow-faults"}, patientGateway...)...)
	newer, newerEndpoint := c.startGateway(t, "newer-gateway", program, patientGateway...)
	newer.AwaitReady(t)
	c.createStream(t, stream, 1)
	_, err := c.client().PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new("k"), Data: []byte("x")})
	must(t, err)
	operator := &harness.Cluster{Program: program, Env: proctest.ClientEnv("test", "test")}
	run := func(endpoint string, args ...string) string {
		out, err := operator.Run(t.Context(), append(args, "--endpoint", endpoint)...)
		must(t, err)
		return strings.TrimSpace(out)
	}
	for gateway, endpoint := range map[string]string{"older": c.endpoint, "newer": newerEndpoint} {
		if out := run(endpoint, "usage"); !strings.HasSuffix(out, " -") {
			t.Errorf("the %s gateway can't know the growth, but the table is:\n%s", gateway, out)
		}
		if out := run(endpoint, "usage", "--json"); strings.Contains(out, "growthBytes") {
			t.Errorf("the %s gateway can't know the growth, but the JSON is:\n%s", gateway, out)
		}
	}
	run(c.endpoint, "fault", "throttle", stream)
	if out := run(c.endpoint, "fault", "list"); !strings.HasSuffix(out, " -") {
		t.Errorf("the older gateway counts no calls, but the table is:\n%s", out)
	}
}
