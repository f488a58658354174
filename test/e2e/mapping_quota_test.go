package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

func TestMappingsKeepToTheQuotasOfTheirStreams(t *testing.T) {
	t.Parallel()
	failing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Amz-Function-Error", "Unhandled")
	}))
	t.Cleanup(failing.Close)
	n, write := startSigned(t, "--stream", "orders,large,failed", "--function", "f="+failing.URL, "--transition-delay", "0s")
	setQuotas := func(stored, rate string) {
		write(fmt.Sprintf(`keys: [{access-key: ROOT, secret-key: s}]
tenants:
  - {name: a, streams: [orders, failed], quotas: {mappings: 1, stored-bytes: %s}}
  - {name: b, streams: [large], quotas: {read-bytes-per-second: %s}}
`, stored, rate))
	}
	setQuotas("1", "1")
	k := client(n.endpoint, once, func(o *kinesis.Options) { o.Credentials = credentials.NewStaticCredentialsProvider("ROOT", "s", "") })
	put := func(stream string) string {
		_, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: &stream, PartitionKey: new("k"), Data: make([]byte, 1000)})
		return fmt.Sprint(err)
	}
	await := func(want string, get func() string) {
		t.Helper()
		proctest.Eventually(t, func() error {
			if got := get(); !strings.Contains(got, want) {
				return fmt.Errorf("want %s in %s", want, got)
			}
			return nil
		})
	}
	await("<nil>", func() string { return put("large") })
	await("stored-bytes", func() string { return put("orders") })

	l := lambda{t, n.endpoint, "ROOT"}
	from := func(stream string) string {
		return `,"StartingPosition":"TRIM_HORIZON","MaximumRetryAttempts":0,"EventSourceArn":"` + streamARNs + stream + `"`
	}
	held := uuidOf(l.expect(l.create(from("orders")+failuresTo("arn:aws:sqs:us-east-1:000000000000:failed")), "202 "))
	slowed := uuidOf(l.expect(l.create(from("large")), "202 "))
	l.expect(l.create(from("failed")), "429 ", "its quota mappings is 1")
	describe := func(id string) func() string {
		return func() string {
			cmd := exec.CommandContext(t.Context(), program, "mapping", "describe", id, "--endpoint", n.endpoint)
			cmd.Env = proctest.ClientEnv("ROOT", "s")
			out, err := cmd.CombinedOutput()
			return fmt.Sprint(string(out), err)
		}
	}
	await("its quota stored-bytes is 1", describe(held))
	await("waits for its tenant's quota read-bytes-per-second", describe(slowed))
	l.expect(describe(held)()+describe(slowed)(), "!has discarded")
	setQuotas("1GiB", "1MiB")
	await("has discarded", describe(held))
	await("has discarded", describe(slowed))
}
