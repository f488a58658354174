package oracles

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/stream"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

const (
	kinesalite = `const s = require("kinesalite")({createStreamMs: 0, updateStreamMs: 0})
s.keepAliveTimeout = 0 // or a put can meet a closing connection
s.listen(0, "127.0.0.1", () => console.log("http://127.0.0.1:" + s.address().port))`

	mirrored, leaseTable = "orders", "billing"
)

// mirroring is a node that mirrors a stream of kinesalite and a lease table of dynalite. kinesalite has AWS's layout
// of sequence numbers. Five shards share a counter that starts at 0, so the counters in a shard have gaps.
type mirroring struct {
	*cluster.Cluster
	node           *cluster.Node
	source, mirror *kinesis.Client
	tables         server // of the source
	history        *history.History
}

func TestMirrorOfKinesalite(t *testing.T) {
	if installed == "" {
		t.Skip("run make test-outside ONLY=oracles")
	}
	m := startMirroring(t)
	m.copyUnderLoad(t)
	t.Run("iterators", m.checkIterators)
	t.Run("leases", m.checkLeases)

	m.command(t, "mirror", "promote", mirrored, "--yes", "--accept-loss", "unfenced")
	load := m.history.StartLoad(t, m.mirror, mirrored, "promoted", 2)
	m.history.AwaitMore(t, 50)
	load.NoErrors(t)
	m.history.VerifyAsConsumer(t, m.mirror, mirrored)
}

func startMirroring(t *testing.T) *mirroring {
	streams := start(t, "kinesalite", "node", "-e", kinesalite)
	m := &mirroring{Cluster: cluster.New(t, program), tables: start(t, "dynalite", "node", "-e", dynalite), history: history.New()}
	role := fmt.Sprintf(`{arn: "arn:aws:iam::000000000000:role/lite", access-key: dev, secret-key: dev, region: us-east-1, `+
		`kinesis: {endpoint: %q, leases-endpoint: %q, streams: [%s]}}`, streams.url, m.tables.url, mirrored)
	m.BrokerFlags, m.Env = cluster.SmallDisk, proctest.ClientEnv("dev", "dev")
	m.node = m.Add(cluster.Dev, "mirror", "--delivery-roles", proctest.SourceRoles(t, streams.url, role))
	m.node.StartAndWait(t)
	client := &http.Client{Timeout: proctest.MaxWait}
	m.source, m.mirror = proctest.Client(streams.url, client), proctest.Client(m.node.Endpoint(), client)

	proctest.CreateStream(t, m.source, mirrored, 3)
	m.tables.must("CreateTable", `{"TableName":"`+leaseTable+`","BillingMode":"PAY_PER_REQUEST",
		"AttributeDefinitions":[{"AttributeName":"leaseKey","AttributeType":"S"}],"KeySchema":[{"AttributeName":"leaseKey","KeyType":"HASH"}]}`)
	m.tables.settle(leaseTable)
	return m
}

// command runs a command at the mirror's node, and returns its JSON.
func (m *mirroring) command(t *testing.T, args ...string) []byte {
	t.Helper()
	out, err := m.Run(t.Context(), append(args, "--endpoint", m.node.Endpoint(), "--json")...)
	testkit.Must(t, err)
	return []byte(out)
}

// copyUnderLoad reshards the source before the mirror exists, while it runs, and while its node is dead.
func (m *mirroring) copyUnderLoad(t *testing.T) {
	load := m.history.StartLoad(t, m.source, mirrored, "source", 0)
	load.Every(100*time.Millisecond, func(batch int) {
		entries := make([]types.PutRecordsRequestEntry, 20)
		for i := range entries {
			entries[i].PartitionKey, entries[i].Data = new(fmt.Sprintf("schlüssel-%d-%d", batch%5, i)), fmt.Appendf(nil, "\x00\xff%d-%d", batch, i)
		}
		_ = load.Put(entries...) // NoErrors reports the error
	})
	split := func(shard uint32, at string) {
		m.history.AwaitMore(t, 100)
		proctest.Split(t, m.source, mirrored, stream.ShardName(shard), at)
	}
	merge := func(left, right uint32) {
		m.history.AwaitMore(t, 100)
		proctest.Merge(t, m.source, mirrored, stream.ShardName(left), stream.ShardName(right))
	}
	split(0, "50000000000000000000000000000000000000") // makes 3 and 4
	m.command(t, "mirror", "create", mirrored, "--role", "lite", "--leases", leaseTable, "--poll", "200ms")
	merge(4, 1)   // makes 5
	split(3, "2") // makes 6, which stays empty, and 7
	m.command(t, "mirror", "status", mirrored, "--wait")

	m.node.Kill(t)
	split(5, "150000000000000000000000000000000000000") // makes 8 and 9
	merge(6, 7)                                         // makes 10
	merge(10, 8)                                        // makes 11
	m.node.StartAndWait(t)
	m.command(t, "mirror", "status", mirrored, "--wait")
	m.history.AwaitMore(t, 100)
	load.NoErrors(t)

	m.command(t, "mirror", "status", mirrored, "--wait")
	records, err := history.CompareMirror(t.Context(), m.source, m.mirror, mirrored, time.Time{})
	testkit.Must(t, err)
	m.history.VerifyAsConsumer(t, m.mirror, mirrored)
	var status mirrorcheck.Mirror
	testkit.Must(t, json.Unmarshal(m.command(t, "mirror", "status", mirrored), &status))
	if status.State != mirrorcheck.MirrorCopying || status.Gaps != 0 {
		t.Fatalf("the status is %+v, want COPYING without gaps", status)
	}
	t.Logf("%d records in %d shards are equal", records, len(proctest.Shards(t, m.mirror, mirrored)))
}

