package gateway

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/stream"
	"shardstream/test/harness/form"
)

const shard0 = "shardId-000000000000"

func TestIteratorTypes(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	numbers, times := e.putSpaced(4)
	number := func(n string) m { return m{"StartingSequenceNumber": n} }
	for _, c := range []struct {
		name, kind string
		more       m
		want       string
	}{
		{"oldest", "TRIM_HORIZON", nil, "0 1 2 3"},
		{"newest", "LATEST", nil, ""},
		{"at", "AT_SEQUENCE_NUMBER", number(numbers[1]), "1 2 3"},
		{"after", "AFTER_SEQUENCE_NUMBER", number(numbers[1]), "2 3"},
		{"after the last", "AFTER_SEQUENCE_NUMBER", number(numbers[3]), ""},
		{"at the start of the shard", "AT_SEQUENCE_NUMBER", number(stream.StartSequence(0, 1795507200).String()), "0 1 2 3"},
		{"after the start of the shard", "AFTER_SEQUENCE_NUMBER", number(stream.StartSequence(0, 1795507200).String()), "0 1 2 3"},
		{"another arrival second", "AT_SEQUENCE_NUMBER", number(stream.RecordSequence(0, 1795507200, 2, 1).String()), "2 3"},
		{"time of a record", "AT_TIMESTAMP", timestampOf(times[2]), "2 3"},
		{"time between", "AT_TIMESTAMP", timestampOf(times[2].Add(-time.Millisecond)), "2 3"},
		{"time before all", "AT_TIMESTAMP", m{"Timestamp": 1}, "0 1 2 3"},
		{"current time", "AT_TIMESTAMP", timestampOf(times[3]), "3"},
		{"lenient shard id", "TRIM_HORIZON", m{"ShardId": "foo-0"}, "0 1 2 3"},
	} {
		if got := dataOf(t, e.read(e.iterator("s", shard0, c.kind, c.more), nil)); got != c.want {
			t.Errorf("%s: read %q, want %q", c.name, got, c.want)
		}
	}
	// A LATEST iterator keeps the position from the time of its creation.
	latest := e.iterator("s", shard0, "LATEST", nil)
	e.put("s", "k", "4")
	if got := dataOf(t, e.read(latest, nil)); got != "4" {
		t.Errorf("from LATEST: %q", got)
	}
	// A time after the last record points to the next new record.
	e.clock.advance(time.Minute)
	later := e.iterator("s", shard0, "AT_TIMESTAMP", timestampOf(e.clock.now()))
	e.put("s", "k", "5")
	if got := dataOf(t, e.read(later, nil)); got != "5" {
		t.Errorf("from a later time: %q", got)
	}
}

func TestPositionsJustInTheFuture(t *testing.T) {
	e := newEnv(t)
	e.create("s", 2)
	a := e.call("GetShardIterator", m{"StreamName": "s", "ShardId": shard0, "ShardIteratorType": "AT_TIMESTAMP", "Timestamp": json.Number("1795507202.124")})
	a.mustBe(t, 400, iae, "The timestampInMillis parameter cannot be greater than the currentTimestampInMillis. timestampInMillis: 1795507202124, currentTimestampInMillis: 1795507200123")

	later := stream.StartSequence(0, 1795507201).String()
	e.refused("GetShardIterator", m{"StreamName": "s", "ShardId": shard0, "ShardIteratorType": "AT_SEQUENCE_NUMBER", "StartingSequenceNumber": later}, iae,
		"StartingSequenceNumber "+later+" used in GetShardIterator on shard shardId-000000000000 in stream s under account 123456789012 is invalid because it did not come from this stream.")
}

func TestIteratorFormat(t *testing.T) {
	e := newEnv(t)
	long := strings.Repeat("n", 128)
	e.create(long, 1)
	seen := make(map[string]bool)
	text := e.iterator(long, shard0, "TRIM_HORIZON", nil)
	for range 50 {
		raw, err := base64.StdEncoding.DecodeString(text)
		if err != nil || len(text) > 512 || !strings.HasPrefix(text, "AAAAAAAAAA") {
			t.Fatalf("%d characters: %s", len(text), text)
		}
		if !bytes.Equal(raw[:8], []byte{0, 0, 0, 0, 0, 0, 0, 1}) || (len(raw)-8)%16 != 0 {
			t.Fatalf("%d bytes: %x", len(raw), raw)
		}
		if seen[text] {
			t.Fatal("the gateway returned the same iterator twice")
		}
		seen[text] = true
		out := e.read(text, nil)
		if len(out["Records"].([]any)) != 0 || out["MillisBehindLatest"] != json.Number("0") {
			t.Fatal(out)
		}
		text = out["NextShardIterator"].(string)
	}
}

