package gateway

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const exceeded = "ProvisionedThroughputExceededException"

func rateText(shard int) string {
	return fmt.Sprintf("Rate exceeded for shard shardId-%012d in stream s under account %s.", shard, testAccount)
}

// admit limits the total number of records that each listed shard accepts.
func (e *env) admit(left map[uint32]int) {
	e.broker.mu.Lock()
	defer e.broker.mu.Unlock()
	e.broker.admits = func(id stream.ShardID, n int) int {
		have, limited := left[id.Number]
		if !limited {
			return n
		}
		if n <= have {
			left[id.Number] -= n
		}
		return min(n, have)
	}
}

func TestPutRecordThrottled(t *testing.T) {
	e := newEnv(t)
	e.create("s", 3)
	e.admit(map[uint32]int{1: 0})
	e.refused("PutRecord", m{"StreamName": "s", "PartitionKey": "b", "Data": []byte("x")}, exceeded, rateText(1))
	e.put("s", "a", "x")
}

// TestPutRecordsThrottledInPart checks that a throttled shard stores its leading records and fails
// the rest. The results keep the request's order.
func TestPutRecordsThrottledInPart(t *testing.T) {
	keys := []string{"b", "a", "b", "f", "a", "b", "e"} // shards 1 0 1 1 0 1 2
	for name, call := range map[string]func(*env, string, m) answer{
		"json": func(e *env, op string, in m) answer { return e.call(op, in) },
		"cbor": func(e *env, op string, in m) answer { return e.callCBOR(op, in) },
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t)
			e.create("s", 3)
			e.admit(map[uint32]int{1: 2, 2: 0})
			var records []m
			for i, k := range keys {
				records = append(records, m{"PartitionKey": k, "Data": []byte(fmt.Sprint(i))})
			}
			a := call(e, "PutRecords", m{"StreamName": "s", "Records": records})
			if a.status != 200 || fmt.Sprint(a.body["FailedRecordCount"]) != "3" {
				t.Fatalf("%d %v", a.status, a.body)
			}
			for i, r := range a.body["Records"].([]any) {
				got := toMap(r)
				switch i {
				case 3, 5:
					if len(got) != 2 || got["ErrorCode"] != exceeded || got["ErrorMessage"] != rateText(1) {
						t.Errorf("record %d: %v", i, got)
					}
				case 6:
					if len(got) != 2 || got["ErrorCode"] != exceeded || got["ErrorMessage"] != rateText(2) {
						t.Errorf("record %d: %v", i, got)
					}
				default:
					if len(got) != 2 || got["SequenceNumber"] == nil || got["ShardId"] == nil {
						t.Errorf("record %d: %v", i, got)
					}
				}
			}
			if got := dataOf(t, e.read(e.iterator("s", "shardId-000000000001", "TRIM_HORIZON", nil), nil)); got != "0 2" {
				t.Errorf("shard 1 has %q", got)
			}
			// The gateway resends only the admitted records, with the same request
			// id.
			if n := len(e.broker.appends); n != 2 || len(e.broker.appends[1].Batches) != 1 {
				t.Fatalf("%d appends", n)
			}
			first, again := e.broker.appends[0].Batches[0], e.broker.appends[1].Batches[0]
			b := stream.Batch(again.Batch)
			if first.Part || !again.Part || again.Repeat || b.Count() != 2 || b.RequestID() != stream.Batch(first.Batch).RequestID() {
				t.Errorf("part: %v, then %v, repeat: %v, %d records", first.Part, again.Part, again.Repeat, b.Count())
			}
		})
	}
}

// TestPutGivesUpAfterRepeatedThrottling checks that if other puts keep using the shard's capacity
// first, the gateway gives up after three smaller attempts.
func TestPutGivesUpAfterRepeatedThrottling(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	var asked []int
	e.broker.mu.Lock()
	e.broker.admits = func(_ stream.ShardID, n int) int {
		asked = append(asked, n)
		return n - 1
	}
	e.broker.mu.Unlock()
	records := slices.Repeat([]m{{"PartitionKey": "a", "Data": []byte("x")}}, 10)
	a := e.call("PutRecords", m{"StreamName": "s", "Records": records})
	if a.status != 200 || fmt.Sprint(a.body["FailedRecordCount"]) != "10" {
		t.Fatalf("%d %s", a.status, a.raw)
	}
	if fmt.Sprint(asked) != "[10 9 8 7]" {
		t.Errorf("asked for %v", asked)
	}
}

