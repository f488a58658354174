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
	// ExpiresInSeconds is the time until the oldest undelivered record expires.
	ExpiresInSeconds *float64 `json:"expiresInSeconds,omitempty"`
	// Shards lists the shards that are unreadable or have undelivered records, the worst first.
	Shards []ChannelShard `json:"shards"`
	// Unattended means that work has been due for a minute, and no gateway has taken it.
	Unattended bool      `json:"unattended"`
	Troubles   []Trouble `json:"troubles,omitempty"`
	// Standby means that the channel waits for its mirror's promotion. Lag is then what it would begin with.
	Standby bool `json:"standby,omitempty"`
	Stopped bool `json:"stopped,omitempty"` // by the stream's fence
	// WaitsAfterRestore means that the channel delivers nothing until an operator resumes the cluster's deliveries.
	WaitsAfterRestore bool `json:"waitsAfterRestore,omitempty"`

	Records     uint64 `json:"records"`
	BytesIn     uint64 `json:"bytesIn"`
	BytesOut    uint64 `json:"bytesOut"`
	DeadLetters uint64 `json:"deadLetters"` // without those that were redelivered
	Expired     uint64 `json:"expired"`     // including those that no round has counted yet
	DeliveredMs int64  `json:"deliveredMs,omitempty"`
	LastObject  string `json:"lastObject,omitempty"`

	SchemaVersion uint32 `json:"schemaVersion,omitempty"` // of a table's channel, from 1
	// UnknownFields counts the values that were dropped because the schema lacked their fields.
	UnknownFields uint64 `json:"unknownFields,omitempty"`
	UnknownMs     int64  `json:"unknownMs,omitempty"` // when that last happened
	// UnknownNames has some of the fields that the current schema lacks. The gateway sets it for readers of the stream.
	UnknownNames []string `json:"unknownNames,omitempty"`

	Redelivery *Redelivery `json:"redelivery,omitempty"`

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
	// OldestSequence is the sequence number of the record at Next. Only the first shards of a stuck channel have it.
	OldestSequence string `json:"oldestSequence,omitempty"`
}

// MeasureChannel returns a channel's progress. nowMs is the cluster's time.
func (c Cluster) MeasureChannel(ctx context.Context, s *metadata.Stream, ch *pb.Channel, nowMs int64) *Channel {
	probes := make(probes)
	r := probes.addChannel(s, ch)
	c.ask(ctx, probes, "")
	p := r.progress(c.Meta, nowMs)
	p.ExpiresInSeconds = SecondsToExpiry(c.Meta, s, &p.Lag, nowMs)
	if p.Failures > 0 || len(p.Troubles) > 0 {
		rows := p.AsConsumer(ch.Name, s.Name).Shards
		c.nameOldestRecords(ctx, s, rows)
		for i, row := range rows {
			p.Shards[i].OldestSequence = row.OldestSequence
		}
	}
	return p
}

// channelReader is a channel with the probes of its unfinished shards.
type channelReader struct {
	stream  *metadata.Stream
	channel *pb.Channel
	probes  []*probe
	readers []int // for each probe, the index in its ProgressQuery.Offsets
}

func (p probes) addChannel(s *metadata.Stream, ch *pb.Channel) channelReader {
	r := channelReader{stream: s, channel: ch}
	for _, shard := range listed(s) {
		if !metadata.ChannelDone(ch, shard) {
			of := p.of(shard)
			r.probes, r.readers = append(r.probes, of), append(r.readers, len(of.query.Offsets))
			of.query.Offsets = append(of.query.Offsets, metadata.ChannelStart(ch, shard))
		}
	}
	return r
}

