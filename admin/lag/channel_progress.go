package lag

import (
	"cmp"
	"context"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file converts a channel's status to the form in which DescribeChannel returns it.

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
	Stopped bool `json:"stopped,omitempty"` // by the stream's fence or restore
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

	// These members describe the last round of deliveries that had dead letters. MeasureChannel leaves them empty. The gateway
	// that serves DescribeChannel sets them, unless the channel has had an error since that round.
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

// MeasureChannel returns a channel's progress. nowMs is cluster time. The troubles quote stored errors only if mayRead is set.
//
// The order of the steps matters. locate creates a row for each shard, and measureReaders adds each row's lag. observe derives
// the facts from the rows and nowMs, and sum adds up the rows. adoptExported needs that total, and adds more facts. judge then
// turns the facts and the total into troubles, which all later steps read.
func (c Cluster) MeasureChannel(ctx context.Context, s *metadata.Stream, stored *pb.Channel, nowMs int64, mayRead bool) *Channel {
	n := channel{&Consumer{Name: stored.Name, Kind: ChannelKind, Stream: s.Name, Standby: stored.Standby}, s, stored}
	n.locate()
	// The "" is the name of a fan-out consumer to ask about, which a channel does not need. nowMs replaces the returned time.
	c.measureReaders(ctx, []*Consumer{n.Consumer}, "")
	n.facts.nowMs = nowMs
	n.observe(c.Meta)
	n.sum()
	c.adoptExported(ctx, []*Consumer{n.Consumer})
	n.judge(c.Meta)
	if stored.GetError().GetFailures() > 0 || len(n.Troubles) > 0 {
		c.nameOldestRecords(ctx, s, n.Shards)
	}
	// Reveal copies the details of the failures into the troubles. For a caller who may not read the stream, the details are
	// replaced first, so Reveal copies only the notice. The facts belong to this call, so no other caller sees that change.
	if !mayRead {
		for i := range n.facts.failures {
			n.facts.failures[i].detail = OnlyForReaders
		}
	}
	n.Consumer = n.Reveal()
	p := n.progress()
	p.ExpiresInSeconds = n.SecondsToExpiry(c.Meta, nowMs) // not in progress, which has no metadata view
	return p
}

func (n channel) progress() *Channel {
	ch, t, e := n.stored, n.stored.GetTotals(), n.stored.GetError()
	p := &Channel{
		Lag: n.knownLag(), Shards: n.undelivered(), Troubles: n.Troubles,
		Unattended: n.facts.isUnattended(), WaitsAfterRestore: n.facts.waitsAfterRestore,
		Standby: ch.Standby, Stopped: metadata.ConsumersStopped(n.stream.Stream),
		Records: t.GetRecords(), BytesIn: t.GetBytesIn(), BytesOut: t.GetBytesOut(),
		DeadLetters: metadata.DeadLetters(ch), Expired: t.GetExpired() + n.missed(),
		DeliveredMs: ch.DeliveredMs, LastObject: ch.LastObject, Redelivery: redeliveryOf(ch),
		Error: ownWords(e), ErrorMs: e.GetAtMs(), Failures: e.GetFailures(),
	}
	if table := metadata.NewestTable(ch); table != nil {
		p.SchemaVersion = table.SchemaVersion + 1
		p.UnknownFields, p.UnknownMs = t.GetUnknownFields(), ch.UnknownMs
	}
	return p
}

// undelivered returns the shards that are unreadable or have undelivered records, the worst first.
func (n channel) undelivered() []ChannelShard {
	shards := []ChannelShard{}
	for _, row := range n.Shards {
		if row.State == Finished {
			continue
		}
		shard := ChannelShard{
			Number: row.Number, Next: n.next(row), End: row.leader.GetHighWatermark(),
			Problem: row.leader.GetProblem(), OldestSequence: row.OldestSequence,
		}
		if row.Lag != nil {
			shard.Seconds = row.Lag.Seconds
		}
		if shard.Problem != "" || shard.Next < shard.End {
			shards = append(shards, shard)
		}
	}
	// Unreadable shards come first, because any Problem sorts before "" in descending order. The order of the texts means nothing
	// else. Then come the shards with the oldest undelivered records.
	slices.SortFunc(shards, func(a, b ChannelShard) int {
		return cmp.Or(cmp.Compare(b.Problem, a.Problem), cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Number, b.Number))
	})
	return shards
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