// TestAdmittedRecordsFollowTheLeader checks that if the admitted part of a batch gets NotLeader, the
// gateway repeats that part.
func TestAdmittedRecordsFollowTheLeader(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.admit(map[uint32]int{0: 2})
	calls := 0
	e.broker.mu.Lock()
	e.broker.onAppend = func(string, stream.ShardID) (stream.Kind, error) {
		if calls++; calls == 2 {
			return stream.NotLeader, nil
		}
		return 0, nil
	}
	e.broker.mu.Unlock()
	records := slices.Repeat([]m{{"PartitionKey": "a", "Data": []byte("x")}}, 3)
	a := e.call("PutRecords", m{"StreamName": "s", "Records": records})
	if a.status != 200 || fmt.Sprint(a.body["FailedRecordCount"]) != "1" {
		t.Fatalf("%d %s", a.status, a.raw)
	}
	if last := e.broker.appends[2].Batches[0]; !last.Part || !last.Repeat {
		t.Errorf("part: %v, repeat: %v", last.Part, last.Repeat)
	}
}

func TestReadsThrottled(t *testing.T) {
	e := newEnv(t)
	e.create("s", 2)
	iterator := e.iterator("s", "shardId-000000000001", "TRIM_HORIZON", nil)
	e.broker.mu.Lock()
	e.broker.onRead = func(stream.ShardID) stream.Kind { return stream.Throttled }
	e.broker.mu.Unlock()
	e.refused("GetRecords", m{"ShardIterator": iterator}, exceeded, rateText(1))
	e.refused("GetShardIterator", m{"StreamName": "s", "ShardId": "1", "ShardIteratorType": "LATEST"}, exceeded, rateText(1))
}

// TestIteratorsAreCounted checks that with shard limits, every GetShardIterator reaches the leader,
// which counts it. Without limits, a sequence number needs no call to the leader.
func TestIteratorsAreCounted(t *testing.T) {
	for _, limits := range []bool{false, true} {
		e := newEnv(t, func(_ *Config, f *fakeBroker) { f.nodes[0].ShardLimits = limits })
		id := e.create("s", 2)
		number := e.put("s", "a", "x")["SequenceNumber"].(string)
		for kind, more := range map[string]m{
			"TRIM_HORIZON": nil, "LATEST": nil, "AT_TIMESTAMP": {"Timestamp": 1},
			"AT_SEQUENCE_NUMBER":    {"StartingSequenceNumber": number},
			"AFTER_SEQUENCE_NUMBER": {"StartingSequenceNumber": number},
		} {
			e.broker.locates = nil
			e.iterator("s", "shardId-000000000000", kind, more)
			want := 1
			if more["StartingSequenceNumber"] != nil && !limits {
				want = 0
			}
			if n := len(e.broker.locates); n != want || n > 0 && !e.broker.locates[0].Iterator {
				t.Errorf("%s with limits %v: %d calls of Locate, %v", kind, limits, n, e.broker.locates)
			}
		}
		e.broker.editShard(id, 0, func(s *pb.Shard) {
			s.State, s.FinalOffset, s.ClosedMs = pb.ShardState_SHARD_STATE_CLOSED, 1, e.clock.now().UnixMilli()
		})
		e.broker.locates = nil
		e.iterator("s", "shardId-000000000000", "AT_SEQUENCE_NUMBER", m{"StartingSequenceNumber": number})
		if len(e.broker.locates) != 0 {
			t.Error("the gateway called Locate for a closed shard")
		}
	}
}

// TestAdmittedRecordsMeetAReshard checks that after a split, the gateway asks the parent before it
// sends admitted records to the children (I22). The parent may have admitted the records because it
// stored them for another attempt of the SDK.
func TestAdmittedRecordsMeetAReshard(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	e.admit(map[uint32]int{0: 3})
	calls := 0
	e.broker.mu.Lock()
	e.broker.onAppend = func(_ string, shard stream.ShardID) (stream.Kind, error) {
		if calls++; calls == 2 {
			splitHalf(e.broker, id)
			return stream.Unavailable, nil
		}
		return 0, nil
	}
	e.broker.mu.Unlock()
	a := e.call("PutRecords", lowAndHigh("a", "b", "c", "d"))
	if a.status != 200 || fmt.Sprint(a.body["FailedRecordCount"]) != "0" {
		t.Fatalf("%d %s", a.status, a.raw)
	}
	e.logs(id, "", "a c", "b d")
	if len(e.broker.finds) != 1 || e.broker.finds[0].Number != 0 {
		t.Errorf("FindRepeat calls: %v", e.broker.finds)
	}
}