func TestIteratorErrors(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	text := e.iterator("s", shard0, "TRIM_HORIZON", nil)
	get := func(s string) m { return m{"ShardIterator": s} }
	raw, _ := base64.StdEncoding.DecodeString(text)
	for name, bad := range map[string]string{
		"no base64": "hello", "short": "AAAA", "cut": text[:len(text)-4], "one quote": `"` + text,
		"other mark": base64.StdEncoding.EncodeToString(append([]byte{1}, raw[1:]...)),
		"flipped":    base64.StdEncoding.EncodeToString(append(raw[:len(raw)-1:len(raw)-1], raw[len(raw)-1]^1)),
	} {
		a := e.call("GetRecords", get(bad))
		if a.status != 400 || a.body["__type"] != iae || a.body["message"] != "Invalid ShardIterator." {
			t.Errorf("%s: %d %s", name, a.status, a.raw)
		}
	}

	e.clock.advance(300 * time.Second)
	e.ok("GetRecords", get(text))
	e.clock.advance(700 * time.Millisecond)
	e.refused("GetRecords", get(text), "ExpiredIteratorException",
		"Iterator expired. The iterator was created at time Tue Nov 24 08:00:00 UTC 2026 while right now it is Tue Nov 24 08:05:00 UTC 2026 which is further in the future than the tolerated delay of 300000 milliseconds.")
	// An iterator from a gateway whose clock is ahead is valid.
	text = e.iterator("s", shard0, "TRIM_HORIZON", nil)
	e.clock.advance(-10 * time.Second)
	e.ok("GetRecords", get(text))

	e.ok("GetRecords", m{"ShardIterator": text, "StreamARN": "arn:aws:kinesis:eu-west-1:123456789012:stream/s"})
}

func TestGetRecordsAnswer(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	number := e.put("s", "key ü", "data")["SequenceNumber"]
	in := m{"ShardIterator": e.iterator("s", shard0, "TRIM_HORIZON", nil)}
	out := e.ok("GetRecords", in)
	want := m{
		"Records": []any{m{
			"SequenceNumber": number, "PartitionKey": "key ü", "Data": base64.StdEncoding.EncodeToString([]byte("data")),
			"ApproximateArrivalTimestamp": json.Number("1795507200.123"),
		}},
		"NextShardIterator": out["NextShardIterator"], "MillisBehindLatest": json.Number("0"),
	}
	if !reflect.DeepEqual(out, want) {
		t.Errorf("%v, want\n%v", out, want)
	}
	a := e.callCBOR("GetRecords", in)
	r := toMap(a.body["Records"].([]any)[0])
	if string(r["Data"].([]byte)) != "data" || r["SequenceNumber"] != number || r["PartitionKey"] != "key ü" {
		t.Errorf("CBOR: %v", r)
	}
	// In CBOR, a time is tag 1 with integer milliseconds.
	if !bytes.Contains(a.raw, []byte{0xc1, 0x1b, 0, 0, 1, 0xa2, 0x0c, 0x91, 0xa0, 0x7b}) {
		t.Errorf("CBOR: %x", a.raw)
	}
}

func TestGetRecordsPages(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	var want []string
	for batch := range 5 {
		var records []m
		for i := range 10 {
			want = append(want, fmt.Sprintf("%d", batch*10+i))
			records = append(records, m{"PartitionKey": "k", "Data": []byte(want[len(want)-1])})
		}
		e.ok("PutRecords", m{"StreamName": "s", "Records": records})
		e.clock.advance(time.Second)
	}
	text := e.iterator("s", shard0, "TRIM_HORIZON", nil)
	var got []string
	for i, limit := 0, 7; len(got) < 50; i++ {
		out := e.read(text, m{"Limit": limit})
		records := out["Records"].([]any)
		if len(records) == 0 || len(records) > limit {
			t.Fatalf("%d records with Limit %d", len(records), limit)
		}
		got = append(got, strings.Fields(dataOf(t, out))...)
		behind, _ := out["MillisBehindLatest"].(json.Number).Int64()
		if len(got) < 50 {
			// The last returned record is in batch (len(got)-1)/10. Batches are 1 s
			// apart, and the first is 5 s old.
			if want := int64(5000 - (len(got)-1)/10*1000); behind != want {
				t.Errorf("after %d records %d ms behind, want %d", len(got), behind, want)
			}
		} else if behind != 0 {
			t.Errorf("at the tip %d ms behind", behind)
		}
		text = out["NextShardIterator"].(string)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("read %v", got)
	}
	if r := e.broker.reads[0]; r.MaxRecords != 7 || r.MaxBytes > 10<<20 {
		t.Errorf("asked the broker for %d records, %d bytes", r.MaxRecords, r.MaxBytes)
	}
}