// numbers returns the sequence numbers of a shard's records at the source.
func (m *mirroring) numbers(t *testing.T, shard types.Shard) (numbers []string) {
	reads, err := history.ReadShard(t.Context(), m.source, &kinesis.GetShardIteratorInput{
		StreamName: new(mirrored), ShardId: shard.ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
	})
	testkit.Must(t, err)
	for _, r := range reads {
		numbers = append(numbers, r.SequenceNumber)
	}
	return numbers
}

func parse(t *testing.T, number string) stream.SequenceNumber {
	n, err := stream.ParseSequence(number)
	testkit.Must(t, err)
	return n.SequenceNumber
}

// around returns a sequence number, and those that differ from it by one count or one second.
func around(t *testing.T, number string) []string {
	n := parse(t, number)
	previous, next, earlier, later := n, n, n, n
	previous.Counter, next.Counter, earlier.Arrival, later.Arrival = max(n.Counter, 1)-1, n.Counter+1, n.Arrival-1, n.Arrival+1
	return []string{number, previous.String(), next.String(), earlier.String(), later.String()}
}

// checkIterators requires that iterators start at the same record in both streams, also at numbers that no record has.
func (m *mirroring) checkIterators(t *testing.T) {
	first := func(k *kinesis.Client, in *kinesis.GetShardIteratorInput) string {
		iterator, err := k.GetShardIterator(t.Context(), in)
		testkit.Must(t, err)
		out, err := k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: iterator.ShardIterator, Limit: new(int32(1))})
		if testkit.Must(t, err); len(out.Records) == 0 {
			return "the end"
		}
		return *out.Records[0].SequenceNumber
	}
	var compared, gaps int
	for _, shard := range proctest.Shards(t, m.source, mirrored) {
		numbers, starts := m.numbers(t, shard), []string{*shard.SequenceNumberRange.StartingSequenceNumber}
		if end := shard.SequenceNumberRange.EndingSequenceNumber; end != nil {
			starts = append(starts, *end)
		}
		if len(numbers) > 0 {
			starts = slices.Concat(starts, around(t, numbers[0]), around(t, numbers[len(numbers)-1]))
		}
		for i := 1; i < len(numbers); i++ {
			if parse(t, numbers[i]).Counter > parse(t, numbers[i-1]).Counter+1 {
				starts, gaps = slices.Concat(starts, around(t, numbers[i-1]), around(t, numbers[i])), gaps+1
				break // one is enough, because kinesalite's reads are slow
			}
		}
		for _, number := range starts {
			for _, kind := range []types.ShardIteratorType{types.ShardIteratorTypeAtSequenceNumber, types.ShardIteratorTypeAfterSequenceNumber} {
				in := &kinesis.GetShardIteratorInput{StreamName: new(mirrored), ShardId: shard.ShardId, ShardIteratorType: kind, StartingSequenceNumber: &number}
				if got, want := first(m.mirror, in), first(m.source, in); got != want {
					t.Fatalf("%s %s of %s starts at %s, and at %s in the source", kind, number, *shard.ShardId, got, want)
				}
				compared++
			}
		}
	}
	if t.Logf("%d iterators are equal, around %d gaps", compared, gaps); gaps == 0 {
		t.Error("the test proves nothing without gaps between the counters")
	}
}

// checkLeases requires that the lag of a copied table counts records, and not the distance between counters.
func (m *mirroring) checkLeases(t *testing.T) {
	for _, percent := range []int{0, 60} {
		var want uint64
		for _, shard := range proctest.Shards(t, m.source, mirrored) {
			checkpoint := "SHARD_END"
			if numbers := m.numbers(t, shard); shard.SequenceNumberRange.EndingSequenceNumber == nil {
				at := len(numbers) * percent / 100
				checkpoint, want = numbers[at], want+uint64(len(numbers)-1-at)
			}
			m.tables.must("PutItem", encode(object{"TableName": leaseTable, "Item": object{
				"leaseKey": object{"S": shard.ShardId}, "checkpoint": object{"S": checkpoint}, "checkpointSubSequenceNumber": object{"N": "0"},
				"leaseOwner": object{"S": "w1"}, "leaseCounter": object{"N": fmt.Sprint(percent)},
			}}))
		}
		proctest.Eventually(t, func() error {
			var out struct{ Consumers []lag.Consumer }
			testkit.Must(t, json.Unmarshal(m.command(t, "consumers", "list"), &out))
			c := slices.DeleteFunc(out.Consumers, func(n lag.Consumer) bool { return n.Kind == lag.MirrorKind })
			if len(c) != 1 || c[0].Name != leaseTable || c[0].Stream != mirrored || c[0].Workers != 0 || c[0].Lag == nil || c[0].Lag.Records != want {
				return fmt.Errorf("the consumers are %s, want %s without workers and %d records behind", encode(c), leaseTable, want)
			}
			return nil
		})
	}

	m.tables.must("DeleteItem", encode(object{"TableName": leaseTable, "Key": object{"leaseKey": object{"S": stream.ShardName(0)}}}))
	m.command(t, "mirror", "release", mirrored, leaseTable)
	scan := encode(object{"TableName": leaseTable})
	got, want := server{t, "the mirror", m.node.Endpoint()}.must("Scan", scan)["Items"], m.tables.must("Scan", scan)["Items"]
	for _, item := range want.([]any) {
		delete(item.(object), "leaseOwner")
	}
	sortList(got)
	if sortList(want); encode(got) != encode(want) {
		t.Errorf("the released table has\n%s\nwant the source's items without owners:\n%s", encode(got), encode(want))
	}
}
