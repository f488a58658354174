package operation

import (
	"slices"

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
	ours := m.Cluster.AccountId
	user, account := c.who.Principal(ours)
	for _, n := range deleted.withParts(m) {
		text := n.policy(m)
		if text == "" || c.authorizeOp(kinesis.DeleteResourcePolicy, m, n) == nil {
			continue
		}
		d := c.policies.of(text)
		opens := func(op kinesis.Op) bool {
			return d.HasDenyOf(policy.Request{Action: "kinesis:" + string(op)}) && c.authorizeOp(op, m, n) != nil
		}
		// A condition that stops the creation now may let it pass later, or from another address.
		parent := mention{Address: n.Address}
		creator := *c
		creator.supposed = -c.supposed // here a right counts against the caller
		recreates := creator.authorizeOp(creators[c.Op], m, parent) == nil || c.Op != kinesis.DeleteStream && c.hasConditions(m, parent)
		if d.HasDenyFor(user, account) || recreates && slices.ContainsFunc(kinesis.Actions(), opens) {
			return kinesis.DenyWouldEnd(user, c.Op, deleted.resource(c.Region(), ours).ARN, n.resource(c.Region(), ours).ARN)
		}
	}
	return nil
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
