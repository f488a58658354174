package operation

import (
	"slices"
	"strings"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A Deny must leave no detour: no other operation that reads the same records,
// and no deletion that takes the policy with it.

// handsOutRecords lists the operations that give records to the caller, or to a bucket of its choice.
var handsOutRecords = map[kinesis.Op]bool{
	kinesis.GetRecords: true, kinesis.SubscribeToShard: true,
	kinesis.ReceiveQueueRecords: true, kinesis.ReceiveDeadLetterQueueRecords: true,
	kinesis.CreateChannel: true, kinesis.UpdateChannel: true,
}

// inheritedPolicy returns the policy of the stream of a consumer, a queue or a channel. It returns ""
// for a stream.
func (n mention) inheritedPolicy(m *metadata.View) string {
	if n.consumer == nil && n.queue == "" && n.channel == "" {
		return ""
	}
	if v := n.stream(m); v != nil {
		return v.Policy
	}
	return ""
}

// creators maps each operation that deletes a resource with a policy to the operation that creates one.
var creators = map[kinesis.Op]kinesis.Op{
	kinesis.DeleteStream:             kinesis.CreateStream,
	kinesis.DeregisterStreamConsumer: kinesis.RegisterStreamConsumer,
	kinesis.DeleteQueue:              kinesis.CreateQueue,
}

// keepDenies refuses a deletion that would end a Deny, unless the caller may delete that policy anyway.
// A Deny counts if it names the caller. A Deny for others counts if the caller can create the resource
// again, and would then have given them a right that it lacks itself. A Deny counts even if its condition
// does not hold for this call, because the condition may hold for the next call.
func (c *Call) keepDenies(m *metadata.View, deleted mention) *kinesis.Error {
	n, ends := c.endedDeny(m, deleted)
	if !ends {
		return nil
	}
	ours := m.Cluster.AccountId
	user, _ := c.who.Principal(ours)
	return kinesis.DenyWouldEnd(user, c.Op, deleted.resource(c.Region(), ours).ARN, n.resource(c.Region(), ours).ARN)
}

// endedDeny returns the first resource whose policy has a Deny that counts for keepDenies.
func (c *Call) endedDeny(m *metadata.View, deleted mention) (mention, bool) {
	ours := m.Cluster.AccountId
	user, account := c.who.Principal(ours)
	for _, n := range deleted.withParts(m) {
		text := n.policy(m)
		if text == "" || c.authorizeOp(kinesis.DeleteResourcePolicy, m, n) == nil {
			continue
		}
		d := c.policies.of(text)
		opens := func(op kinesis.Op) bool {
			return d.HasDenyOf(policy.Request{Action: actionName(op)}) && c.authorizeOp(op, m, n) != nil
		}
		// A condition that stops the creation now may let it pass later, or from another address.
		parent := mention{Address: n.Address}
		creator := *c
		creator.supposed = -c.supposed // here a right counts against the caller
		recreates := creator.authorizeOp(creators[c.Op], m, parent) == nil || c.Op != kinesis.DeleteStream && c.hasConditions(m, parent)
		if d.HasDenyFor(user, account) || recreates && slices.ContainsFunc(slices.Concat(kinesis.Actions(), mappingOps), opens) {
			return n, true
		}
	}
	return mention{}, false
}

// withParts returns the mention, and for a stream also its consumers and queues.
func (n mention) withParts(m *metadata.View) []mention {
	all, v := []mention{n}, n.stream(m)
	if v == nil || n.consumer != nil || n.queue != "" {
		return all
	}
	a := Address{Name: v.Name, Account: m.Cluster.AccountId}
	for _, consumer := range v.Consumers {
		all = append(all, mention{Address: a, consumer: &pb.ConsumerRef{Name: consumer.Name, CreatedS: consumer.CreatedMs / 1000}})
	}
	for _, name := range m.LedgerNames() {
		if ledger := m.StreamByName(name); ledger.Queue.GetStreamId() == v.Id {
			all = append(all, mention{Address: a, queue: metadata.QueueID(ledger.Stream)})
		}
	}
	return all
}

// deliveriesOf returns the channels and the mappings of a stream, which may be nil. They read without a caller.
func deliveriesOf(v *metadata.Stream) (all []mention) {
	if v == nil {
		return nil
	}
	for _, ch := range v.Channels {
		all = append(all, mention{Address: Address{Name: v.Name}, channel: ch.Id})
	}
	for _, mapping := range v.Mappings {
		all = append(all, mappingMention(v.Name, mapping.Settings.GetConsumer(), mapping.Id))
	}
	return all
}

// WarnOfDeliveries logs the channels and mappings that keep delivering, although the new policy of their
// source could refuse their creation. The cluster does not know who has created them.
func (c *Call) WarnOfDeliveries(arn string, d *policy.Document) {
	m := c.Metacache.Load()
	source := resourceMention(m, arn)
	denies := func(op kinesis.Op) bool { return d.HasDenyOf(policy.Request{Action: actionName(op), Reads: true}) }
	var names []string
	for _, n := range deliveriesOf(source.stream(m)) {
		read, _ := n.reading()
		needed := []kinesis.Op{CreateMapping, read}
		if n.channel != "" {
			needed = []kinesis.Op{kinesis.CreateChannel, kinesis.AssociateStreamsWithChannel}
		}
		if (source.scope() == OnStream || source.holder() == n.holder()) && slices.ContainsFunc(needed, denies) {
			names = append(names, n.label())
		}
	}
	if len(names) > 0 {
		c.Log.Warn("a Deny does not stop earlier channels and mappings; delete those that the denied callers have created",
			"resource", source.label(), "delivering", strings.Join(names, " "))
	}
}
