package metrics

import (
	"sync/atomic"

	"shardstream/metadata"
)

var (
	descOpen         = desc(prefix+"subscriptions", "Open subscriptions at this gateway, by stream and consumer.", "stream", "consumer")
	descBegun        = desc(prefix+"subscribe_total", "Calls of SubscribeToShard that began a subscription.", "stream", "consumer")
	descEvents       = desc(prefix+"subscribe_events_total", "Events written to subscriptions, including events without records.", "stream", "consumer")
	descEventRecords = desc(prefix+"subscribe_records_total", "Records written to subscriptions.", "stream", "consumer")
	descEventBytes   = desc(prefix+"subscribe_bytes_total", "Bytes of data and partition keys written to subscriptions.", "stream", "consumer")
	descRateExceeded = desc(prefix+"subscribe_rate_exceeded_total", "Calls of SubscribeToShard refused because the consumer called too often.", "stream", "consumer")
	descDisconnects  = desc(prefix+"subscribe_slow_disconnects_total", "Subscriptions that were disconnected while their client was not reading.", "stream", "consumer")
	descBehind       = desc(prefix+"subscribe_behind_seconds", "How far behind now the latest event of a consumer ended, 0 at the tip.", "stream", "consumer")
)

// Consumer has the metrics of a fan-out consumer. They are exported from its first subscription until it is deregistered.
type Consumer struct {
	*subscriptionCounts
	Behind Lag

	hasSubscribed atomic.Bool
}

type subscriptionCounts struct {
	Open, Begun, Events, Records, Bytes, RateExceeded, Disconnects Count
}

// OfConsumer returns the metrics for a subscription. Those of a deleted consumer are not exported.
func (m *Metrics) OfConsumer(stream, consumer string) *Consumer {
	c := (*m.OfStream(stream).consumers.Load())[consumer]
	if c == nil {
		return &Consumer{subscriptionCounts: new(subscriptionCounts)}
	}
	c.hasSubscribed.Store(true)
	return c
}

// followConsumers gives s one entry for each registered consumer, and keeps the counts of those that it has already.
func (m *Metrics) followConsumers(s *Stream, v *metadata.Stream) {
	known, consumers := *s.consumers.Load(), make(map[string]*Consumer, len(v.Consumers))
	for _, registered := range v.Consumers {
		switch name := registered.Name; {
		case known[name] != nil:
			consumers[name] = known[name]
		case s.isOther:
			consumers[name] = &Consumer{subscriptionCounts: &m.otherConsumers}
		default:
			consumers[name] = &Consumer{subscriptionCounts: new(subscriptionCounts)}
		}
	}
	s.consumers.Store(&consumers)
}

func (s *Stream) collectConsumers(out scrape) {
	for name, c := range *s.consumers.Load() {
		if c.hasSubscribed.Load() {
			c.collect(out, s.name, name)
			out.gauge(descBehind, c.Behind.seconds(), s.name, name)
		}
	}
}

func (c *subscriptionCounts) collect(out scrape, labels ...string) {
	out.gauge(descOpen, float64(c.Open.n.Load()), labels...)
	out.counter(descBegun, c.Begun.n.Load(), labels...)
	out.counter(descEvents, c.Events.n.Load(), labels...)
	out.counter(descEventRecords, c.Records.n.Load(), labels...)
	out.counter(descEventBytes, c.Bytes.n.Load(), labels...)
	out.counter(descRateExceeded, c.RateExceeded.n.Load(), labels...)
	out.counter(descDisconnects, c.Disconnects.n.Load(), labels...)
}