// TestRefusedRecordsMeetAMerge_I19 merges a shard that has refused a record with a shard whose
// records still wait. If the child got only "a c", it would mistake a retry's "a b" for those two
// records.
func TestRefusedRecordsMeetAMerge_I19(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 2)
	e.broker.onAppend = func(_ string, shard stream.ShardID) (stream.Kind, error) {
		if shard.Number == 1 {
			_, merged := e.broker.reshardLocked(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_MERGE, AdjacentShard: 1})
			e.broker.publishLocked(merged)
		}
		return []stream.Kind{stream.Unavailable, stream.Throttled, 0}[shard.Number], nil
	}
	e.ok("PutRecords", lowAndHigh("a", "b", "c"))
	e.logs(id, "", "", "a b c")
}

// TestCallRates calls each operation with a stopped clock until the gateway
// throttles it. The calls count even if they fail for other reasons.
func TestCallRates(t *testing.T) {
	arn := func(name string) string { return "arn:aws:kinesis:us-east-1:" + testAccount + ":stream/" + name }
	byName := func(more m) func(string) m {
		return func(name string) m {
			in := m{"StreamName": name}
			maps.Copy(in, more)
			return in
		}
	}
	byARN := func(member string, more m) func(string) m {
		return func(name string) m {
			in := m{member: arn(name)}
			maps.Copy(in, more)
			return in
		}
	}
	nameless := func(in m) func(string) m { return func(string) m { return in } }
	consumer := func(name string) m { return m{"ConsumerARN": arn(name) + "/consumer/c:1700000000"} }
	key := m{"EncryptionType": "KMS", "KeyId": "k"}
	metrics := m{"ShardLevelMetrics": []string{"ALL"}}
	for op, c := range map[kinesis.Op]struct {
		calls     int // allowed calls per second; 0 means no limit
		perStream bool
		in        func(stream string) m
	}{
		kinesis.AddTagsToStream:               {5, false, byName(m{"Tags": m{"k": "v"}})},
		kinesis.CreateStream:                  {5, false, byName(m{"ShardCount": 1})},
		kinesis.DecreaseStreamRetentionPeriod: {5, false, byName(m{"RetentionPeriodHours": 24})},
		kinesis.DeleteResourcePolicy:          {5, false, byARN("ResourceARN", nil)},
		kinesis.DeleteStream:                  {5, false, byARN("StreamARN", nil)},
		kinesis.DeregisterStreamConsumer:      {5, true, consumer},
		kinesis.DescribeAccountSettings:       {5, false, nameless(m{})},
		kinesis.DescribeLimits:                {1, false, nameless(m{})},
		kinesis.DescribeStream:                {10, false, byName(nil)},
		kinesis.DescribeStreamConsumer:        {20, true, consumer},
		kinesis.DescribeStreamSummary:         {20, false, byARN("StreamARN", nil)},
		kinesis.DisableEnhancedMonitoring:     {5, false, byName(metrics)},
		kinesis.EnableEnhancedMonitoring:      {5, false, byName(metrics)},
		kinesis.GetResourcePolicy:             {5, false, byARN("ResourceARN", nil)},
		kinesis.IncreaseStreamRetentionPeriod: {5, false, byName(m{"RetentionPeriodHours": 24})},
		kinesis.ListShards:                    {1000, true, byName(nil)},
		kinesis.ListStreamConsumers:           {5, true, byARN("StreamARN", nil)},
		kinesis.ListStreams:                   {5, false, nameless(m{})},
		kinesis.ListTagsForResource:           {5, false, byARN("ResourceARN", nil)},
		kinesis.ListTagsForStream:             {5, false, byName(nil)},
		kinesis.MergeShards:                   {5, false, byName(m{"ShardToMerge": "0", "AdjacentShardToMerge": "1"})},
		kinesis.PutResourcePolicy:             {5, false, byARN("ResourceARN", m{"Policy": "{}"})},
		kinesis.RegisterStreamConsumer:        {5, true, byARN("StreamARN", m{"ConsumerName": "c"})},
		kinesis.RemoveTagsFromStream:          {5, false, byName(m{"TagKeys": []string{"k"}})},
		kinesis.SplitShard:                    {5, false, byName(m{"ShardToSplit": "0", "NewStartingHashKey": "1"})},
		kinesis.TagResource:                   {5, false, byARN("ResourceARN", m{"Tags": m{"k": "v"}})},
		kinesis.UntagResource:                 {5, false, byARN("ResourceARN", m{"TagKeys": []string{"k"}})},
		kinesis.UpdateAccountSettings:         {5, false, nameless(m{"MinimumThroughputBillingCommitment": m{"Status": "DISABLED"}})},
		kinesis.UpdateMaxRecordSize:           {5, false, byARN("StreamARN", m{"MaxRecordSizeInKiB": 1024})},
		kinesis.UpdateShardCount:              {10, false, byName(m{"TargetShardCount": 1, "ScalingType": "UNIFORM_SCALING"})},
		kinesis.UpdateStreamMode:              {5, false, byARN("StreamARN", m{"StreamModeDetails": m{"StreamMode": "PROVISIONED"}})},
		kinesis.UpdateStreamWarmThroughput:    {5, false, byName(m{"WarmThroughputMiBps": 1})},

		kinesis.UpdateStreamRecordDistributionStrategy: {5, false, byARN("StreamARN", m{"RecordDistributionStrategy": "USER_PARTITION_KEY"})},

		// These operations have daily or per-shard limits instead.
		kinesis.StartStreamEncryption: {0, false, byName(key)},
		kinesis.StopStreamEncryption:  {0, false, byName(key)},
		kinesis.PutRecord:             {0, false, byName(m{"PartitionKey": "k", "Data": []byte("d")})},
		kinesis.PutRecords:            {0, false, byName(m{"Records": []m{{"PartitionKey": "k", "Data": []byte("d")}}})},
		kinesis.GetRecords:            {0, false, nameless(m{"ShardIterator": "i"})},
		kinesis.GetShardIterator:      {0, false, byName(m{"ShardId": "0", "ShardIteratorType": "LATEST"})},
		kinesis.SubscribeToShard:      {0, false, consumer},
	} {
		t.Run(string(op), func(t *testing.T) {
			t.Parallel()
			e := newEnv(t, func(c *Config, _ *fakeBroker) { c.AccountLimits = true })
			isOver := func(a answer) bool {
				text, _ := a.body["message"].(string)
				return a.body["__type"] == "LimitExceededException" && len(text) > 4 && text[:4] == "Rate"
			}
			if c.calls == 0 {
				for range 30 {
					if a := e.call(string(op), c.in("s")); isOver(a) {
						t.Fatal("the operation is rate-limited")
					}
				}
				return
			}
			for i := range c.calls {
				if a := e.call(string(op), c.in("s")); isOver(a) {
					t.Fatalf("call %d: %s", i, a.raw)
				} else if a.body["__type"] == "ValidationException" && op != kinesis.UpdateStreamWarmThroughput {
					t.Fatalf("the test's input is invalid: %s", a.raw)
				}
			}
			text := "Rate exceeded for account " + testAccount + "."
			if fmt.Sprint(c.in("s")) != fmt.Sprint(c.in("another")) {
				text = "Rate exceeded for stream s under account " + testAccount + "."
			}
			e.refused(string(op), c.in("s"), "LimitExceededException", text)
			if passes := !isOver(e.call(string(op), c.in("another"))); passes != c.perStream {
				t.Errorf("a call about another stream passes: %v", passes)
			}
			e.clock.advance(time.Second / time.Duration(c.calls))
			if a := e.call(string(op), c.in("s")); isOver(a) {
				t.Errorf("still throttled after one interval: %s", a.raw)
			}
		})
	}
}

func TestNoCallRatesByDefault(t *testing.T) {
	e := newEnv(t)
	for range 20 {
		e.ok("DescribeLimits", m{})
	}
}

// TestPagesOfShardsCountForTheirStream checks that a ListShards with only a token counts against the
// rate of the token's stream.
func TestPagesOfShardsCountForTheirStream(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.AccountLimits = true })
	e.create("s", 2)
	e.create("another", 2)
	token := e.ok("ListShards", m{"StreamName": "s", "MaxResults": 1})["NextToken"]
	for range 999 {
		e.ok("ListShards", m{"StreamName": "s"})
	}
	e.refused("ListShards", m{"NextToken": token}, "LimitExceededException", "Rate exceeded for stream s under account "+testAccount+".")
	e.ok("ListShards", m{"StreamName": "another"})
}
