package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"shardstream/internal/bench/client"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// Subscribe measures the time from a put until its event arrives. It registers consumers,
// and subscribes each of them to every shard. The subscriptions share connections with
// HTTP/2, and have one connection each with HTTP/1.1. batch has the same meaning as in Put.
func (s *Stream) Subscribe(ctx context.Context, l Load, batch, consumers int, http2 bool) (*Result, error) {
	p := s.newPuts(l, batch)
	a, err := startSubscribers(ctx, p, consumers, http2)
	defer a.deregister(ctx)
	if err != nil {
		return nil, err
	}
	p.run(ctx, "subscribe")
	a.finish(p.acknowledged.Load() * int64(consumers))
	r, err := p.result(ctx, "subscribe")
	if err != nil {
		return nil, err
	}
	latency := newLatency()
	for _, s := range a.all {
		latency.Merge(s.latency)
		r.addErrors(s.errors)
	}
	r.Subscriptions = len(a.all)
	r.EndToEnd = &Arrivals{Records: a.count.Load(), Latency: summarize(latency)}
	if want := r.Records * int64(consumers); r.EndToEnd.Records != want {
		r.failure = fmt.Errorf("%s records arrived, not %s: each consumer should get each of the %s once",
			text.Count(r.EndToEnd.Records), text.Count(want), text.Count(r.Records))
	}
	return r, nil
}

// subscribers are consumers of a stream, each subscribed to every shard.
type subscribers struct {
	arrivals
	client    *client.EventClient
	consumers []string // ARNs
	all       []*subscriber
}

// subscriber is one subscription. Only its goroutine may use it until the load has ended.
type subscriber struct {
	consumer, shard string
	latency         *hdrhistogram.Histogram // microseconds
	next            string                  // sequence number with which the next subscription continues
	last            string                  // greatest sequence number so far
	errors          map[string]int64
}

// startSubscribers registers the consumers and waits until all subscriptions have begun, so that no
// subscription misses a later put. The caller must deregister the consumers, even after an error.
func startSubscribers(ctx context.Context, p *puts, consumers int, http2 bool) (*subscribers, error) {
	running, stop := context.WithCancel(ctx)
	a := &subscribers{
		arrivals: arrivals{puts: p, stop: stop, changed: make(chan struct{}, 1)},
		client:   p.stream.Target.NewEventClient(http2),
	}
	for i := range consumers {
		arn, err := p.stream.Register(ctx, fmt.Sprintf("shardstream-bench-%d", i))
		if arn != "" {
			a.consumers = append(a.consumers, arn)
		}
		if err != nil {
			return a, err
		}
	}
	failed := make(chan error, 1)
	var begun sync.WaitGroup
	for _, consumer := range a.consumers {
		for _, shard := range p.stream.shards {
			r := &subscriber{consumer: consumer, shard: shard, latency: newLatency(), errors: map[string]int64{}}
			a.all = append(a.all, r)
			begun.Add(1)
			events, err := a.subscribe(running, r)
			if err != nil {
				begun.Done()
				return a, err
			}
			a.wg.Go(func() { a.read(running, r, events, begun.Done, failed) })
		}
	}
	ready := make(chan struct{})
	a.wg.Go(func() { // ends at the latest when the readers end
		begun.Wait()
		close(ready)
	})
	select {
	case <-ready:
		return a, nil
	case err := <-failed:
		return a, err
	}
}

// Register registers a consumer and waits until it is ACTIVE. If only the wait fails, it still returns the ARN.
func (s *Stream) Register(ctx context.Context, name string) (arn string, err error) {
	streamARN, err := s.arn(ctx)
	if err != nil {
		return "", err
	}
	var registered struct{ Consumer struct{ ConsumerARN string } }
	in := map[string]any{"StreamARN": streamARN, "ConsumerName": name}
	if err := s.call(ctx, "RegisterStreamConsumer", in, &registered); err != nil {
		return arn, err
	}
	arn = registered.Consumer.ConsumerARN
	for {
		var out struct {
			ConsumerDescription struct{ ConsumerStatus string }
		}
		if err := s.call(ctx, "DescribeStreamConsumer", map[string]any{"ConsumerARN": arn}, &out); err != nil {
			return arn, err
		}
		if out.ConsumerDescription.ConsumerStatus == "ACTIVE" {
			return arn, nil
		}
		if err := wait.For(ctx, 20*time.Millisecond); err != nil {
			return arn, err
		}
	}
}

// Deregister removes a consumer.
func (s *Stream) Deregister(ctx context.Context, arn string) error {
	return s.call(ctx, "DeregisterStreamConsumer", map[string]any{"ConsumerARN": arn}, nil)
}

// deregister ends the subscriptions and removes the consumers.
func (a *subscribers) deregister(ctx context.Context) {
	a.stop()
	a.wg.Wait()
	a.client.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	for _, arn := range a.consumers {
		_ = a.puts.stream.Deregister(ctx, arn) // best effort
	}
}

func (a *subscribers) subscribe(ctx context.Context, r *subscriber) (*client.Events, error) {
	position := map[string]any{"Type": "LATEST"}
	if r.next != "" {
		position = map[string]any{"Type": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": r.next}
	}
	body, err := json.Marshal(map[string]any{"ConsumerARN": r.consumer, "ShardId": r.shard, "StartingPosition": position})
	if err != nil {
		return nil, err
	}
	return a.client.Subscribe(ctx, body)
}

// read reads events until ctx ends. If the subscription ends, read subscribes again. It
// calls begun at the first event.
func (a *subscribers) read(ctx context.Context, r *subscriber, events *client.Events, begun func(), failed chan<- error) {
	begin := sync.OnceFunc(begun)
	defer begin()
	for {
		err := a.readOne(r, events, begin)
		events.Close()
		for ctx.Err() == nil {
			if err != io.EOF {
				select {
				case failed <- err: // startSubscribers gives up
				default:
				}
				r.errors["(subscription) "+err.Error()]++
				_ = wait.For(ctx, time.Second)
			}
			if events, err = a.subscribe(ctx, r); err == nil {
				break
			}
		}
		if ctx.Err() != nil {
			if err == nil {
				events.Close()
			}
			return
		}
	}
}

func (a *subscribers) readOne(r *subscriber, events *client.Events, begin func()) error {
	for {
		payload, err := events.Next()
		if err != nil {
			return err
		}
		begin()
		arrived := int64(0)
		got, ok := client.ScanGetRecords(payload, func(g client.Got) {
			if !a.arrived(g, r.latency) {
				return
			}
			if number := string(g.SequenceNumber); lessSequence(r.last, number) {
				r.last = number
			} else {
				r.errors["(record twice or out of order)"]++
			}
			arrived++
		})
		if !ok {
			return fmt.Errorf("an event that can't be read: %.80q", payload)
		}
		r.next = string(got.Next)
		if arrived > 0 {
			a.add(arrived)
		}
	}
}
