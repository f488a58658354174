package queues

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/broker/consumers/queues/dispatch"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	scrapeTimeout = 3 * time.Second // for the ages of all queues
	queuesAtOnce  = 8
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, append([]string{"stream", "queue"}, labels...), nil)
}

var (
	descReceived      = desc("shardstream_queue_received_records_total", "Records that the queue leader has granted to receives.", "path")
	descAcknowledged  = desc("shardstream_queue_acknowledged_records_total", "Successful acknowledgements, including repeated ones.", "path")
	descEmpty         = desc("shardstream_queue_empty_receives_total", "Receives whose wait ended without a record.", "path")
	descRestored      = desc("shardstream_queue_restored_records_total", "Successful restores of dead letters, including repeated ones.")
	descExpired       = desc("shardstream_queue_expired_records_total", "Records and dead letters that expired or were lost unacknowledged.")
	descVisible       = desc("shardstream_queue_visible_records", "Records that wait for a receive.", "path")
	descInFlight      = desc("shardstream_queue_in_flight_records", "Received records whose visibility timeout is running.", "path")
	descOldest        = desc("shardstream_queue_oldest_record_seconds", "Age of the oldest record that is neither acknowledged nor a dead letter; 0 if there is none.")
	descRetention     = desc("shardstream_queue_retention_seconds", "Retention period of the queue's stream.")
	descRetentionUsed = desc("shardstream_queue_retention_used_ratio", "Share of the retention that the oldest record has used up; it expires at 1. Outages do not count.")
	descHeldBack      = desc("shardstream_queue_held_back", "1 while new records wait because too many records are unacknowledged or dead letters.")
)

// counters count the successful calls of one path, since this node became the queue leader.
type counters struct{ received, empty, acknowledged, restored atomic.Uint64 }

func (q *queue) count(c *dispatch.Call) {
	path := &q.records
	if c.Receive.GetDead() || c.Settle.GetDead() {
		path = &q.dead
	}
	path.received.Add(uint64(len(c.Deliveries)))
	if c.Receive != nil && len(c.Deliveries) == 0 {
		path.empty.Add(1)
	}
	for _, s := range c.Settle.GetSettlements() {
		switch s.Action {
		case pb.Settlement_ACTION_ACKNOWLEDGE:
			path.acknowledged.Add(1)
		case pb.Settlement_ACTION_RESTORE:
			path.restored.Add(1)
		}
	}
}

// Describe implements prometheus.Collector.
func (s *Service) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descReceived, descAcknowledged, descEmpty, descRestored, descExpired,
		descVisible, descInFlight, descOldest, descRetention, descRetentionUsed, descHeldBack,
	} {
		out <- d
	}
}

// Collect measures the queues that this node leads now, so series end with the queue or the leadership.
func (s *Service) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	queues := s.queues.All()
	state := s.control.Meta.State()
	parallel.Each(slices.Collect(maps.Keys(queues)), queuesAtOnce, func(_ int, id uint64) {
		q := queues[id]
		settings, source := state.Stream(id).GetQueue(), state.Stream(q.streamID)
		if settings == nil || source == nil {
			return // a new queue may already have the same labels
		}
		if settings.Standby {
			return // its backlog is no lag
		}
		if b, err := s.measure(ctx, q); err == nil {
			q.export(out, state.Cluster(), source, settings.Name, b)
		}
	})
}

func (q *queue) export(out chan<- prometheus.Metric, cluster *pb.ClusterInfo, source *pb.Stream, name string, b *pb.Backlog) {
	const counter, gauge = prometheus.CounterValue, prometheus.GaugeValue
	send := func(d *prometheus.Desc, kind prometheus.ValueType, n uint64, path ...string) {
		out <- prometheus.MustNewConstMetric(d, kind, float64(n), append([]string{source.Name, name}, path...)...)
	}
	sendPath := func(path string, c *counters, inFlight uint64) {
		send(descReceived, counter, c.received.Load(), path)
		send(descAcknowledged, counter, c.acknowledged.Load(), path)
		send(descEmpty, counter, c.empty.Load(), path)
		send(descInFlight, gauge, inFlight, path)
	}
	sendPath("records", &q.records, b.Total.InFlight)
	sendPath("dead", &q.dead, b.Total.DeadInFlight)
	if b.Total.Visible > 0 || !b.Total.Incomplete { // an unknown count must not look like an empty queue
		send(descVisible, gauge, b.Total.Visible, "records")
	}
	send(descVisible, gauge, b.Total.DeadVisible, "dead")
	send(descRestored, counter, q.dead.restored.Load())
	send(descExpired, counter, b.Losses.GetExpired())
	send(descRetention, gauge, uint64(source.RetentionHours)*3600)
	if b.Total.OldestAgeMs > 0 || !b.Total.Incomplete { // an unknown age must not look like an empty queue
		send(descOldest, gauge, uint64(b.Total.OldestAgeMs/1000))
		used := metadata.RetentionUsed(cluster, source, b.Total.OldestAgeMs, q.service.control.Clock.ArrivalMs())
		out <- prometheus.MustNewConstMetric(descRetentionUsed, gauge, used, source.Name, name)
	}
	var heldBack uint64
	if b.HeldBack {
		heldBack = 1
	}
	send(descHeldBack, gauge, heldBack)
}
