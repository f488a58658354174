package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

func TestRedeliverReportsWhatIsStillMissing(t *testing.T) {
	t.Parallel()
	j := &jobs{t: t, node: startIn(t, t.TempDir(), "--transition-delay", "0", "--stream", "s:1")}
	put := func(records ...string) {
		for _, data := range records {
			_, err := proctest.Client(j.endpoint, http.DefaultClient).PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("s"), PartitionKey: new("k"), Data: []byte(data)})
			must(t, err)
		}
	}
	expectLines := func(want ...string) {
		t.Helper()
		var got []string
		objects, _ := filepath.Glob(filepath.Join(j.dir, "buckets", "lake", "part*"))
		for _, path := range objects {
			content, err := os.ReadFile(path)
			must(t, err)
			got = append(got, strings.Fields(string(content))...)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("the bucket has %q, want %q", got, want)
		}
	}
	j.expect(0, ":channel/", "channel create c s --bucket lake --key-template part --freshness 1s")
	put("1", pack.Aggregate("k=2", "k=3"), pack.Aggregate("k=4", "k=no JSON"))
	j.expect(1, "1 dead letter", "channel status c --wait")
	j.expect(1, "still lacks 1 record: 1 failed again (The record is not valid JSON)", "channel redeliver c")
	expectLines("1", "2", "3", "4")
	put("5\n6\n", pack.Aggregate("k=7"))
	j.expect(0, "7 records", "channel status c --wait --accept-loss 1")
	j.expect(0, "has redelivered 0 records", "channel redeliver c --accept-loss 1")
	j.expect(0, "", "stream trim s --before now --yes")
	j.expect(1, "still lacks 1 record: 1 expired from the stream", "channel redeliver c")
	expectLines("1", "2", "3", "4", "5", "6", "7")
}