// progress evaluates the answers of the probes.
func (r channelReader) progress(m *metadata.View, nowMs int64) *Channel {
	ch := r.channel
	t, e := ch.GetTotals(), ch.GetError()
	n := &Channel{
		Shards: []ChannelShard{}, Records: t.GetRecords(), BytesIn: t.GetBytesIn(), BytesOut: t.GetBytesOut(),
		DeadLetters: metadata.DeadLetters(ch), Expired: t.GetExpired(), DeliveredMs: ch.DeliveredMs, LastObject: ch.LastObject,
		Error: ownWords(e), ErrorMs: e.GetAtMs(), Failures: e.GetFailures(), Standby: ch.Standby,
		Stopped: metadata.ConsumersStopped(r.stream.Stream), Redelivery: redeliveryOf(ch),
		WaitsAfterRestore: m.DeliveriesWait() && metadata.ChannelRuns(r.stream.Stream, ch),
	}
	if table := metadata.NewestTable(ch); table != nil {
		n.SchemaVersion, n.UnknownFields, n.UnknownMs = table.SchemaVersion+1, t.GetUnknownFields(), ch.UnknownMs
	}
	// A running round may have read records that have expired since. They are undelivered until it has delivered or counted them.
	running := ch.Round.GetClaimedUntilMs() > nowMs && e.GetFailures() == 0
	for i, p := range r.probes {
		cursor := p.query.Offsets[r.readers[i]]
		row := ChannelShard{Number: p.shard.Number, Next: max(cursor, p.answer.Start), End: p.answer.HighWatermark, Problem: p.answer.Problem}
		if row.Problem == "" {
			switch {
			case metadata.ChannelStartsAtOldest(ch, p.shard):
			case running:
				row.Next = cursor
			default:
				n.Expired += row.Next - cursor
			}
			lag := p.lag(p.answer.Readers[r.readers[i]], 0)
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
	lastSign := max(ch.CreatedMs, ch.ActivatedMs, ch.TransitionAfterMs, ch.DeliveredMs, e.GetAtMs(), ch.Round.GetClaimedUntilMs())
	if r := n.Redelivery; r != nil && r.StartedMs <= nowMs { // a correction of cluster time leaves it in the future
		lastSign = max(lastSign, r.StartedMs)
	}
	overdue := n.Lag.Seconds > float64(ch.Settings.GetFreshnessS())+unattendedAfter.Seconds()
	n.Unattended = nowMs-lastSign > unattendedAfter.Milliseconds() &&
		(ch.Status == pb.ChannelStatus_CHANNEL_STATUS_CREATING || metadata.ChannelRuns(r.stream.Stream, ch) && (overdue || ch.Round != nil || ch.Redelivery.GetRunning() && len(n.Shards) == 0))
	n.Troubles = n.troubles(ch, n.Expired > t.GetExpired(), LastRemoval(m, r.stream), nowMs)
	return n
}

// AsConsumer returns the progress of a channel in the form of the other consumers. p may be nil.
func (p *Channel) AsConsumer(name, stream string) *Consumer {
	n := &Consumer{Name: name, Kind: ChannelKind, Stream: stream}
	if p == nil {
		return n
	}
	n.Lag, n.Troubles, n.Standby = &p.Lag, p.Troubles, p.Standby
	for _, shard := range p.Shards {
		row := Shard{Number: shard.Number, State: Started, next: shard.Next}
		if shard.Problem == "" {
			row.Lag = &Lag{Records: shard.End - shard.Next, Seconds: shard.Seconds}
		} else {
			n.UnknownShards++
		}
		n.Shards = append(n.Shards, row)
	}
	return n
}

// Redelivery describes a channel's last redelivery of dead letters.
type Redelivery struct {
	StartedMs   int64  `json:"startedMs"`
	Running     bool   `json:"running"`
	Failed      bool   `json:"failed,omitempty"` // it has ended early, with the channel's last error
	Records     uint64 `json:"records"`          // delivered
	FailedAgain uint64 `json:"failedAgain"`
	// Left counts the dead letters that it has not retried. After a complete redelivery, their records have
	// expired, or the bucket lacks the letters.
	Left uint64 `json:"left"`
}

func redeliveryOf(ch *pb.Channel) *Redelivery {
	r := ch.GetRedelivery()
	if r == nil {
		return nil
	}
	t := r.GetTotals()
	return &Redelivery{
		StartedMs: int64(r.Id), Running: r.Running, Failed: r.Failed,
		Records: t.GetRecords(), FailedAgain: t.GetDeadLetters(), Left: r.DeadLetters - t.GetRetried(),
	}
}
