package load

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/smithy-go"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
)

// silence is how long a subscription may send no event before its client ends it. Java's SDK has the
// same timeout.
const silence = 10 * time.Second

func (l *Load) register(ctx context.Context) error {
	d, err := l.clients[0].DescribeStreamSummary(ctx, &kinesis.DescribeStreamSummaryInput{StreamName: &l.cfg.Stream})
	if err != nil {
		return err
	}
	out, err := l.clients[0].RegisterStreamConsumer(ctx, &kinesis.RegisterStreamConsumerInput{
		StreamARN: d.StreamDescriptionSummary.StreamARN, ConsumerName: aws.String("subscriber"),
	})
	var api smithy.APIError
	if errors.As(err, &api) && api.ErrorCode() == "UnknownOperationException" {
		return nil // an old release that has no consumers
	}
	if err != nil {
		return err
	}
	l.consumer = out.Consumer.ConsumerARN
	return nil
}

// subscribeShard implements follower with SubscribeToShard. Each subscription resumes at the
// continuation number of the previous subscription.
func (l *Load) subscribeShard(ctx context.Context, reader, shard string) []string {
	p := &position{l: l, r: &judge.Reading{Reader: reader, Shard: shard, From: judge.TrimHorizon}}
	defer func() { l.rec.reading(*p.r) }()
	from := &types.StartingPosition{Type: types.ShardIteratorTypeTrimHorizon}
	for n := rand.Int(); ctx.Err() == nil; n++ {
		ended, children := l.subscription(ctx, l.subscribers[n%len(l.subscribers)], p, &from)
		if ended {
			return children
		}
		wait.For(ctx, time.Second) // one call per second is allowed
	}
	return nil
}

// subscription calls SubscribeToShard once and reads the events. It advances *from after each event.
func (l *Load) subscription(ctx context.Context, k *kinesis.Client, p *position, from **types.StartingPosition) (ended bool, children []string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	quiet := time.AfterFunc(silence, cancel)
	defer quiet.Stop()
	asked, first := l.Now(), true
	out, err := k.SubscribeToShard(ctx, &kinesis.SubscribeToShardInput{ConsumerARN: l.consumer, ShardId: &p.r.Shard, StartingPosition: *from})
	if err != nil {
		l.subscriptionFailed(ctx, p.r.Shard, err)
		return false, nil
	}
	events := out.GetStream()
	defer events.Close()
	for e := range events.Events() {
		quiet.Reset(silence)
		event, ok := e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent)
		if !ok {
			continue
		}
		p.take(event.Value.Records)
		// Compare only the first event with the acknowledgements, because the client can't know when the
		// server made later events.
		if first && aws.ToInt64(event.Value.MillisBehindLatest) == 0 {
			p.r.CaughtUp = append(p.r.CaughtUp, judge.CaughtUp{Asked: asked, Records: len(p.r.Records)})
		}
		first = false
		next := event.Value.ContinuationSequenceNumber
		for _, c := range event.Value.ChildShards {
			children = append(children, *c.ShardId)
		}
		if (next == nil) != (len(children) > 0) {
			l.rec.complain("SubscribeToShard of "+p.r.Shard, "an event with both a continuation number and children, or with neither")
		}
		if next == nil {
			return true, children
		}
		*from = &types.StartingPosition{Type: types.ShardIteratorTypeAfterSequenceNumber, SequenceNumber: next}
	}
	if err := events.Err(); err != nil {
		l.subscriptionFailed(ctx, p.r.Shard, err)
	}
	return false, nil
}

// subscriptionFailed reports an error as a complaint if it blames the client. It ignores
// ResourceInUse, which a client gets if it subscribes again too soon.
func (l *Load) subscriptionFailed(ctx context.Context, shard string, err error) {
	var taken *types.ResourceInUseException
	if !errors.As(err, &taken) {
		l.readFailed(ctx, "SubscribeToShard of "+shard, err)
	}
}
