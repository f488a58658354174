package conformance

import "slices"

// Section 1.11: dry runs. AWS documents the classes of their errors, but not the text of a success.

func dry(in m) m { return with(in, "DryRun", true) }

// dryRuns makes a dry run of each operation that has one, and expects all to pass their checks.
func (c *caller) dryRuns(iterator, consumer string) {
	c.Helper()
	const class = "DryRunOperationException"
	text := func(op string) string {
		return "DryRunOperation validation succeeded while calling " + op + " operation.: Request would have succeeded, but DryRun flag is set."
	}
	c.refused("PutRecord", dry(putIn("k", []byte("dry"), nil)), class, text("PutRecord"))
	c.refused("PutRecords", dry(m{"StreamName": "<S>", "Records": repeated(500, m{"PartitionKey": "k", "Data": []byte("dry")})}), class, text("PutRecords"))
	c.refused("GetShardIterator", dry(at("LATEST", nil)), class, text("GetShardIterator"))
	c.refused("GetRecords", dry(m{"ShardIterator": iterator}), class, text("GetRecords"))
	c.refusedSubscription(dry(position(consumer, "0", "LATEST", nil)), class, text("SubscribeToShard"))
}

var dryRunRows = []row{
	{"1.11 DryRun/stores nothing and keeps a subscription", func(c *caller) {
		c.create(1)
		arn := c.consumer("c")
		live := c.subscribe(arn, "0", "TRIM_HORIZON", nil)
		c.dryRuns(c.iterator("0", "LATEST"), arn)
		c.put("k", "real", m{"DryRun": false})
		if got, _ := live.records(1); !slices.Equal(got, []string{"real"}) {
			c.Errorf("the subscription got %q", got)
		}
	}},
	{"1.11 DryRun/fails as the real call does", func(c *caller) {
		c.create(1)
		arn := c.consumer("c")
		for op, inputs := range map[string][]m{
			"PutRecord": {
				putIn("k", []byte("x"), m{"StreamName": "<S>-missing"}), putIn("k", []byte("x"), hashed(twoTo128)),
				putIn("k", make([]byte, 1<<20+1), nil),
			},
			"PutRecords":       {{"StreamName": "<S>", "Records": list{}}},
			"GetShardIterator": {at("AT_TIMESTAMP", nil), at("LATEST", m{"ShardId": "7"})},
			"GetRecords":       {{"ShardIterator": "AAAA"}, {"ShardIterator": c.iterator("0", "LATEST"), "StreamARN": "<ARN>-other"}},
			"SubscribeToShard": {position(arn+"0", "0", "LATEST", nil), position(arn, "7", "LATEST", nil), position(arn, "0", "AT_TIMESTAMP", nil)},
		} {
			for _, in := range inputs {
				c.want(op, c.call(op, in).body, c.call(op, dry(in)).body)
			}
		}
	}},
}

var meteredDryRunRows = []row{
	{"1.11 DryRun/uses no limit of the shard", func(c *caller) {
		c.create(1)
		iterator, arn := c.iterator("0", "LATEST"), c.consumer("c")
		for range 12 {
			c.dryRuns(iterator, arn)
		}
		c.put("k", "real")
		c.read(c.iterator("0", "TRIM_HORIZON"))
		c.subscribe(arn, "0", "TRIM_HORIZON", nil).records(1)
	}},
}
