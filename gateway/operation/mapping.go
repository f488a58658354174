package operation

import (
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	"shardstream/stream"
)

// This file has the rights for event source mappings. A mapping reads and writes for its creator, so the
// creator needs those rights itself.

// AuthorizeAction refuses the call unless the caller's list of actions has its operation.
func (c *Call) AuthorizeAction() *kinesis.Error {
	if c.who == nil || c.who.AllowsAction(string(c.Op)) {
		return nil
	}
	user, _ := c.who.Principal(c.Mirror.Load().Cluster.GetAccountId())
	return kinesis.AccessDenied(user, c.Op, "*")
}

// MayUseMappingsOf reports whether the mappings of a stream exist for the caller. That takes a key of the
// cluster's account whose list covers the stream.
func (c *Call) MayUseMappingsOf(m *metadata.View, name string) bool {
	if c.who == nil {
		return true
	}
	ours := m.Cluster.AccountId
	_, account := c.who.Principal(ours)
	return account == ours && c.who.Allows(string(c.Op), mention{Address: Address{Name: name}}.resource(c.Region(), ours))
}

// AuthorizeSource refuses the call unless the caller may give a stream a mapping, and may read what that
// reads. consumer is NAME:SECONDS, or empty.
func (c *Call) AuthorizeSource(m *metadata.View, a Address, consumer string) *kinesis.Error {
	if c.streamName = a.Name; c.who == nil {
		return nil
	}
	ours := m.Cluster.AccountId
	arn := stream.ARN("kinesis", c.Region(), ours, "stream/"+a.Name)
	if !c.MayUseMappingsOf(m, a.Name) {
		user, _ := c.who.Principal(ours)
		return kinesis.AccessDenied(user, c.Op, arn)
	}
	if consumer != "" {
		return c.authorizeOp(kinesis.SubscribeToShard, m, mentionOf(arn+"/consumer/"+consumer))
	}
	return c.authorizeOp(kinesis.GetRecords, m, mention{Address: a})
}

// AuthorizePuts refuses the call unless the caller may put records into a stream.
func (c *Call) AuthorizePuts(m *metadata.View, a Address) *kinesis.Error {
	if c.who == nil {
		return nil
	}
	return c.authorizeOp(kinesis.PutRecord, m, mention{Address: a})
}
