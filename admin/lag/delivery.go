package lag

import (
	"context"
	"slices"

	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has what the adapters share, and the default adapter, which needs only a metadata.Delivery.

// failuresToReport hides the failures that one or two retries fix.
const failuresToReport = 3

var offlineShards = wording{"can't read some shards", "'shardstream cluster status' names the cause"}

// delivery is a consumer that the metadata lists.
type delivery struct {
	*Consumer
	stream *metadata.Stream
	stored metadata.Delivery
}

func deliveriesOf(m *metadata.View, s *metadata.Stream) (all []delivery) {
	if metadata.IsDeleted(s.Stream) {
		return nil
	}
	for _, d := range m.Deliveries(s) {
		n := &Consumer{Name: d.Label, Kind: Kind(d.Kind), Stream: s.Name, ID: d.ID, Standby: d.Standby}
		n.facts.fenced = d.Stopped && !d.Standby
		all = append(all, delivery{n, s, d})
	}
	return all
}

// rowAt returns the row of a delivery whose first unfinished record in a shard has an offset.
func rowAt(shard *pb.Shard, offset uint64) Shard {
	row := Shard{Number: shard.Number, State: Started, Checkpoint: offsetText(offset), next: offset}
	if metadata.EndsAt(shard, offset) {
		row.State = Finished
	} else if offset == 0 {
		row.State = Unread
	}
	return row
}

func locateDeliveries(_ context.Context, _ Cluster, all []delivery) (readers []*Consumer, observe func()) {
	for _, d := range all {
		for _, shard := range listed(d.stream) {
			row := Shard{Number: shard.Number, State: Unknown}
			if offset, known := d.stored.Position(shard); known {
				row = rowAt(shard, offset)
			}
			d.Shards = append(d.Shards, row)
		}
		readers = append(readers, d.Consumer)
	}
	return readers, func() {
		for _, d := range all {
			d.observe()
		}
	}
}

func (d delivery) observe() {
	f, stored := &d.facts, d.stored
	if stored.Standby {
		return
	}
	var missed uint64
	for _, row := range d.Shards {
		missed += row.missed
	}
	f.lost = loss{lasts: missed > 0, amount: words.Plural(missed, "record"), when: "before delivery", catchUp: "let it catch up"}
	switch {
	case stored.Failed != "":
		f.failures = []failure{{wording: wording{"has failed", "fix the cause, then delete it and create it again"}, detail: stored.Failed}}
	case stored.Paused || stored.Stopped:
	case stored.Waits:
		f.waitsAfterRestore = true
	default:
		d.observeAttempts(stored.Failure, max(stored.CreatedMs, stored.ActivatedMs, stored.ProgressMs), d.seeDescription())
		f.stall = wording{"has made no progress for over a minute, although records wait", "check that a gateway runs without --no-deliver, and see its log"}
	}
}

// observeAttempts sets the facts of a running delivery that stores its last error and the time of its last progress.
// see is the advice that leads to the error.
//
// The delivery is overdue by the smaller of two times: that since its last progress, and that by which its oldest record has
// exceeded the normal wait. So neither an idle delivery nor one that is catching up counts as stalled.
func (n *Consumer) observeAttempts(e *pb.ChannelError, progressMs int64, see string) {
	f, unreadable := &n.facts, unreadableOf(e)
	needsOperator := unreadable == stream.DeniedByPolicy || unreadable == stream.KeyUnusable
	switch failures := e.GetFailures(); {
	case failures >= failuresToReport, failures > 0 && needsOperator:
		w := advise("fix the cause before the records expire; "+see, "has failed to deliver %d times in a row", failures)
		f.failures = []failure{{unreadable, w, detailOf(e)}}
	case slices.ContainsFunc(n.Shards, func(row Shard) bool { return row.Lag == nil && row.leader.GetProblem() != "" }):
		f.obstacle = offlineShards
	default: // a delivery that works off a backlog has old records too, but makes progress
		f.overdue = min(milliseconds(f.nowMs-progressMs), seconds(n.knownLag().Seconds)-f.normalWait)
	}
}
