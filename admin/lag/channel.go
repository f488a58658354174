package lag

import (
	"cmp"
	"context"
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// unattendedAfter is how long due work must wait before a channel counts as unattended.
const unattendedAfter = time.Minute

// Channel describes how far a channel has come. It is part of DescribeChannel's answer.
type Channel struct {
	Lag Lag `json:"lag"` // of the readable shards
	// Shards lists the shards that are unreadable or have undelivered records, the worst first.
	Shards []ChannelShard `json:"shards"`
	// Unattended means that work has been due for a minute, and no gateway has claimed it.
	Unattended bool `json:"unattended"`

	Records     uint64 `json:"records"`
	BytesIn     uint64 `json:"bytesIn"`
	BytesOut    uint64 `json:"bytesOut"`
	DeadLetters uint64 `json:"deadLetters"`
	Expired     uint64 `json:"expired"`
	DeliveredMs int64  `json:"deliveredMs,omitempty"`
	LastObject  string `json:"lastObject,omitempty"`

	Error    string `json:"error,omitempty"` // the last one
	ErrorMs  int64  `json:"errorMs,omitempty"`
	Failures uint32 `json:"failures"` // in a row; 0 if the channel has recovered from the error

	// The gateway sets these members from the last round with dead letters, unless an error came later.
	DeadLetterReason string `json:"deadLetterReason,omitempty"`
	DeadLetterMs     int64  `json:"deadLetterMs,omitempty"`
	OnlyDeadLetters  bool   `json:"onlyDeadLetters,omitempty"` // in the newest round
}

// ChannelShard describes the undelivered offsets [Next, End) of a shard.
type ChannelShard struct {
	Number  uint32  `json:"shard"`
	Next    uint64  `json:"next"`
	End     uint64  `json:"end"`
	Seconds float64 `json:"seconds"`           // the age of the oldest undelivered record
	Problem string  `json:"problem,omitempty"` // why End and Seconds are unknown
}

// MeasureChannel returns a channel's progress. nowMs is the cluster's time.
func (c Cluster) MeasureChannel(ctx context.Context, s *metadata.Stream, ch *pb.Channel, nowMs int64) *Channel {
	t, e := ch.GetTotals(), ch.GetError()
	n := &Channel{
		Shards: []ChannelShard{}, Records: t.GetRecords(), BytesIn: t.GetBytesIn(), BytesOut: t.GetBytesOut(),
		DeadLetters: t.GetDeadLetters(), Expired: t.GetExpired(), DeliveredMs: ch.DeliveredMs, LastObject: ch.LastObject,
		Error: e.GetText(), ErrorMs: e.GetAtMs(), Failures: e.GetFailures(),
	}
	probes := make(probes)
	for _, shard := range listed(s) {
		if !metadata.ChannelDone(ch, shard) {
			probes.of(shard).query.Offsets = []uint64{metadata.ChannelStart(ch, shard)}
		}
	}
	c.ask(ctx, probes, "")
	for shard, p := range probes {
		row := ChannelShard{Number: shard.Number, Next: max(p.query.Offsets[0], p.answer.Start), End: p.answer.HighWatermark, Problem: p.answer.Problem}
		if row.Problem == "" {
			lag := p.lag(p.answer.Readers[0], 0)
			if n.Lag.Records += lag.Records; lag.Seconds > n.Lag.Seconds {
				n.Lag.Seconds, n.Lag.Estimated = lag.Seconds, lag.Estimated
			}
			row.Seconds = lag.Seconds
		}
		if row.Problem != "" || row.Next < row.End {
			n.Shards = append(n.Shards, row)
		}
	}
	slices.SortFunc(n.Shards, func(a, b ChannelShard) int {
		return cmp.Or(cmp.Compare(b.Problem, a.Problem), cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Number, b.Number))
	})
	lastSign := max(ch.CreatedMs, ch.TransitionAfterMs, ch.DeliveredMs, e.GetAtMs(), ch.Round.GetClaimedUntilMs())
	overdue := n.Lag.Seconds > float64(ch.Settings.FreshnessS)+unattendedAfter.Seconds()
	n.Unattended = nowMs-lastSign > unattendedAfter.Milliseconds() &&
		(ch.Status == pb.ChannelStatus_CHANNEL_STATUS_CREATING || metadata.Delivers(ch) && (overdue || ch.Round != nil))
	return n
}
