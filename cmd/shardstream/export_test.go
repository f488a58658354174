package main

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"pgregory.net/rapid"

	"shardstream/cmd/internal/sdk"
	"shardstream/internal/payload"
	"shardstream/test/harness/form"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

// outputOf runs a command line that must succeed, and returns its stdout.
func outputOf(t *testing.T, stdin, line string) string {
	t.Helper()
	status, stdout, stderr := runCLI(t, stdin, strings.Fields(line)...)
	if status != exitOK {
		t.Fatalf("%s: status %d: %s", line, status, stderr)
	}
	return stdout
}

func clientOf(t *testing.T, n *devNode) *kinesis.Client {
	k, err := sdk.Connect(t.Context(), sdk.Target{Endpoint: n.endpoint, Region: "us-east-1"})
	must(t, err)
	return k
}

// recordsByKey holds the data of each partition key's records, in order.
type recordsByKey map[string][]string

func (r recordsByKey) add(key, data string) { r[key] = append(r[key], data) }

// readByKey reads a stream without the code that exports it.
func readByKey(t *testing.T, k *kinesis.Client, name string) recordsByKey {
	got := recordsByKey{}
	for _, shard := range proctest.Shards(t, k, name) {
		start, err := k.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{
			StreamName: &name, ShardId: shard.ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
		})
		must(t, err)
		for iterator, more := start.ShardIterator, true; more; {
			page, err := k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: iterator})
			must(t, err)
			for _, r := range page.Records {
				got.add(*r.PartitionKey, string(r.Data))
			}
			iterator, more = page.NextShardIterator, len(page.Records) > 0
		}
	}
	return got
}

// Random records of every kind cross a reshard, an export and an import into a stream with other shards.
func TestExportsRoundTrip(t *testing.T) {
	n := startNode(t, "--stream=source:1,tailed:3,searched:3", "--transition-delay=0")
	t.Setenv("SHARDSTREAM_ENDPOINT", n.endpoint)
	k := clientOf(t, n)
	for _, name := range []string{"source", "tailed", "searched"} {
		outputOf(t, "", "stream record-size "+name+" 10MiB")
	}
	seed := int(proctest.Seed(t))
	draw := func(g *rapid.Generator[string]) string {
		seed++
		return g.Example(seed)
	}
	keys := rapid.OneOf(rapid.SampledFrom([]string{"a", "b", " ", "\"\n", strings.Repeat("ü", 256)}), rapid.StringN(1, 256, -1))
	data := rapid.OneOf(
		rapid.SampledFrom([]string{"", "aGk=", "null", "\ufeff\ufffd\u2028", `{"shardId":"x","data":"y"}`}),
		rapid.String(),
		rapid.StringMatching(`([{}" \\a]*(\n|\r\n|\r))+`),
		rapid.Map(rapid.SliceOf(rapid.Byte()), func(b []byte) string { return string(b) }),
	)
	deaggregated := recordsByKey{}
	put := func(key, data string) {
		_, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("source"), PartitionKey: &key, Data: []byte(data)})
		must(t, err)
	}
	putPlain := func(key, data string) {
		put(key, data)
		deaggregated.add(key, data)
	}
	for i := range 200 {
		if i == 100 {
			proctest.Split(t, k, "source", "shardId-000000000000", "170141183460469231731687303715884105728")
		}
		putPlain(draw(keys), draw(data))
		// The import of a search compresses the data again, so only its own encoder gives the same bytes.
		putPlain(draw(keys), string(payload.Gzip([]byte(draw(data)))))
		first, second := draw(data), draw(data)
		put("a", pack.Aggregate("a="+first, "only in aggregates="+second))
		deaggregated.add("a", first)
		deaggregated.add("only in aggregates", second)
	}
	if form.Long() {
		putPlain("a", strings.Repeat("\xff", sdk.MaxRecord))
		putPlain("a", strings.Repeat("\x00", sdk.MaxRecord)) // the longest possible line
	}
	putPlain("a", "")

	check := func(export, target string, want recordsByKey) {
		outputOf(t, outputOf(t, "", export), "put --format export "+target)
		if got := readByKey(t, k, target); !maps.EqualFunc(got, want, slices.Equal) {
			t.Errorf("%s:\n got %.40q\nwant %.40q", export, got, want)
		}
	}
	check("tail source --json --from trim-horizon --no-follow", "tailed", deaggregated)
	check("search source --json", "searched", deaggregated)
}

func TestTruncatedExportSaysWhatWasStored(t *testing.T) {
	t.Setenv("SHARDSTREAM_ENDPOINT", startNode(t, "--stream=source:1,copy:1").endpoint)
	outputOf(t, "a\nb\nc\n", "put source")
	export := outputOf(t, "", "search source --json")
	status, _, stderr := runCLI(t, export[:len(export)-4], "put", "copy", "--format", "export", "--quiet")
	if status != exitFailure || !strings.Contains(stderr, "line 3: not put: the file is truncated") ||
		!strings.Contains(stderr, "1 of 3 records could not be put") {
		t.Errorf("status %d: %s", status, stderr)
	}
	expectCLI(t, "search copy --quiet", exitOK, "^a\nb\n$")
}
