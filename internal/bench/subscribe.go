package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"shardstream/internal/bench/client"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// Subscribe measures the time from a put until its event arrives. It registers consumers,
// and subscribes each of them to every shard. The subscriptions share connections with
// HTTP/2, and have one connection each with HTTP/1.1. batch has the same meaning as in Put.
func (s *Stream) Subscribe(ctx context.Context, l Load, batch, consumers int, http2 bool) (*Result, error) {
	subscriber := s.Target.NewEventClient(http2)
	defer subscriber.Close()
	a, reading := newArrivals(ctx, s.newPuts(l, batch))
	defer a.stop()
	var all []*subscription
	for i := range consumers {
		arn, err := s.Register(ctx, fmt.Sprintf("shardstream-bench-%d", i))
		if err != nil {
			return nil, err
		}
		for _, shard := range s.shards {
			all = append(all, &subscription{arrivals: a, client: subscriber, consumer: arn, shard: shard})
		}
	}
	for _, sub := range all {
		if err := sub.open(reading); err != nil {
			return nil, err
		}
	}
	for _, sub := range all { // after its first event, a subscription misses no put
		if err := sub.readEvent(reading); err != nil {
			return nil, err
		}
		a.readers.Go(func() { sub.follow(reading) })
	}
	r, err := a.measure(ctx, "subscribe", consumers)
	r.Subscriptions = len(all)
	if want := r.Records * int64(consumers); r.EndToEnd.Records != want {
		r.failure = fmt.Errorf("%s records arrived, not %s: each consumer should get each of the %s once",
			text.Count(r.EndToEnd.Records), text.Count(want), text.Count(r.Records))
	}
	return r, err
}

// Register registers a consumer, waits until it is ACTIVE, and returns its ARN. Close deregisters the consumer.
func (s *Stream) Register(ctx context.Context, name string) (string, error) {
	var registered struct{ Consumer struct{ ConsumerARN string } }
	if err := s.call(ctx, "RegisterStreamConsumer", object{"StreamARN": s.arn, "ConsumerName": name}, &registered); err != nil {
		return "", err
	}
	arn := registered.Consumer.ConsumerARN
	s.consumerARNs = append(s.consumerARNs, arn)
	return arn, await(ctx, func() (bool, error) {
		var out struct {
			ConsumerDescription struct{ ConsumerStatus string }
		}
		err := s.call(ctx, "DescribeStreamConsumer", object{"ConsumerARN": arn}, &out)
		return out.ConsumerDescription.ConsumerStatus == "ACTIVE", err
	})
}

// A subscription reads one shard for one consumer. Only one goroutine may use it at a time.
type subscription struct {
	arrivals        *arrivals
	client          *client.EventClient
	consumer, shard string
	events          *client.Events // nil while it is not open
	next            string         // the sequence number after which it continues
	last            string         // the greatest sequence number so far
}

func (s *subscription) open(ctx context.Context) error {
	position := object{"Type": "LATEST"}
	if s.next != "" {
		position = object{"Type": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": s.next}
	}
	body, err := json.Marshal(object{"ConsumerARN": s.consumer, "ShardId": s.shard, "StartingPosition": position})
	if err == nil {
		s.events, err = s.client.Subscribe(ctx, body)
	}
	return err
}

// follow reads events until ctx ends.
func (s *subscription) follow(ctx context.Context) {
	for ctx.Err() == nil {
		if err := s.readEvent(ctx); err != nil && err != io.EOF && ctx.Err() == nil {
			s.arrivals.requests.fail("(subscription) "+err.Error(), "")
			_ = wait.For(ctx, time.Second)
		}
	}
}

// readEvent subscribes again if the subscription has ended, and notes the records of the next event.
func (s *subscription) readEvent(ctx context.Context) error {
	if s.events == nil {
		if err := s.open(ctx); err != nil {
			return err
		}
	}
	payload, err := s.events.Next()
	if err != nil {
		s.events.Close()
		s.events = nil
		return err
	}
	got, ok := client.ScanGetRecords(payload, func(g client.Got) {
		if !s.arrivals.note(g) {
			return
		}
		if number := string(g.SequenceNumber); lessSequence(s.last, number) {
			s.last = number
		} else {
			s.arrivals.requests.fail("(record twice or out of order)", "")
		}
	})
	if !ok {
		return fmt.Errorf("an event that can't be read: %.80q", payload)
	}
	s.next = string(got.Next)
	return nil
}
