// Package consumers implements the operations on consumers, including SubscribeToShard.
package consumers

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/resources"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/token"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Behaviour: RegisterStreamConsumer adds a consumer to an ACTIVE stream. The
// consumer is CREATING for TransitionDelay, and then ACTIVE. Its ARN contains
// its creation second, so a reused name gets a new ARN. After
// DeregisterStreamConsumer, the consumer is DELETING and then gone.
// DescribeStreamConsumer includes the stream's ARN. ListStreamConsumers omits
// that ARN, and returns up to 100 consumers, oldest first.
//   - A request names a consumer by its ARN, by StreamARN and ConsumerName, or
//     by all three, which must agree.
//   - If a consumer in any state has the name, the error is ResourceInUse.
//   - A request with a NextToken still needs the StreamARN, which must match
//     the token's stream.

const maxListedConsumers = 100

func registerStreamConsumer(c *operation.Call, in *kinesis.RegisterStreamConsumerInput) (*kinesis.RegisterStreamConsumerOutput, *kinesis.Error) {
	m, v, failure := c.Locate(nil, in.StreamARN)
	if failure != nil {
		return nil, failure
	}
	account, name := m.Cluster.AccountId, *in.ConsumerName
	if failure := resources.CheckTags(in.Tags, v.Name, account); failure != nil {
		return nil, failure
	}
	if len(in.Tags) > resources.MaxTags {
		return nil, kinesis.TooManyTags(v.Name, account)
	}
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_RegisterConsumer{RegisterConsumer: &pb.RegisterConsumer{
		StreamId: v.Id, Name: name, Tags: in.Tags, TransitionAfterMs: c.TransitionEnd(),
		Limit: Limit(c, m), CreatingLimit: c.AccountLimit(awsCreatingConsumers),
	}}})
	if err != nil {
		return nil, c.Fail(err, operation.Subject{Name: v.Name, Account: account})
	}
	switch r.Refusal {
	case pb.Refusal_REFUSAL_CONSUMER_EXISTS:
		return nil, kinesis.Errorf(kinesis.CodeResourceInUse, "Consumer %s under stream %s already exists for account %s.", name, v.Name, account)
	case pb.Refusal_REFUSAL_CONSUMER_LIMIT:
		return nil, kinesis.TooManyConsumers(v.Name, account, int(r.Limit))
	case pb.Refusal_REFUSAL_CREATING_LIMIT:
		return nil, kinesis.TooManyCreatingConsumers(v.Name, account, int(r.Limit))
	}
	if failure := c.Refused(r, operation.Subject{Name: v.Name, Account: account}); failure != nil {
		return nil, failure
	}
	made := &pb.Consumer{Name: name, CreatedMs: int64(r.Current), Status: pb.ConsumerStatus_CONSUMER_STATUS_CREATING}
	shape := consumerShape(v.ARN(c.Region(), account), made)
	return &kinesis.RegisterStreamConsumerOutput{Consumer: &shape}, nil
}

func deregisterStreamConsumer(c *operation.Call, in *kinesis.DeregisterStreamConsumerInput) (*operation.Empty, *kinesis.Error) {
	t, failure := c.LocateConsumer(in.StreamARN, in.ConsumerName, in.ConsumerARN)
	if failure != nil {
		return nil, failure
	}
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_DeregisterConsumer{DeregisterConsumer: &pb.DeregisterConsumer{
		StreamId: t.Stream.Id, Consumer: t.Ref(), TransitionAfterMs: c.TransitionEnd(),
	}}})
	if err != nil {
		return nil, c.Fail(err, operation.Subject{Name: t.Stream.Name, Account: t.Account})
	}
	if r.Refusal == pb.Refusal_REFUSAL_CONSUMER_UNKNOWN { // a concurrent call removed the consumer
		return nil, kinesis.ConsumerNotFound(t.Consumer.Name, t.Account)
	}
	return nil, c.Refused(r, operation.Subject{Name: t.Stream.Name, Account: t.Account})
}

func describeStreamConsumer(c *operation.Call, in *kinesis.DescribeStreamConsumerInput) (*kinesis.DescribeStreamConsumerOutput, *kinesis.Error) {
	t, failure := c.LocateConsumer(in.StreamARN, in.ConsumerName, in.ConsumerARN)
	if failure != nil {
		return nil, failure
	}
	arn := t.Stream.ARN(c.Region(), t.Account)
	shape := consumerShape(arn, t.Consumer)
	return &kinesis.DescribeStreamConsumerOutput{ConsumerDescription: &kinesis.ConsumerDescription{
		ConsumerName: shape.ConsumerName, ConsumerARN: shape.ConsumerARN, ConsumerStatus: shape.ConsumerStatus,
		ConsumerCreationTimestamp: shape.ConsumerCreationTimestamp, StreamARN: arn,
	}}, nil
}

