package conformance

import (
	"net/http"
	"strconv"
	"strings"
)

// Record distribution, according to AWS's API model and developer guide.

const (
	setStrategy   = "UpdateStreamRecordDistributionStrategy"
	needsOnDemand = "RecordDistributionStrategy=AUTO is only supported for on-demand streams. "
)

func strategy(name string) m { return m{"StreamARN": "<ARN>", "RecordDistributionStrategy": name} }

func (c *caller) createAuto() {
	c.Helper()
	c.create(0, m{"ShardCount": nil, "RecordDistributionStrategy": "AUTO"})
}

// shardsOfPuts sends a PutRecord four times, and returns how many shards got a record.
func (c *caller) shardsOfPuts(in m) int {
	c.Helper()
	shards := map[any]bool{}
	for range 4 {
		shards[c.ok("PutRecord", in)["ShardId"]] = true
	}
	return len(shards)
}

var distributionRows = []row{
	{"distribution/only on demand", func(c *caller) {
		const provisioned = needsOnDemand + "Stream <S> is using PROVISIONED mode."
		c.refused("CreateStream", m{"StreamName": "<S>", "ShardCount": 1, "RecordDistributionStrategy": "AUTO"}, invalidArgument, provisioned)
		c.create(1)
		c.refused(setStrategy, strategy("AUTO"), invalidArgument, provisioned)
		if got, has := c.summary()["RecordDistributionStrategy"]; has {
			c.Errorf("a provisioned stream has the strategy %v", got)
		}
		c.empty("UpdateStreamMode", m{"StreamARN": "<ARN>", "StreamModeDetails": m{"StreamMode": "ON_DEMAND"}})
		c.active()
		c.want("summary", some{"RecordDistributionStrategy": "USER_PARTITION_KEY"}, c.summary())
		c.empty(setStrategy, strategy("AUTO"))
		c.want("summary", some{"RecordDistributionStrategy": "AUTO", "StreamStatus": "ACTIVE"}, c.summary())
		c.refused("UpdateStreamMode", m{"StreamARN": "<ARN>", "StreamModeDetails": m{"StreamMode": "PROVISIONED"}},
			invalidArgument, needsOnDemand+"Switch stream <S> to USER_PARTITION_KEY first.")
	}},
	{"distribution/keys route only the KPL's aggregates", func(c *caller) {
		c.createAuto()
		plain := c.shardsOfPuts(putIn("k", []byte("x"), nil))
		explicit := c.shardsOfPuts(putIn("k", []byte("x"), m{"ExplicitHashKey": strings.Repeat("9", 39)}))
		aggregated := c.shardsOfPuts(putIn("k", []byte("\xf3\x89\x9a\xc2\x0a"), nil))
		c.empty(setStrategy, strategy("USER_PARTITION_KEY"))
		if got := [4]int{plain, explicit, aggregated, c.shardsOfPuts(putIn("k", []byte("x"), nil))}; got != [4]int{4, 4, 1, 1} {
			c.Errorf("the records went to %v shards", got)
		}
	}},
	{"distribution/a record comes back with or without its key", func(c *caller) {
		c.createAuto()
		out := c.ok("PutRecords", m{"StreamName": "<S>", "Records": list{m{"Data": []byte{}}, m{"Data": []byte("x"), "PartitionKey": "k"}}})
		shard := out["Records"].(list)[0].(m)["ShardId"].(string)
		_, event := c.subscribe(c.consumer("c"), shard, "TRIM_HORIZON", nil).records(2)
		for _, read := range []m{c.read(c.iterator(shard, "TRIM_HORIZON")), event} {
			records := read["Records"].(list)
			if _, has := records[0].(m)["PartitionKey"]; has || records[1].(m)["PartitionKey"] != "k" {
				c.Errorf("%v", records)
			}
		}
	}},
	{"distribution/refused puts", func(c *caller) {
		c.createAuto()
		keyless := m{"StreamName": "<S>", "Data": []byte("x")}
		number := c.ok("PutRecord", m{"StreamName": "<S>", "Data": []byte("x"), "PartitionKey": nil})["SequenceNumber"]
		c.refused("PutRecord", putIn("k", []byte("x"), m{"SequenceNumberForOrdering": number}), invalidArgument,
			"Stream has SERVICE_DEFINED PartitionKey enabled. SequenceNumberForOrdering must not be provided.")
		c.refusedLike("PutRecord", putIn("", []byte("x"), nil), validation, "1 validation error detected: Value '' at 'partitionKey'.*")
		c.refusedLike("PutRecord", m{"StreamName": "<S>"}, validation, "1 validation error detected: Value null at 'data'.*")
		c.empty(setStrategy, strategy("USER_PARTITION_KEY"))
		c.refused("PutRecord", keyless, validation,
			"1 validation error detected: Value null at 'partitionKey' failed to satisfy constraint: Member must not be null")
	}},
	{"distribution/an SDK's attempts are stored once", func(c *caller) {
		c.createAuto()
		attempt := func(n int) answer {
			return c.send(http.MethodPost, target+"PutRecord", inJSON.contentType, []byte(c.text(`{"StreamName":"<S>","PartitionKey":"k","Data":"eA=="}`)),
				"Amz-Sdk-Invocation-Id", "11111111-2222-4333-8444-555555555555", "Amz-Sdk-Request", "attempt="+strconv.Itoa(n))
		}
		second, late, third := attempt(2), attempt(1), attempt(3)
		c.empty(setStrategy, strategy("USER_PARTITION_KEY"))
		fourth := attempt(4)
		if second.status != http.StatusOK || late.status == http.StatusOK || string(third.raw) != string(second.raw) || string(fourth.raw) != string(second.raw) {
			c.Errorf("attempts 2, 1, 3 and 4: %s, %s, %s, %s", second.raw, late.raw, third.raw, fourth.raw)
		}
	}},
}
