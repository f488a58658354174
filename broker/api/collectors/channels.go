// Package collectors exports the metrics of channels and backups. Their work happens in other processes,
// so brokers report what the metadata knows of them.
package collectors

import (
	"context"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// channelScrapeTimeout limits the time to measure the lag of all channels.
const channelScrapeTimeout = 3 * time.Second

func channelDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, append([]string{"stream", "channel"}, labels...), nil)
}

var (
	descChannelStatus      = channelDesc("shardstream_channel_status", "1 for the channel's current status.", "status")
	descChannelFailures    = channelDesc("shardstream_channel_failures", "Failed attempts in a row; 0 after a success.")
	descChannelWarning     = channelDesc("shardstream_channel_warning", "1 if the channel has noticed another cluster at its destination, or another copy of the destination.")
	descChannelRecords     = channelDesc("shardstream_channel_delivered_records_total", "Records that the channel has delivered.")
	descChannelBytesIn     = channelDesc("shardstream_channel_read_bytes_total", "Data of the records that finished rounds have read.")
	descChannelBytesOut    = channelDesc("shardstream_channel_written_bytes_total", "Bytes that finished rounds have written, after compression.")
	descChannelDeadLetters = channelDesc("shardstream_channel_dead_letters_total", "Records that did not have the channel's format.")
	descChannelExpired     = channelDesc("shardstream_channel_expired_records_total", "Records that expired or were lost before the channel delivered them.")
	descChannelUnknown     = channelDesc("shardstream_channel_unknown_fields_total", "Values that the channel dropped from its rows, because its schema lacked their fields.")
	descChannelRetention   = channelDesc("shardstream_channel_retention_seconds", "Retention period of the channel's stream.")
	descChannelUsed        = channelDesc("shardstream_channel_retention_used_ratio", "Share of the retention that the oldest undelivered record has used up; it expires at 1. Outages do not count.")
	descChannelOldest      = channelDesc("shardstream_channel_oldest_record_seconds", "Age of the oldest undelivered record in the shards that this node leads; 0 if there is none.")
	descChannelPending     = channelDesc("shardstream_channel_pending_records", "Undelivered records in the shards that this node leads.")
)

// Channels exports the metrics of channels. Brokers do that, so that the lag is also visible
// while no gateway delivers.
type Channels struct {
	Node  stream.NodeID
	State func() *metadata.State
	Clock *link.Clock
	// Progress measures the shards that this node leads.
	Progress func(context.Context, *pb.ProgressRequest) (*pb.ProgressResponse, error)
}

func (Channels) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descChannelStatus, descChannelFailures, descChannelWarning, descChannelRecords, descChannelBytesIn, descChannelBytesOut,
		descChannelDeadLetters, descChannelExpired, descChannelUnknown, descChannelRetention, descChannelUsed, descChannelOldest, descChannelPending,
	} {
		out <- d
	}
}

func (cc Channels) Collect(out chan<- prometheus.Metric) {
	const counter, gauge = prometheus.CounterValue, prometheus.GaugeValue
	ctx, cancel := context.WithTimeout(context.Background(), channelScrapeTimeout)
	defer cancel()
	state := cc.State()
	for _, s := range state.Streams() {
		for _, c := range s.Channels {
			send := func(d *prometheus.Desc, kind prometheus.ValueType, n uint64, labels ...string) {
				out <- prometheus.MustNewConstMetric(d, kind, float64(n), append([]string{s.Name, c.Name}, labels...)...)
			}
			send(descChannelStatus, gauge, 1, strings.TrimPrefix(c.Status.String(), "CHANNEL_STATUS_"))
			send(descChannelFailures, gauge, uint64(c.Error.GetFailures()))
			send(descChannelWarning, gauge, uint64(min(1, len(metadata.ChannelWarning(c)))))
			send(descChannelRecords, counter, c.Totals.GetRecords())
			send(descChannelBytesIn, counter, c.Totals.GetBytesIn())
			send(descChannelBytesOut, counter, c.Totals.GetBytesOut())
			send(descChannelDeadLetters, counter, c.Totals.GetDeadLetters())
			send(descChannelExpired, counter, c.Totals.GetExpired())
			send(descChannelUnknown, counter, c.Totals.GetUnknownFields())
			send(descChannelRetention, gauge, uint64(s.RetentionHours)*3600)
			if c.Standby {
				continue // its backlog is no lag
			}
			if pending, oldestMs, known := cc.lag(ctx, c, state.Shards(s.Id)); known {
				send(descChannelPending, gauge, pending)
				send(descChannelOldest, gauge, uint64(oldestMs/1000))
				used := metadata.RetentionUsed(state.Cluster(), s, oldestMs, cc.Clock.ArrivalMs())
				out <- prometheus.MustNewConstMetric(descChannelUsed, gauge, used, s.Name, c.Name)
			}
		}
	}
}

// lag measures a channel in the shards that this node leads. known is false if no such shard is readable.
func (cc Channels) lag(ctx context.Context, c *pb.Channel, shards []*pb.Shard) (pending uint64, oldestMs int64, known bool) {
	request := &pb.ProgressRequest{LazyStart: true}
	for _, sh := range shards {
		if metadata.LeaderNode(sh) == string(cc.Node) && metadata.IsListed(sh) && !metadata.ChannelDone(c, sh) {
			request.Shards = append(request.Shards, &pb.ProgressQuery{Shard: &pb.ShardRef{StreamId: sh.StreamId, Shard: sh.Number}, Offsets: []uint64{metadata.ChannelStart(c, sh)}})
		}
	}
	response, _ := cc.Progress(ctx, request) // after an error, the lag is unknown
	for _, p := range response.GetShards() {
		for _, r := range p.Readers {
			known = true
			if next := max(r.Offset, p.Start); next < p.HighWatermark {
				pending, oldestMs = pending+p.HighWatermark-next, max(oldestMs, response.NowMs-r.ArrivalMs)
			}
		}
	}
	return pending, oldestMs, known
}
