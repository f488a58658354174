package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/stream"
	"shardstream/test/harness/history"
)

// These are AWS's responses for a stream without a policy or consumers.
const noPolicy, noConsumers = `{"Policy":"{}"}`, `{"Consumers":[]}`

func summaryOfOrders(created int64) string {
	return fmt.Sprintf(`{"StreamDescriptionSummary":{"StreamARN":"%sorders","StreamStatus":"ACTIVE","StreamCreationTimestamp":%d,
		"RetentionPeriodHours":24}}`, streamARNs, created)
}

// renewingSource serves one shard with these records. An iterator is an index.
func renewingSource(t *testing.T, created int64, numbers []string) (endpoint string) {
	arrival := time.Now().Unix() - 60
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ StartingSequenceNumber, ShardIterator string }
		_ = json.NewDecoder(r.Body).Decode(&in) // a wrong request finds no answer
		switch _, op, _ := strings.Cut(r.Header.Get("X-Amz-Target"), "."); op {
		case "DescribeStreamSummary":
			fmt.Fprint(w, summaryOfOrders(created))
		case "GetResourcePolicy":
			fmt.Fprint(w, noPolicy)
		case "ListStreamConsumers":
			fmt.Fprint(w, noConsumers)
		case "ListShards":
			fmt.Fprintf(w, `{"Shards":[{"ShardId":%q,"HashKeyRange":{"StartingHashKey":"0","EndingHashKey":"%v"},
				"SequenceNumberRange":{"StartingSequenceNumber":"%v"}}]}`, shard0, stream.MaxHashKey, stream.StartSequence(0, created))
		case "GetShardIterator":
			fmt.Fprintf(w, `{"ShardIterator":"%d"}`, max(0, slices.Index(numbers, in.StartingSequenceNumber)))
		case "GetRecords":
			from, _ := strconv.Atoi(in.ShardIterator)
			var records []string
			for _, n := range numbers[from:] {
				records = append(records, fmt.Sprintf(`{"SequenceNumber":%q,"ApproximateArrivalTimestamp":%d,"PartitionKey":"k","Data":"eA=="}`, n, arrival))
			}
			fmt.Fprintf(w, `{"Records":[%s],"MillisBehindLatest":0,"NextShardIterator":"%d"}`, strings.Join(records, ","), len(numbers))
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// TestMirrorKeepsRenewedNumbers_M2 follows a shard whose numbers get a new second of creation, and start again with
// their counter, as those of AWS do about once a day. The source's clock is ahead at the last renewal.
func TestMirrorKeepsRenewedNumbers_M2(t *testing.T) {
	t.Parallel()
	now := time.Now().Unix()
	created := now - 365*24*3600
	var numbers []string
	for _, renewed := range []int64{now - 25*3600, now - 3600, now + 240} {
		for _, counter := range []uint64{0, 700, 701} {
			numbers = append(numbers, stream.SequenceNumber{Created: renewed, Counter: counter, Arrival: renewed + 1}.String())
		}
	}
	m := startMirrorSite(t, renewingSource(t, created, numbers))
	m.mirror("orders")
	m.catchUp("orders")
	m.Kill(t)
	m.StartAndWait(t)
	for i, number := range numbers {
		for kind, want := range map[types.ShardIteratorType][]string{"AT_SEQUENCE_NUMBER": numbers[i:], "AFTER_SEQUENCE_NUMBER": numbers[i+1:]} {
			at, err := m.k.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{
				StreamName: new("orders"), ShardId: new(shard0), ShardIteratorType: kind, StartingSequenceNumber: &number,
			})
			must(t, err)
			page, err := m.k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: at.ShardIterator})
			must(t, err)
			if !slices.EqualFunc(page.Records, want, func(r types.Record, n string) bool { return *r.SequenceNumber == n }) {
				t.Errorf("%s %s: got %d records, want %v", kind, number, len(page.Records), want)
			}
		}
	}

	last := numbers[len(numbers)-1]
	must(t, lacks(m.run("mirror promote orders --force --yes --accept-loss unfenced"), last))
	if next := *m.put("orders", "new", 1)[0].SequenceNumber; last >= next {
		t.Errorf("the last copied record has the number %s, and a new record has %s", last, next)
	}
}

// TestCheckpointAboveAPromotedShard_M6 uses a number that the source has issued a day after the promotion.
func TestCheckpointAboveAPromotedShard_M6(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders")
	m := startMirrorSite(t, source.Endpoint())
	source.put("orders", "copied", 3)
	m.mirror("orders")
	m.awaitRecords("orders", 3)
	m.promote("orders", "--force --accept-loss unfenced")
	m.put("orders", "own", 2)
	readAfter := func(number, library string) ([]history.Read, error) {
		k := client(m.Endpoint(), kinesis.WithAPIOptions(middleware.AddUserAgentKey(library)))
		return history.ReadShard(t.Context(), k, &kinesis.GetShardIteratorInput{
			StreamName: new("orders"), ShardId: new(shard0), ShardIteratorType: "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber: &number,
		})
	}

	tomorrow := time.Now().Unix() + 24*3600
	above := stream.SequenceNumber{Created: tomorrow, Counter: 700, Arrival: tomorrow}.String()
	if got, err := readAfter(above, "any-program"); len(got) != 2 || err != nil {
		t.Errorf("got %d records and %v, want the 2 new records", len(got), err)
	}
	const kcl = "amazon-kinesis-client-library-java"
	_, err := readAfter(above, kcl)
	_, advice, _ := strings.Cut(fmt.Sprint(err), "set the checkpoint to ")
	safe := strings.TrimSuffix(advice, ".")
	got, again := readAfter(safe, kcl)
	if len(got) != 2 || again != nil || got[0].SequenceNumber <= safe {
		t.Errorf("the KCL got %v, and at the advised checkpoint %d records and %v", err, len(got), again)
	}
}