func TestGetRecordsSize(t *testing.T) {
	form.Slow(t)
	e := newEnv(t)
	e.ok("CreateStream", m{"StreamName": "s", "ShardCount": 1, "MaxRecordSizeInKiB": 10240})
	put := func(n int) {
		t.Helper()
		if a := e.callCBOR("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": make([]byte, n)}); a.status != 200 {
			t.Fatalf("%d %s", a.status, a.raw)
		}
	}
	read := func(text string) (string, string) {
		t.Helper()
		a := e.callCBOR("GetRecords", m{"ShardIterator": text})
		if a.status != 200 {
			t.Fatalf("%d %s", a.status, a.raw)
		}
		var sizes []string
		for _, r := range a.body["Records"].([]any) {
			sizes = append(sizes, fmt.Sprint(len(toMap(r)["Data"].([]byte))>>20))
		}
		return strings.Join(sizes, " "), a.body["NextShardIterator"].(string)
	}
	for _, mib := range []int{3, 3, 3, 3, 9, 1} {
		put(mib << 20)
	}
	put(10<<20 - 1)
	text := e.iterator("s", shard0, "TRIM_HORIZON", nil)
	for _, want := range []string{"3 3 3", "3", "9", "1", "9"} {
		var got string
		if got, text = read(text); got != want {
			t.Errorf("records of %s MiB, want %s", got, want)
		}
	}
	e.allReleased()
	// One JSON answer can return a whole PutRecords of 10 MiB.
	var records []m
	for range 10 {
		records = append(records, m{"PartitionKey": "k", "Data": make([]byte, 1<<20-1)})
	}
	if a := e.callCBOR("PutRecords", m{"StreamName": "s", "Records": records}); a.status != 200 {
		t.Fatal(a.status)
	}
	if got := len(e.read(text, nil)["Records"].([]any)); got != 10 {
		t.Errorf("%d records", got)
	}
}

// TestTrimmedPosition checks that a trimmed position moves to the oldest remaining record.
func TestTrimmedPosition(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	text := e.iterator("s", shard0, "TRIM_HORIZON", nil)
	first := e.put("s", "k", "0")["SequenceNumber"].(string)
	e.put("s", "k", "1")
	log := e.broker.logs[stream.ShardID{Stream: 1}]
	log.start = 1
	for _, text := range []string{text, e.iterator("s", shard0, "AT_SEQUENCE_NUMBER", m{"StartingSequenceNumber": first})} {
		if got := dataOf(t, e.read(text, nil)); got != "1" {
			t.Errorf("read %q", got)
		}
	}
	log.start, log.batches = 2, nil
	if next := e.read(text, nil)["NextShardIterator"].(string); dataOf(t, e.read(next, nil)) != "" {
		t.Error("an empty log returned records")
	}
}

// TestAboveHighWatermark checks that a position above a new leader's high watermark gets an empty
// answer and does not move (I12). MillisBehindLatest must not be 0.
func TestAboveHighWatermark(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.put("s", "k", "0")
	text := e.iterator("s", shard0, "LATEST", nil)
	e.put("s", "k", "1")
	log := e.broker.logs[stream.ShardID{Stream: 1}]
	log.hidden = 2 // a new leader does not know yet that both records are committed
	for range 2 {
		out := e.read(text, nil)
		if len(out["Records"].([]any)) != 0 || out["MillisBehindLatest"] != json.Number("1") {
			t.Fatal(out)
		}
		text = out["NextShardIterator"].(string)
	}
	log.hidden = 0
	if got := dataOf(t, e.read(text, nil)); got != "1" {
		t.Errorf("read %q", got)
	}
}