func listStreamConsumers(c *operation.Call, in *kinesis.ListStreamConsumersInput) (*kinesis.ListStreamConsumersOutput, *kinesis.Error) {
	if in.NextToken != nil && in.StreamCreationTimestamp != nil {
		return nil, kinesis.TokenTogetherWith("StreamCreationTimestamp")
	}
	m, v, failure := c.Locate(nil, in.StreamARN)
	if failure != nil {
		return nil, failure
	}
	account := m.Cluster.AccountId
	place := consumersToken{Stream: v.Id}
	if in.NextToken != nil {
		if failure := c.Tokens.OpenPage(m, token.ListConsumers, *in.NextToken, &place); failure != nil {
			return nil, failure
		}
		if place.Stream != v.Id {
			return nil, kinesis.InvalidNextToken()
		}
	}
	if at := in.StreamCreationTimestamp; at != nil && int64(*at)/1000 != v.CreatedMs/1000 {
		return nil, kinesis.StreamCreatedAtNotFound(v.Name, account, *at)
	}
	if v.Status == pb.StreamStatus_STREAM_STATUS_CREATING {
		return nil, kinesis.StreamState(v.Name, account, operation.StatusName(v.Status))
	}
	limit := operation.PageSize(in.MaxResults, maxListedConsumers)
	arn := v.ARN(c.Region(), account)
	out := &kinesis.ListStreamConsumersOutput{Consumers: []kinesis.Consumer{}}
	for _, consumer := range byCreation(v.Consumers) {
		if place.compare(consumer) >= 0 {
			continue
		}
		if len(out.Consumers) == limit {
			next, failure := c.Tokens.SealPage(m, token.ListConsumers, place)
			if failure != nil {
				return nil, failure
			}
			out.NextToken = &next
			break
		}
		out.Consumers = append(out.Consumers, consumerShape(arn, consumer))
		place.CreatedMs, place.Name = consumer.CreatedMs, consumer.Name
	}
	return out, nil
}

func byCreation(consumers []*pb.Consumer) []*pb.Consumer {
	return slices.SortedFunc(slices.Values(consumers), func(a, b *pb.Consumer) int {
		return cmp.Or(cmp.Compare(a.CreatedMs, b.CreatedMs), cmp.Compare(a.Name, b.Name))
	})
}

// compare returns -1, 0 or +1 if the token's position is before, at or after c.
func (t consumersToken) compare(c *pb.Consumer) int {
	return cmp.Or(cmp.Compare(t.CreatedMs, c.CreatedMs), cmp.Compare(t.Name, c.Name))
}

func consumerShape(streamARN string, c *pb.Consumer) kinesis.Consumer {
	arn := streamARN + "/consumer/" + c.Name + ":" + strconv.FormatInt(c.CreatedMs/1000, 10)
	return kinesis.Consumer{
		ConsumerName: c.Name, ConsumerARN: arn, ConsumerStatus: strings.TrimPrefix(c.Status.String(), "CONSUMER_STATUS_"),
		ConsumerCreationTimestamp: kinesis.Timestamp(c.CreatedMs / 1000 * 1000),
	}
}

// consumersToken is the content of a ListStreamConsumers page token. It
// identifies the last consumer on the previous page.
type consumersToken struct {
	Stream    uint64 // stream id
	CreatedMs int64
	Name      string
}

// Limit returns how many consumers and queues a stream may have together.
func Limit(c *operation.Call, m *metadata.View) uint32 {
	switch {
	case !c.Config.AccountLimits:
		return maxConsumers
	case metadata.CommitmentInForce(m.Cluster, c.Clock.NowMs()):
		return awsConsumersWarm
	}
	return awsConsumers
}

func Operations() operation.Table {
	return operation.Table{
		kinesis.DeregisterStreamConsumer: operation.Typed(deregisterStreamConsumer),
		kinesis.DescribeStreamConsumer:   operation.Typed(describeStreamConsumer),
		kinesis.ListStreamConsumers:      operation.Typed(listStreamConsumers),
		kinesis.RegisterStreamConsumer:   operation.Typed(registerStreamConsumer),
		kinesis.SubscribeToShard:         subscribeToShard,
	}
}

const (
	awsConsumers         = 20
	awsConsumersWarm     = 50 // the limit for accounts with a commitment
	awsCreatingConsumers = 5
	// maxConsumers applies without AccountLimits. It keeps a stream's metadata
	// small.
	maxConsumers = 1000
)
