package operation

import (
	"cmp"
	"strconv"
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has the rights for event source mappings. A mapping reads and writes for its creator, so the
// creator needs those rights itself.

// AuthorizeAction refuses the call unless the caller's list of actions has its operation.
func (c *Call) AuthorizeAction() *kinesis.Error {
	return c.authorizeOp(c.Op, c.Metacache.Load(), mention{anywhere: true})
}

func MappingARN(region, account, id string) string {
	return stream.ARN("lambda", region, account, "event-source-mapping:"+id)
}

// anyMapping stands for the id of a new mapping.
const anyMapping = "*"

// mappingMention returns the mention of a mapping. consumer is NAME:SECONDS, or empty.
func mappingMention(streamName, consumer, id string) mention {
	n := mention{Address: Address{Name: streamName}, mapping: id}
	if name, seconds, ok := strings.Cut(consumer, ":"); ok {
		created, _ := strconv.ParseInt(seconds, 10, 64) // the creation has checked the form
		n.consumer = &pb.ConsumerRef{Name: name, CreatedS: created}
	}
	return n
}

// reading returns the action with which a mapping reads, and its source.
func (n mention) reading() (kinesis.Op, mention) {
	if n.mapping = ""; n.consumer != nil {
		return kinesis.SubscribeToShard, n
	}
	return kinesis.GetRecords, n
}

// AuthorizeMapping refuses the call unless the caller may use its operation on a mapping. It returns hidden
// if the mapping does not exist for the caller, who has another account or whose lists lack the stream.
func (c *Call) AuthorizeMapping(m *metadata.View, v *metadata.Stream, mapping *pb.Mapping, hidden *kinesis.Error) *kinesis.Error {
	n := mappingMention(v.Name, mapping.Settings.GetConsumer(), mapping.Id)
	denied := c.authorize(m, n)
	if denied != nil && c.decide(c.Op, m, n).reason != policyDenies {
		return hidden
	}
	return denied
}

// MayOnMapping reports whether the caller may use an action on a mapping.
func (c *Call) MayOnMapping(op kinesis.Op, m *metadata.View, v *metadata.Stream, mapping *pb.Mapping) bool {
	return c.decide(op, m, mappingMention(v.Name, mapping.Settings.GetConsumer(), mapping.Id)).allows()
}

// MayReadThrough reports whether the caller may read what a mapping reads.
func (c *Call) MayReadThrough(v *metadata.Stream, mapping *pb.Mapping) bool {
	return c.denial(mappingMention(v.Name, mapping.Settings.GetConsumer(), mapping.Id).reading()) == nil
}

// AuthorizeSource refuses the call unless the caller may create or change a mapping of a stream, and may read
// what that reads. consumer is NAME:SECONDS, or empty. id is empty for a new mapping.
func (c *Call) AuthorizeSource(m *metadata.View, a Address, consumer, id string) *kinesis.Error {
	c.streamName = a.Name
	n := mappingMention(a.Name, consumer, cmp.Or(id, anyMapping))
	denied := c.authorize(m, n)
	if denied != nil && c.decide(c.Op, m, n).reason != policyDenies {
		return denied
	}
	op, source := n.reading()
	if consumer == "" {
		source.Address = a
	}
	return cmp.Or(c.authorizeOp(op, m, source), denied)
}

// AuthorizePuts refuses the call unless the caller may put records into a stream.
func (c *Call) AuthorizePuts(m *metadata.View, a Address) *kinesis.Error {
	return c.authorizeOp(kinesis.PutRecord, m, mention{Address: a})
}