// TestEndOfShard checks that the last answer of a closed shard has ChildShards, no iterator and no records.
func TestEndOfShard(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 2)
	e.ok("PutRecords", m{"StreamName": "s", "Records": []m{
		{"PartitionKey": "k", "Data": []byte("0"), "ExplicitHashKey": "340282366920938463463374607431768211455"},
		{"PartitionKey": "k", "Data": []byte("1"), "ExplicitHashKey": "340282366920938463463374607431768211455"},
	}})
	e.reshard(id)
	e.clock.advance(3 * time.Hour)
	out := e.read(e.iterator("s", "1", "TRIM_HORIZON", nil), m{"Limit": 1})
	if dataOf(t, out) != "0" || out["NextShardIterator"] == nil || out["ChildShards"] != nil {
		t.Fatal(out)
	}
	out = e.read(out["NextShardIterator"].(string), nil)
	if dataOf(t, out) != "1" || out["NextShardIterator"] == nil || out["ChildShards"] != nil {
		t.Fatal(out)
	}
	out = e.read(out["NextShardIterator"].(string), nil)
	whole := stream.UniformRanges(4)
	child := func(n uint32, r stream.HashRange, parents ...any) m {
		return m{
			"ShardId": stream.ShardName(n), "ParentShards": parents,
			"HashKeyRange": m{"StartingHashKey": r.Start.String(), "EndingHashKey": r.End.String()},
		}
	}
	want := []any{child(2, whole[2], "shardId-000000000001"), child(3, whole[3], "shardId-000000000001")}
	if _, there := out["NextShardIterator"]; there || dataOf(t, out) != "" || !reflect.DeepEqual(out["ChildShards"], want) {
		t.Fatalf("%v", out)
	}
	// The EndingSequenceNumber is a position too.
	ending := e.ok("ListShards", m{"StreamName": "s"})["Shards"].([]any)[1].(m)["SequenceNumberRange"].(m)["EndingSequenceNumber"]
	for _, kind := range []string{"AT_SEQUENCE_NUMBER", "AFTER_SEQUENCE_NUMBER"} {
		out = e.read(e.iterator("s", "1", kind, m{"StartingSequenceNumber": ending}), nil)
		if out["NextShardIterator"] != nil || !reflect.DeepEqual(out["ChildShards"], want) {
			t.Fatalf("%s: %v", kind, out)
		}
	}
	// A closed shard exists until the metadata marks it as expired, however old
	// it is (I17).
	e.clock.advance(100 * time.Hour)
	text := e.iterator("s", "1", "TRIM_HORIZON", nil)
	if out := e.read(text, nil); dataOf(t, out) != "0 1" {
		t.Fatalf("%v", out)
	}
	e.broker.expire(id, 1)
	const gone = "Shard shardId-000000000001 in stream s under account 123456789012 does not exist"
	e.refused("GetRecords", m{"ShardIterator": text}, rnf, gone)
	e.refused("GetShardIterator", m{"StreamName": "s", "ShardId": "1", "ShardIteratorType": "LATEST"}, rnf, gone)
}

// TestEndOfShardInHole checks that readers reach a shard's end even if its last records are in a
// hole. Otherwise the KCL never starts on the children.
func TestEndOfShardInHole(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 2)
	for _, data := range []string{"0", "lost"} {
		e.ok("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": []byte(data), "ExplicitHashKey": "340282366920938463463374607431768211455"})
	}
	log := e.broker.logs[stream.ShardID{Stream: stream.StreamID(id), Number: 1}]
	log.batches = log.batches[:1]
	e.reshard(id)
	out := e.read(e.iterator("s", "1", "TRIM_HORIZON", nil), nil)
	if dataOf(t, out) != "0" || out["NextShardIterator"] == nil {
		t.Fatal(out)
	}
	out = e.read(out["NextShardIterator"].(string), nil)
	if out["NextShardIterator"] != nil || out["ChildShards"] == nil || out["MillisBehindLatest"] != json.Number("0") {
		t.Errorf("no end of the shard: %v", out)
	}
}

// TestCorruptBatchIsNotServed checks that the gateway verifies each batch's checksum before serving
// it (I14).
func TestCorruptBatchIsNotServed(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.put("s", "k", "good")
	e.put("s", "k", "damaged")
	log := e.broker.logs[stream.ShardID{Stream: 1}]
	log.batches[1][len(log.batches[1])-1] ^= 1
	text := e.iterator("s", shard0, "TRIM_HORIZON", nil)
	e.call("GetRecords", m{"ShardIterator": text}).mustBe(t, 500, "InternalFailure", corruptMessage)
	if got := dataOf(t, e.read(text, m{"Limit": 1})); got != "good" {
		t.Errorf("read %q", got)
	}
}

