package gateway

import (
	"testing"

	"shardstream/gateway/kinesis"
)

// TestDryRun checks that a dry run makes the checks of its operation, but stores nothing, opens no
// subscription, and uses no byte rate or shard limit.
func TestDryRun(t *testing.T) {
	e, _ := newTenantEnv(t, "write-bytes-per-second: 10, read-bytes-per-second: 10", quickly)
	a, data := e.as("A"), []byte("more than the rate allows")
	for _, c := range []struct{ stream, want string }{{"a-1", "DryRunOperationException"}, {"other", kinesis.CodeAccessDenied}} {
		arn := e.consumer("c", e.create(c.stream, 1))
		e.put(c.stream, "k", string(data))
		iterator := e.iterator(c.stream, shard0, "TRIM_HORIZON", nil)
		e.broker.locates = nil
		for op, in := range map[string]m{
			"PutRecord":        {"StreamName": c.stream, "PartitionKey": "k", "Data": data},
			"PutRecords":       {"StreamName": c.stream, "Records": []m{{"PartitionKey": "k", "Data": data}}},
			"GetRecords":       {"ShardIterator": iterator},
			"GetShardIterator": {"StreamName": c.stream, "ShardId": shard0, "ShardIteratorType": "LATEST"},
			"SubscribeToShard": {"ConsumerARN": arn, "ShardId": shard0, "StartingPosition": m{"Type": "LATEST"}},
		} {
			in["DryRun"] = true
			for _, got := range []answer{a.call(op, in), a.callCBOR(op, in)} {
				if got.status != 400 || got.body["__type"] != c.want {
					t.Fatalf("%s on %s: %d %v, want %s", op, c.stream, got.status, got.body, c.want)
				}
			}
		}
		for _, l := range e.broker.locates {
			if l.Iterator {
				t.Error("a dry run counts against the shard's limit of iterators")
			}
		}
	}
	a.refused("PutRecord", m{"StreamName": "a-2", "PartitionKey": "k", "Data": data, "DryRun": true},
		kinesis.CodeResourceNotFound, "Stream a-2 under account "+testAccount+" not found.")
	a.ok("PutRecord", m{"StreamName": "a-1", "PartitionKey": "k", "Data": data, "DryRun": false})
	if n := len(e.read(e.iterator("a-1", shard0, "TRIM_HORIZON", nil), nil)["Records"].([]any)); n != 2 {
		t.Errorf("the shard has %d records, want 2", n)
	}
}

func TestDryRunsHaveTheirOwnRequestRate(t *testing.T) {
	e, _ := newTenantEnv(t, "requests-per-second: 2")
	e.create("a-1", 1)
	for i, c := range []struct {
		dry  bool
		want any
	}{
		{true, kinesis.CodeDryRun},
		{true, kinesis.CodeDryRun},
		{false, nil},
		{true, kinesis.CodeDryRun}, // counts as an ordinary request
		{true, kinesis.CodeProvisionedThroughputExceeded},
	} {
		a := e.as("A").call("PutRecord", m{"StreamName": "a-1", "PartitionKey": "k", "Data": "", "DryRun": c.dry})
		if a.body["__type"] != c.want {
			t.Errorf("put %d: %s, want %v", i, a.raw, c.want)
		}
	}
}
