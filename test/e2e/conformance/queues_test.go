package conformance

import (
	"fmt"
	"path"
	"strings"
	"time"
)

// Section 8: the control operations of queues.

const startingPosition = "StreamConfigurationList.StartingPosition"

func queueNamed(name string) m {
	return m{"QueueName": name, "StreamConfigurationList": list{m{"StreamARN": "<ARN>"}}}
}

// queue is the ARN of a queue.
type queue string

// in returns an input that is valid for most operations on the queue. Each ignores the other members.
func (q queue) in() m {
	return m{"QueueARN": string(q), "ResourceARN": string(q), "QueueAttributes": m{}, "Tags": m{"a": "b"}, "TagKeys": list{"k"}, "Entries": list{m{"ReceiptHandle": "x"}}}
}

func (q queue) notFound() string {
	return "Queue " + path.Base(string(q)) + " under account <A> not found."
}

// createQueue creates a queue whose description must match want.
func (c *caller) createQueue(in m, want any) queue {
	c.Helper()
	return queue(c.gives("CreateQueue", in, m{"QueueDescription": want})["QueueDescription"].(m)["QueueARN"].(string))
}

// activeQueue waits until a queue is ACTIVE, and returns its description.
func (c *caller) activeQueue(q queue) (got m) {
	c.Helper()
	c.eventually(func() error {
		if got = c.ok("DescribeQueue", q.in())["QueueDescription"].(m); got["QueueStatus"] != "ACTIVE" {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	return got
}

// streamWithQueue creates the row's stream on demand, and an ACTIVE queue with the same name.
func (c *caller) streamWithQueue() queue {
	c.Helper()
	c.create(0, m{"ShardCount": nil})
	q := c.createQueue(queueNamed("<S>"), anything)
	c.activeQueue(q)
	return q
}

// deleteQueue deletes a queue and waits until it is gone.
func (c *caller) deleteQueue(q queue) {
	c.Helper()
	c.empty("DeleteQueue", q.in())
	c.refusal("DescribeQueue", c.exceed("DescribeQueue", q.in()), notFound, q.notFound())
}

func attributes(visibility, maxReceives int) m {
	dead := m{"TargetType": "BUILT_IN", "MaxReceiveCount": maxReceives}
	if maxReceives == 0 {
		dead = m{"TargetType": "NONE"}
	}
	return m{"VisibilityTimeoutSeconds": visibility, "DeadLetterConfiguration": dead}
}

func timeIn(structure m, member string) moment {
	at, _ := instant(structure[member])
	return at
}

var queueRows = []row{
	{"8 CreateQueue/defaults and effective start", func(c *caller) {
		c.create(0, m{"ShardCount": nil})
		want := m{
			"QueueName": "<S>", "QueueARN": like(`arn:aws:kinesis:us-east-1:0{12}:queue/[a-z0-9]{17}`), "QueueStatus": "CREATING", "QueueCreationTimestamp": aTime,
			"StreamConfigurationList": list{m{"StreamARN": "<ARN>", "StartingPosition": m{"Type": "LATEST"}}}, "QueueAttributes": attributes(30, 6),
		}
		got := c.activeQueue(c.createQueue(queueNamed("<S>"), want))
		born, later := timeIn(c.summary(), "StreamCreationTimestamp"), timeIn(got, "QueueCreationTimestamp")
		c.want("queue", with(with(want, "QueueStatus", "ACTIVE"), startingPosition+".Timestamp", later), got)
		for i, p := range []struct {
			given     m
			effective moment
		}{
			{m{"Type": "TRIM_HORIZON"}, born},
			{m{"Type": "AT_TIMESTAMP", "Timestamp": born - 5000}, born},
			{m{"Type": "AT_TIMESTAMP", "Timestamp": later}, later},
		} {
			in := with(with(queueNamed(fmt.Sprint("<S>-", i)), startingPosition, p.given), "QueueAttributes", attributes(0, i))
			c.want("queue", some(with(in, startingPosition+".Timestamp", p.effective)), c.activeQueue(c.createQueue(in, some(in))))
		}
		c.want("summary", some{"QueueCount": 4, "ConsumerCount": 0}, c.summary())
	}},
	{"8 CreateQueue/refusals", func(c *caller) {
		c.streamWithQueue()
		in, one := queueNamed("<S>"), m{"StreamARN": "<ARN>"}
		many, _ := manyTags(51)
		c.refused("CreateQueue", in, resourceInUse, "Queue <S> under account <A> already exists.")
		c.refused("CreateQueue", with(in, "Tags", many), invalidArgument, "Queue <S> under account <A> cannot have more than 50 tags.")
		c.refusedLike("CreateQueue", with(in, "StreamConfigurationList", list{one, one}), validation, ".*exactly one.*")
		c.refusedLike("CreateQueue", with(in, "QueueAttributes", m{"DeadLetterConfiguration": m{"TargetType": "BUILT_IN"}}), validation, "MaxReceiveCount is required.*")
		future := moment(time.Now().Add(time.Hour).UnixMilli())
		c.refusedLike("CreateQueue", with(in, startingPosition, m{"Type": "AT_TIMESTAMP"}), validation, "Timestamp is required.*")
		c.refusedLike("CreateQueue", with(in, startingPosition, m{"Type": "LATEST", "Timestamp": future}), validation, "Timestamp is required.*")
		c.refusedLike("CreateQueue", with(in, startingPosition, m{"Type": "AT_TIMESTAMP", "Timestamp": future}), invalidArgument, ".*cannot be greater.*")
		c.s += "-provisioned"
		c.create(1)
		c.refusedLike("CreateQueue", in, validation, ".*--queues-on-provisioned.")
	}},
	{"8 UpdateQueue/absent attributes stay", func(c *caller) {
		q := c.streamWithQueue()
		for _, step := range [][2]m{
			{without(attributes(0, 0), "DeadLetterConfiguration"), attributes(0, 6)},
			{attributes(5, 1000), attributes(5, 1000)},
			{without(attributes(0, 0), "VisibilityTimeoutSeconds"), attributes(5, 0)},
		} {
			c.gives("UpdateQueue", with(q.in(), "QueueAttributes", step[0]), m{"QueueDescription": some{"QueueStatus": "UPDATING", "QueueAttributes": step[1]}})
			c.want("queue", some{"QueueAttributes": step[1]}, c.activeQueue(q))
		}
	}},
	{"8 DeleteQueue/frees the name and the stream", func(c *caller) {
		q := c.streamWithQueue()
		const hasQueues = "Stream <S> under account <A> has queues. Delete the queues first."
		c.refused("DeleteStream", m{"StreamName": "<S>", "EnforceConsumerDeletion": true}, resourceInUse, hasQueues)
		c.refused("UpdateStreamMode", m{"StreamARN": "<ARN>", "StreamModeDetails": m{"StreamMode": "PROVISIONED"}}, resourceInUse, hasQueues)
		c.deleteQueue(q)
		second := c.createQueue(queueNamed("<S>"), anything)
		for _, op := range []string{"UpdateQueue", "DeleteQueue", "TagResource", "GetResourcePolicy"} {
			c.refused(op, q.in(), notFound, q.notFound())
		}
		c.deleteQueue(second)
		c.empty("DeleteStream", m{"StreamName": "<S>"})
	}},
	{"8 ListQueues/pages and filters", func(c *caller) {
		q := c.streamWithQueue()
		c.createQueue(queueNamed("<S>-b"), anything)
		c.createQueue(queueNamed("<S>-a"), anything)
		streams := list{m{"StreamARN": "<ARN>", "StreamCreationTimestamp": timeIn(c.summary(), "StreamCreationTimestamp")}}
		in := m{"StreamFilter": streams, "MaxResults": 2}
		first := m{"QueueName": "<S>", "QueueARN": string(q), "QueueStatus": "ACTIVE", "QueueCreationTimestamp": aTime, "Streams": streams}
		page := c.gives("ListQueues", in, m{"QueueSummaries": list{first, some{"QueueName": "<S>-a"}}, "NextToken": someText})
		c.gives("ListQueues", with(in, "NextToken", page["NextToken"]), m{"QueueSummaries": list{some{"QueueName": "<S>-b"}}})
		c.gives("ListQueues", with(in, "StreamFilter.StreamARN", "<ARN>-unknown"), m{"QueueSummaries": list{}})
		c.gives("ListQueues", with(in, "StreamFilter.StreamCreationTimestamp", moment(1700000000000)), m{"QueueSummaries": list{}})
	}},
	{"8 queues/tags and policies", func(c *caller) {
		c.create(0, m{"ShardCount": nil})
		q := c.createQueue(with(queueNamed("<S>"), "Tags", m{"k": "v", "l": "w"}), anything)
		c.activeQueue(q)
		c.empty("TagResource", q.in())
		c.empty("UntagResource", q.in())
		c.gives("ListTagsForResource", q.in(), m{"Tags": pairs("a", "b", "l", "w")})
		many, _ := manyTags(49)
		c.refused("TagResource", with(q.in(), "Tags", many), invalidArgument, "Queue <S> under account <A> cannot have more than 50 tags.")

		policy := `{"Statement":{"Effect":"Allow","Principal":{"AWS":"111111111111"},"Action":["kinesis:DescribeQueue","kinesis:ReceiveQueueRecords"],"Resource":"` + string(q) + `"}}`
		c.empty("PutResourcePolicy", with(q.in(), "Policy", policy))
		for from, to := range map[string]string{"Describe": "Delete", "Records": "*", "Action": "NotAction", "111111111111": "*", "AWS": "Service"} {
			c.refusedLike("PutResourcePolicy", with(q.in(), "Policy", strings.Replace(policy, from, to, 1)), invalidArgument, ".*statement 1.*")
		}
		c.gives("GetResourcePolicy", q.in(), m{"Policy": policy})
		c.gives("GetResourcePolicy", m{"ResourceARN": "<ARN>"}, m{"Policy": "{}"})
		c.empty("DeleteResourcePolicy", q.in())
	}},
}

var slowQueueRows = []row{
	{"8 queues/CREATING and DELETING", func(c *caller) {
		c.creating()
		c.refused("CreateQueue", queueNamed("<S>"), resourceInUse, "Stream <S> under account <A> not ACTIVE, instead in state CREATING")
		c.updating()
		q := c.createQueue(queueNamed("<S>"), anything)
		for _, state := range []string{"CREATING", "DELETING"} {
			c.gives("DescribeQueue", q.in(), m{"QueueDescription": some{"QueueStatus": state}})
			for _, op := range []string{"UpdateQueue", "TagResource", "UntagResource"} {
				c.refused(op, q.in(), resourceInUse, "Queue <S> under account <A> not ACTIVE, instead in state "+state+".")
			}
			for _, op := range []string{"ReceiveQueueRecords", "AcknowledgeQueueRecords"} {
				c.refused(op, q.in(), notFound, q.notFound())
			}
			c.empty("DeleteQueue", q.in())
		}
	}},
}

var clockedQueueRows = []row{
	{"8 queues/UPDATING", func(c *caller) {
		q := c.streamWithQueue()
		c.put("k", "x")
		c.forward(time.Minute) // the gateway's clock sets the end of the transition
		c.ok("UpdateQueue", q.in())
		c.refused("UpdateQueue", q.in(), resourceInUse, "Queue <S> under account <A> not ACTIVE, instead in state UPDATING.")
		c.gives("ReceiveQueueRecords", q.in(), m{"QueueRecords": list{anything}})
		c.empty("TagResource", q.in())
		c.empty("DeleteQueue", q.in())
	}},
}

// ledgerRows need all streams of the account, and a node without a transition delay.
var ledgerRows = []row{
	{"8 queues/change at once and are no streams", func(c *caller) {
		c.create(0, m{"ShardCount": nil})
		account := func() string { return fmt.Sprint(c.ok("DescribeLimits", m{}), c.ok("ListStreams", m{})) }
		before := account()
		q := c.createQueue(queueNamed("<S>"), anything)
		c.ok("UpdateQueue", q.in())
		c.ok("UpdateQueue", q.in())
		c.want("account", before, account())
		arn := c.arn("queue/" + path.Base(string(q)))
		in := m{"StreamARN": arn, "ResourceARN": arn, "PartitionKey": "k", "Data": []byte("x"), "ShardId": "0", "ShardIteratorType": "LATEST"}
		for _, op := range []string{"PutRecord", "GetShardIterator", "ListShards", "DeleteStream", "GetResourcePolicy"} {
			c.refusedLike(op, in, notFound, ".*")
		}
		c.empty("DeleteQueue", q.in())
		c.empty("DeleteStream", m{"StreamName": "<S>"})
	}},
}