func TestReadFailures(t *testing.T) {
	kind := stream.Kind(0)
	e := newEnv(t, func(c *Config, f *fakeBroker) {
		c.RequestTimeout = 250 * time.Millisecond
		f.onRead = func(stream.ShardID) stream.Kind { return kind }
	})
	e.create("s", 1)
	text := e.iterator("s", shard0, "TRIM_HORIZON", nil)
	for _, c := range []struct {
		kind           stream.Kind
		status         int
		class, message string
	}{
		{stream.Throttled, 400, "ProvisionedThroughputExceededException", "Rate exceeded for shard shardId-000000000000 in stream s under account 123456789012."},
		{stream.NotFound, 503, "ServiceUnavailable", "The cluster changed during the request."}, // the metadata has the shard
		{stream.Corrupt, 500, "InternalFailure", corruptMessage},
		{stream.NotLeader, 503, "ServiceUnavailable", "The leader of the shard is not known yet."},
	} {
		kind = c.kind
		e.call("GetRecords", m{"ShardIterator": text}).mustBe(t, c.status, c.class, c.message)
		e.call("GetShardIterator", m{"StreamName": "s", "ShardId": shard0, "ShardIteratorType": "LATEST"}).mustBe(t, c.status, c.class, c.message)
	}
}

func TestTimeoutOfARetryDoesNotHideTheCause(t *testing.T) {
	var failed atomic.Bool
	e := newEnv(t, func(c *Config, f *fakeBroker) {
		c.RequestTimeout = time.Second
		f.onRead = func(stream.ShardID) stream.Kind {
			if failed.Swap(true) {
				return stream.Timeout
			}
			return stream.NotLeader
		}
	})
	e.create("s", 1)
	e.call("GetShardIterator", m{"StreamName": "s", "ShardId": shard0, "ShardIteratorType": "LATEST"}).
		mustBe(t, 503, "ServiceUnavailable", "The leader of the shard is not known yet.")
}

// TestIteratorOfAnotherStream checks that a lost stream's iterators cannot read a new stream that
// reuses the id after a restore.
func TestIteratorOfAnotherStream(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.WatchSilence = 50 * time.Millisecond })
	restore := e.broker.backup()
	id := e.create("lost", 1)
	e.create("lost-2", 1)
	e.create("lost-3", 1)
	old := e.iterator("lost", "0", "TRIM_HORIZON", nil)
	restore()
	if e.create("other", 1) != id {
		t.Fatal("the new stream did not reuse the id")
	}
	e.put("other", "k", "secret")
	e.refused("GetRecords", m{"ShardIterator": old}, "ResourceNotFoundException",
		"Shard shardId-000000000000 in stream lost under account "+testAccount+" does not exist")
}

const corruptMessage = "Stored records are corrupt, or their data key is missing. The gateway's log has the details."

// putSpaced puts the records 0, 1 and so on into the stream s, 10 seconds apart.
func (e *env) putSpaced(n int) (numbers []string, times []time.Time) {
	for i := range n {
		e.clock.advance(10 * time.Second)
		times = append(times, e.clock.now())
		numbers = append(numbers, e.put("s", "k", fmt.Sprint(i))["SequenceNumber"].(string))
	}
	return numbers, times
}

func timestampOf(x time.Time) m {
	return m{"Timestamp": json.Number(fmt.Sprintf("%d.%03d", x.Unix(), x.UnixMilli()%1000))}
}

// TestIteratorOfVanishedShard uses a stream's name again. GetRecords must agree with GetShardIterator on which shards exist.
func TestIteratorOfVanishedShard(t *testing.T) {
	for _, creating := range []bool{false, true} {
		e := newEnv(t)
		id := e.create("s", 3)
		first, third := e.iterator("s", "0", "LATEST", nil), e.iterator("s", "2", "LATEST", nil)
		e.broker.mu.Lock()
		e.broker.creating = creating
		e.broker.mu.Unlock()
		e.broker.createAgain(id)
		const code, gone = "ResourceNotFoundException", " in stream s under account 123456789012 does not exist"
		e.refused("GetRecords", m{"ShardIterator": third}, code, "Shard shardId-000000000002"+gone)
		if creating {
			e.refused("GetRecords", m{"ShardIterator": first}, code, "Shard "+shard0+gone)
		} else {
			e.refused("GetRecords", m{"ShardIterator": first}, iae, earlierIterator)
		}
	}
}

// TestWaitForTimeIsFree checks that the wait uses neither the request's timeout nor the shard's limit.
func TestWaitForTimeIsFree(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.RequestTimeout = time.Second })
	e.create("s", 1)
	e.iterator("s", shard0, "AT_TIMESTAMP", timestampOf(e.clock.now().Add(1100*time.Millisecond)))
	e.broker.mu.Lock()
	defer e.broker.mu.Unlock()
	for i, request := range e.broker.locates {
		if request.Iterator != (i == len(e.broker.locates)-1) {
			t.Errorf("only the last call must count: %v", e.broker.locates)
		}
	}
}
