package operation

import (
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// longestPoll is the largest WaitTimeSeconds. A call may outlast its session by this time, because an SDK
// renews credentials only between calls.
const longestPoll = 20 * time.Second

// Reauthorize refuses a long poll whose caller has lost its access key or its right to the queue
// since the call began.
func (c *Call) Reauthorize(q Queue) *kinesis.Error {
	return c.reauthorize(q.Metadata, mention{Address: Address{Name: q.Source.Name, Account: q.Account}, queue: q.ID})
}

// ReauthorizeConsumer is like Reauthorize, for a subscription.
func (c *Call) ReauthorizeConsumer(t Target, consumer *pb.ConsumerRef) *kinesis.Error {
	return c.reauthorize(t.Metadata, mention{Address: Address{Name: t.Stream.Name, Account: t.Account}, consumer: consumer})
}

func (c *Call) reauthorize(m *metadata.View, n mention) *kinesis.Error {
	if c.who == nil {
		return nil
	}
	who := c.find([]byte(c.who.AccessKey), []byte(c.who.Secret.Token))
	if who == nil || who.Secret.Key != c.who.Secret.Key {
		return kinesis.UnrecognizedClient()
	}
	now := c.Clock.Now()
	admitted := now
	if who.Session != nil {
		admitted = now.Add(-longestPoll)
	}
	if refusal := who.Secret.Admit([]byte(c.who.Secret.Token), admitted); refusal != nil {
		return refusals[refusal.Reason](refusal, now)
	}
	if who == c.who && m == c.reauthorized {
		return nil
	}
	c.who, c.reauthorized = who, nil
	denied := c.authorize(m, n)
	if denied == nil && !c.hasConditions(m, n) { // a condition on the time can change its result
		c.reauthorized = m
	}
	return denied
}
