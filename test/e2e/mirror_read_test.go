package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/stream"
	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestMirrorAsClientsSeeIt asks a source and its mirrors the same questions.
func TestMirrorAsClientsSeeIt(t *testing.T) {
	t.Parallel()
	const key = "alias/aws/kinesis"
	keyring := filepath.Join(t.TempDir(), "keyring.yaml")
	succeeds(t, "keyring", "init", keyring)
	source := startSite(t, "--stream", "orders,since:2,latest:2,secret:2")
	m := startMirrorSite(t, source.Endpoint(), "--kms-keyring", keyring, "--default-compression", "off")

	source.put("orders", "a", 10)
	source.put("since", "old", 10)
	source.put("latest", "old", 10)
	source.put("secret", "hidden", 20)
	times := []time.Time{nextSecond()}
	source.put("orders", "b", 10)
	source.put("since", "new", 20)
	proctest.Split(t, source.k, "orders", shard0, middleHash)
	source.put("orders", "c", 20)
	times = append(times, nextSecond())
	proctest.Merge(t, source.k, "orders", stream.ShardName(1), stream.ShardName(2))
	source.put("orders", "d", 10)
	times = append(times, nextSecond())

	m.mirror("orders")
	m.mirror("since", "--from", times[0].Format(time.RFC3339))
	m.mirror("latest", "--from latest")
	m.mirror("secret", "--kms-key", key)
	m.mirror("merged", "--source orders --from", times[2].Format(time.RFC3339))
	source.put("latest", "new", 20)
	last := source.put("orders", "e", 5)
	for name, records := range map[string]int{"orders": 55, "since": 20, "latest": 20, "secret": 20, "merged": 5} {
		m.awaitRecords(name, records)
	}
	m.equals(source, "orders", time.Time{}, 55)

	t.Run("from", func(t *testing.T) {
		m := m.in(t)
		m.equals(source, "since", times[0], 20)
		m.equals(source, "latest", times[2], 20)
		reads := history.ReadFrom(t, m.k, "merged", &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}).Values()
		if shards := proctest.Shards(t, m.k, "merged"); len(shards) != 1 || len(reads) != 5 || reads[0].SequenceNumber != *last[0].SequenceNumber {
			t.Errorf("a mirror that begins after the merge has %d shards, and %v", len(shards), reads)
		}
	})
	t.Run("kms-key", func(t *testing.T) {
		m.in(t).equals(source, "secret", time.Time{}, 20)
		awaitStream(t, m.k, "secret", types.EncryptionTypeKms)
		if holds(t, m.Dir, "hidden-0-") || !holds(t, m.Dir, "new-0-") {
			t.Error("only the mirrors without a key should have plaintext on the disk")
		}
	})
	t.Run("iterators", func(t *testing.T) { compareIterators(source.in(t), m.in(t)) })
	t.Run("filters", func(t *testing.T) { compareFilters(source.in(t), m.in(t), times) })
	t.Run("subscriptions", func(t *testing.T) { compareSubscriptions(source.in(t), m.in(t)) })
	t.Run("changes", func(t *testing.T) { refuseChanges(source.in(t), m.in(t)) })
}

var nextSecond = proctest.NextSecond

