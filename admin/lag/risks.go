package lag

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"shardstream/internal/parallel"
	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file warns before a loss. Only the exporter does that, because sizes are too costly for each caller to measure.

const (
	// riskyShare is the share of a retention period or a size limit above which a consumer is at risk, as in the alerts.
	riskyShare = 0.75
	// archivedPause is the time between two measurements of an archived stream, each of which can list the bucket.
	archivedPause = time.Minute
	// limitsTimeout keeps a slow bucket from making the other metrics stale.
	limitsTimeout = 8 * time.Second
	limitsAtOnce  = 8
)

// addRisks exports how close consumers and channels are to a loss. last may be nil.
func (m *measurement) addRisks(ctx context.Context, c Cluster, consumers []*Consumer, last *measurement) {
	byStream := make(map[*metadata.Stream][]*Consumer)
	for _, n := range consumers {
		if s := c.Meta.StreamByName(n.Stream); s != nil && n.Lag != nil && !n.Standby {
			byStream[s] = append(byStream[s], n)
		}
	}
	streams := slices.SortedFunc(maps.Keys(byStream), func(a, b *metadata.Stream) int { return cmp.Compare(a.Name, b.Name) })
	uses := make([]limitUse, len(streams))
	ctx, cancel := context.WithTimeout(ctx, limitsTimeout)
	defer cancel()
	parallel.Each(streams, limitsAtOnce, func(i int, s *metadata.Stream) {
		if metadata.SizeLimit(s.Stream) == 0 {
			return
		}
		if last != nil && last.limits[s.Id].isReusable(s) {
			uses[i] = last.limits[s.Id]
		} else {
			uses[i] = c.measureLimitUse(ctx, s, byStream[s])
		}
	})
	m.limits = make(map[uint64]limitUse)
	for i, s := range streams {
		m.limits[s.Id] = uses[i]
		for _, n := range byStream[s] {
			m.addRisk(c.Meta, s, n, uses[i])
		}
	}
}

func (u limitUse) isReusable(s *metadata.Stream) bool {
	isArchived := func(shard *pb.Shard) bool { return metadata.ArchivedEnd(shard) > 0 }
	return u.limit == metadata.SizeLimit(s.Stream) && time.Since(u.at) < archivedPause && slices.ContainsFunc(s.Shards, isArchived)
}

func (m *measurement) addRisk(meta *metadata.View, s *metadata.Stream, n *Consumer, use limitUse) {
	ofPeriod := metadata.PeriodUsed(meta.Cluster, s.Stream, int64(n.Lag.Seconds*1000), time.Now().UnixMilli())
	ofLimit := use.shares[consumerKey{n.Kind, n.Name}]
	if n.Kind != ChannelKind { // shard leaders export that of a channel
		m.gauge(descUsed, max(ofPeriod, ofLimit), n.Name, n.Stream, string(n.Kind))
	}
	if use.limit > 0 {
		m.gauge(descLimitUsed, ofLimit, n.Name, n.Stream, string(n.Kind))
	}
	warning := Consumer{Name: n.Name, Kind: n.Kind, Stream: n.Stream}
	switch {
	case slices.ContainsFunc(n.Troubles, func(t Trouble) bool { return t.Reason == Expired }):
		return
	case ofLimit > max(riskyShare, ofPeriod):
		warning.trouble(AtRisk, "let it catch up, or "+raiseLimit(s.Stream),
			"is about to lose records: it is behind by %.0f %% of the stream's size limit of %s", 100*ofLimit, words.Bytes(use.limit))
	case ofPeriod > riskyShare:
		warning.trouble(AtRisk, "let it catch up, or raise the stream's retention",
			"is about to lose records: it is behind by %.0f %% of the stream's retention period", 100*ofPeriod)
	default:
		return
	}
	m.atRisk = append(m.atRisk, warning.message())
}
