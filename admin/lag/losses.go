package lag

import (
	"slices"
	"strings"

	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file finds the losses of applications and fan-out consumers. They keep no totals, so a loss shows as a position
// below a shard's start.

// observeLoss finds the loss of an application or a fan-out consumer whose shards have their lag.
func (n *Consumer) observeLoss(m *metadata.View) {
	s := m.StreamByName(n.Stream)
	table, _, _ := strings.Cut(n.Name, "/")
	runsAtSource := n.Kind != FanOut && slices.Contains(s.Mirror.GetTables(), table)
	if runsAtSource || slices.ContainsFunc(n.Shards, func(row Shard) bool { return row.State == Foreign }) {
		return
	}
	certain, possible := n.countLost(s)
	if certain+possible == 0 {
		return
	}
	amount := words.Plural(certain+possible, "record")
	if possible > 0 {
		amount = "up to " + amount
	}
	when, catchUp := "ahead of its checkpoints", "start or add workers (delete the lease table if the application is retired)"
	if n.Kind == FanOut {
		when, catchUp = "before delivery", "let the consumer catch up (deregister it if it is retired)"
	}
	n.facts.lost = loss{lasts: true, amount: amount, when: when, catchUp: catchUp}
}

// countLost counts the removed records that the consumer had not finished. The loss of a record is certain if the
// consumer has a position before it, in its shard or in an ancestor. The loss is possible if a lease was waiting for
// the shard's oldest record before the last removal: an earlier removal may have come before that lease.
func (n *Consumer) countLost(s *metadata.Stream) (certain, possible uint64) {
	rows := byNumber(slices.Concat(n.expired, n.Shards))
	passed := ancestorsOf(s, func(shard uint32) bool { return rows[shard].State == Started })
	for _, shard := range s.Shards { // parents come before their children
		row := rows[shard.Number]
		if row.State == Unread || row.State == "" {
			for _, p := range shard.Parents {
				row.positioned = row.positioned || rows[p].positioned
				row.RenewedMs = max(row.RenewedMs, rows[p].RenewedMs)
			}
			rows[shard.Number] = row
		}
		if shard.State == pb.ShardState_SHARD_STATE_EXPIRED && row.State != Finished && !row.byNumber {
			row.missed = metadata.RecordsIn(shard, row.next, shard.FinalOffset)
		}
		certain += row.skipped
		switch {
		case passed[shard.Number]: // some libraries leave a parent's last checkpoint behind
		case row.positioned:
			certain += row.missed
		case row.State == Unread && precedesRemoval(row.RenewedMs, s, shard):
			possible += row.missed
		}
	}
	return certain, possible
}

// precedesRemoval reports whether a lease that was written at the time ms may have been waiting when the shard lost records. The
// time must precede the earliest expiry of a record of the shard. It must also precede the cutoff of the stream's last trim, or
// of an earlier and shorter retention period, unless that cutoff is older than the shard.
func precedesRemoval(ms int64, s *metadata.Stream, shard *pb.Shard) bool {
	firstExpiryMs := shard.CreatedMs + metadata.Retention(s.Stream).Milliseconds()
	cutoffMs := max(metadata.TrimmedBefore(s.Stream), s.ExpiredBeforeMs)
	return ms > 0 && ms < firstExpiryMs && (ms < cutoffMs || cutoffMs < shard.CreatedMs)
}