// compareIterators starts at and after records, at their times, and a millisecond later.
func compareIterators(source, m *mirrorSite) {
	t := m.t
	read := func(s *mirrorSite, in kinesis.GetShardIteratorInput) []history.Read {
		in.StreamName = new("orders")
		reads, err := history.ReadShard(t.Context(), s.k, &in)
		must(t, err)
		return reads
	}
	compare := func(in kinesis.GetShardIteratorInput, from any) {
		if want, got := read(source, in), read(m, in); !slices.Equal(want, got) {
			t.Fatalf("%s %s %v: the source returns %v, and the mirror %v", *in.ShardId, in.ShardIteratorType, from, want, got)
		}
	}
	numbers := []types.ShardIteratorType{types.ShardIteratorTypeAtSequenceNumber, types.ShardIteratorTypeAfterSequenceNumber}
	all := history.ReadFrom(t, source.k, "orders", &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}).Reads
	for part := range slices.Chunk(all, form.Size(9, 1)) {
		r := part[len(part)-1]
		for _, kind := range numbers {
			compare(kinesis.GetShardIteratorInput{ShardId: &r.ShardID, ShardIteratorType: kind, StartingSequenceNumber: &r.SequenceNumber}, r.SequenceNumber)
		}
		for _, at := range []time.Time{r.Arrived, r.Arrived.Add(time.Millisecond)} {
			compare(kinesis.GetShardIteratorInput{ShardId: &r.ShardID, ShardIteratorType: types.ShardIteratorTypeAtTimestamp, Timestamp: &at}, at)
		}
	}
	for _, shard := range proctest.Shards(t, source.k, "orders") {
		for _, number := range []*string{shard.SequenceNumberRange.StartingSequenceNumber, shard.SequenceNumberRange.EndingSequenceNumber} {
			for _, kind := range numbers {
				if number != nil {
					compare(kinesis.GetShardIteratorInput{ShardId: shard.ShardId, ShardIteratorType: kind, StartingSequenceNumber: number}, *number)
				}
			}
		}
	}

	// A consumer can bring a checkpoint that the mirror has not copied yet. It must not skip a record.
	newest := all[len(all)-1]
	ahead, err := stream.ParseSequence(newest.SequenceNumber)
	must(t, err)
	ahead.Counter += 3
	it, err := m.k.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{
		StreamName: new("orders"), ShardId: &newest.ShardID, ShardIteratorType: numbers[1], StartingSequenceNumber: new(ahead.String()),
	})
	must(t, err)
	next := source.put("orders", "f", 5)
	m.awaitRecords("orders", len(all)+5)
	out, err := m.k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: it.ShardIterator})
	if must(t, err); len(out.Records) != 5 || *out.Records[0].SequenceNumber != *next[0].SequenceNumber {
		t.Errorf("an iterator beyond the copy returns %d of the next 5 records", len(out.Records))
	}
}

// compareFilters needs times outside the seconds of reshards, because a mirror knows only those seconds.
func compareFilters(source, m *mirrorSite, times []time.Time) {
	list := func(s *mirrorSite, filter types.ShardFilter) (ids []string) {
		out, err := s.k.ListShards(m.t.Context(), &kinesis.ListShardsInput{StreamName: new("orders"), ShardFilter: &filter})
		must(m.t, err)
		for _, shard := range out.Shards {
			ids = append(ids, *shard.ShardId)
		}
		return ids
	}
	filters := []types.ShardFilter{
		{Type: types.ShardFilterTypeAtTrimHorizon},
		{Type: types.ShardFilterTypeFromTrimHorizon},
		{Type: types.ShardFilterTypeAtLatest},
		{Type: types.ShardFilterTypeAfterShardId, ShardId: new(stream.ShardName(1))},
	}
	for _, at := range append(times, times[0].Add(-time.Hour)) {
		filters = append(filters, types.ShardFilter{Type: types.ShardFilterTypeAtTimestamp, Timestamp: &at},
			types.ShardFilter{Type: types.ShardFilterTypeFromTimestamp, Timestamp: &at})
	}
	for _, filter := range filters {
		if want, got := list(source, filter), list(m, filter); !slices.Equal(want, got) {
			m.t.Errorf("%s %v: the source lists %v, and the mirror %v", filter.Type, filter.Timestamp, want, got)
		}
	}
}

// compareSubscriptions reads each shard by fan-out. Then it takes continuation numbers from each site to the other.
func compareSubscriptions(source, m *mirrorSite) {
	t := m.t
	arn := proctest.RegisterConsumer(t, m.k, "orders", "c")
	all := history.MustReadAll(t, source.k, "orders")
	for _, shard := range proctest.Shards(t, source.k, "orders") {
		var want []string
		for _, r := range all {
			if r.ShardID == *shard.ShardId {
				want = append(want, r.Value)
			}
		}
		isOpen := shard.SequenceNumberRange.EndingSequenceNumber == nil
		got, children, err := follow(t.Context(), m.k, arn, *shard.ShardId, func(got []string) bool { return isOpen && len(got) >= len(want) })
		if err != nil || !slices.Equal(got, want) || isOpen != (len(children) == 0) {
			t.Errorf("%s: got %v and %d children, want %v: %v", *shard.ShardId, got, len(children), want, err)
		}
	}

	newest, consumers := all[len(all)-1].Place, 0
	// firstEvent uses a new consumer, because a consumer may subscribe to a shard only every five seconds.
	firstEvent := func(s *mirrorSite, kind types.ShardIteratorType, number string) types.SubscribeToShardEvent {
		consumers++
		out, err := s.k.SubscribeToShard(t.Context(), &kinesis.SubscribeToShardInput{
			ConsumerARN: new(proctest.RegisterConsumer(t, s.k, "orders", fmt.Sprint("c", consumers))),
			ShardId:     &newest.ShardID, StartingPosition: &types.StartingPosition{Type: kind, SequenceNumber: &number},
		})
		must(t, err)
		defer out.GetStream().Close()
		for e := range out.GetStream().Events() {
			if event := e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value; len(event.Records) > 0 {
				return event
			}
		}
		t.Fatalf("no record from %s: %v", number, out.GetStream().Err())
		return types.SubscribeToShardEvent{}
	}
	here := *firstEvent(m, types.ShardIteratorTypeAtSequenceNumber, newest.SequenceNumber).ContinuationSequenceNumber
	there := *firstEvent(source, types.ShardIteratorTypeAtSequenceNumber, newest.SequenceNumber).ContinuationSequenceNumber
	next := *source.put("orders", "g", 2)[0].SequenceNumber
	m.awaitRecords("orders", len(all)+2)
	for _, kind := range []types.ShardIteratorType{types.ShardIteratorTypeAtSequenceNumber, types.ShardIteratorTypeAfterSequenceNumber} {
		for name, e := range map[string]types.SubscribeToShardEvent{
			"mirror to mirror": firstEvent(m, kind, here), "source to mirror": firstEvent(m, kind, there), "mirror to source": firstEvent(source, kind, here),
		} {
			if got := *e.Records[0].SequenceNumber; got != next {
				t.Errorf("%s, %s: continues at %s, want %s", name, kind, got, next)
			}
		}
	}
}

func refuseChanges(source, m *mirrorSite) {
	t, c := m.t, newCaller(m.t, m.Endpoint())
	const name, arn = `{"StreamName":"since",`, `{"StreamARN":"` + streamARNs + `since",`
	raise := name + `"RetentionPeriodHours":48}`
	newCaller(t, source.Endpoint()).expect("IncreaseStreamRetentionPeriod", raise, "200 ")
	proctest.Eventually(t, func() error {
		return lacks(c.call("DescribeStreamSummary", `{"StreamName":"since"}`), `"RetentionPeriodHours":48`)
	})
	for op, body := range map[string]string{
		"PutRecord":                     name + `"PartitionKey":"k","Data":"eA=="}`,
		"PutRecords":                    name + `"Records":[{"PartitionKey":"k","Data":"eA=="}]}`,
		"SplitShard":                    name + `"ShardToSplit":"` + shard0 + `","NewStartingHashKey":"1000"}`,
		"MergeShards":                   name + `"ShardToMerge":"` + shard0 + `","AdjacentShardToMerge":"` + stream.ShardName(1) + `"}`,
		"UpdateShardCount":              name + `"TargetShardCount":4,"ScalingType":"UNIFORM_SCALING"}`,
		"UpdateStreamMode":              arn + `"StreamModeDetails":{"StreamMode":"ON_DEMAND"}}`,
		"UpdateMaxRecordSize":           arn + `"MaxRecordSizeInKiB":2048}`,
		"IncreaseStreamRetentionPeriod": name + `"RetentionPeriodHours":72}`,
		"DecreaseStreamRetentionPeriod": name + `"RetentionPeriodHours":24}`,
	} {
		if err := lacks(c.call(op, body), "400 ", "InvalidArgumentException", "Stream since is a mirror, and is read-only until an operator promotes it."); err != nil {
			t.Errorf("%s: %v", op, err)
		}
	}
	c.expect("AddTagsToStream", name+`"Tags":{"site":"second"}}`, "200 ")
	if shards := proctest.Shards(t, m.k, "since"); len(shards) != 2 {
		t.Errorf("the mirror has %d shards", len(shards))
	}
	m.awaitRecords("since", 20)
}
