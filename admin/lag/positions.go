package lag

import (
	"fmt"
	"slices"
	"strings"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file turns an application's leases into positions. It finds the application's stream, reads each checkpoint, and
// infers the positions in shards that have no lease. A shard is listed as long as ListShards returns it.

// StreamTag is the tag of a table that names the application's stream.
const StreamTag = "shardstream:stream"

// findStream sets a.stream or a.problem. name is the stream's name if the table or the caller has one.
//
// Without a name, exactly one stream must fit the checkpoints. A sequence number does not name its stream. It has only its
// shard's number and second of creation. A mirrored shard, or an expired one that the metadata has forgotten, fits many seconds.
// So a stream in which a checkpoint has the shard's exact second is proven, and wins over streams that merely fit.
func (a *application) findStream(m *metadata.View, name string) {
	if name != "" {
		if s := m.StreamByName(name); s != nil && !metadata.IsLedger(s.Stream) {
			a.stream = s
		} else {
			a.problem = fmt.Sprintf("its stream %q does not exist", name)
		}
		return
	}
	if !slices.ContainsFunc(a.leases, shardLease.hasSequence) {
		a.stream = a.rememberedStream(m)
		a.inferred = a.stream != nil
		if a.stream == nil {
			a.problem = "no checkpoint identifies its stream yet" + nameTheStream
		}
		return
	}
	var fitting, proven []string
	for s := range m.StreamsAfter("") {
		name := s.Name
		hasMisfit := slices.ContainsFunc(a.leases, func(l shardLease) bool { return !l.fits(s) })
		isNamedOtherwise := a.layout.kind == Harlow && !strings.HasSuffix(a.name, "-"+name)
		if hasMisfit || isNamedOtherwise {
			continue
		}
		fitting = append(fitting, name)
		if slices.ContainsFunc(a.leases, func(l shardLease) bool { return l.hasSecondOf(s.Shard(l.shard)) }) {
			proven = append(proven, name)
		}
	}
	if len(proven) > 0 {
		fitting = proven
	}
	a.chooseAmong(m, withoutRestoredCopies(m, fitting))
}

// hasSecondOf reports whether the checkpoint has a second of creation that the shard puts into its own sequence numbers.
func (l shardLease) hasSecondOf(s *pb.Shard) bool {
	return l.hasSequence() && (l.sequence.Created == metadata.CreatedSecond(s) || l.sequence.Created == metadata.SecondOfPuts(s))
}

func (l shardLease) hasSequence() bool { return l.sequence != stream.SequenceNumber{} }

// fits reports whether the lease can belong to a stream.
func (l shardLease) fits(s *metadata.Stream) bool {
	shard := s.Shard(l.shard)
	if shard == nil {
		return false
	}
	if l.checkpoint == shardEnd && shard.State == pb.ShardState_SHARD_STATE_OPEN {
		return false
	}
	if !l.hasSequence() {
		return true
	}
	return l.sequence.Shard == l.shard && metadata.MayBeCreatedAt(s.Stream, shard, l.sequence.Created)
}

// isOfACopy reports whether the checkpoint has a number of a mirror's source, whose counter is no offset in this cluster.
func (l shardLease) isOfACopy(s *pb.Shard) bool {
	return l.hasSequence() && metadata.IsCopiedNumber(s, l.sequence)
}

// precedesRecovery reports whether the metadata says that a recovery has given up the checkpoint's record.
func (l shardLease) precedesRecovery(s *pb.Shard) bool {
	return metadata.CheckpointOfNumber(s, l.sequence).PrecedesRecovery(s, l.readMs)
}

// hasFinished reports whether the checkpoint is at the end of a closed shard, and certainly not lost.
func (l shardLease) hasFinished(s *pb.Shard) bool {
	if !l.hasSequence() || !isEnd(s, l.sequence.Counter) {
		return false
	}
	_, isInDoubt := metadata.CheckpointOfNumber(s, l.sequence).Witness(s)
	return !isInDoubt && !l.precedesRecovery(s)
}

// rows returns a Shard without a Lag for each lease.
func (a *application) rows() []Shard {
	rows := make([]Shard, len(a.leases))
	for i, l := range a.leases {
		row := Shard{Number: l.shard, State: Unknown, Owner: l.owner, Checkpoint: l.checkpoint, RenewedMs: l.writtenMs, Active: l.held(DefaultIdle)}
		switch {
		case a.stream == nil:
		case !l.fits(a.stream):
			row.State = Foreign
		case l.isOfACopy(a.stream.Shard(l.shard)):
			row.State, row.byNumber = Started, true
		case l.checkpoint == shardEnd || l.hasFinished(a.stream.Shard(l.shard)):
			row.State = Finished
		case l.checkpoint == trimHorizon:
			row.State = Unread
		case l.checkpoint == "LATEST":
			row.State = Latest
		case l.hasSequence():
			row.State, row.next = Started, l.sequence.Counter
			row.claim = metadata.CheckpointOfNumber(a.stream.Shard(l.shard), l.sequence)
			row.examined = l.precedesRecovery(a.stream.Shard(l.shard)) || isEnd(a.stream.Shard(l.shard), row.next)
			if !l.sequence.Behind {
				row.afterMs = l.sequence.Arrival * 1000
			}
		}
		row.positioned = l.sequence.Counter > 0 && row.State != Foreign
		rows[i] = row
	}
	return rows
}

// complete returns a row for each listed shard. Libraries create a child shard's lease late and delete a parent's lease, so
// complete infers the missing positions from the shards' relatives:
//   - A shard without a row is finished if a descendant has a row, unless the consumer is still in a parent.
//   - A shard without a known position is unread if the consumer is still in a parent.
//   - With durable, a shard without a row is also unread if the position in a parent is known.
//
// durable is true for leases, which are stored. It is false for fan-out subscriptions, whose positions can be lost.
func complete(s *metadata.Stream, known []Shard, durable bool) []Shard {
	rows := byNumber(known)
	passed := ancestorsOf(s, func(shard uint32) bool { return rows[shard].State != "" })
	all := make([]Shard, 0, len(s.Shards))
	for _, shard := range s.Shards {
		var waits bool   // the consumer is still in a parent
		var follows bool // its position in a parent is known, so it will begin this shard at the oldest record
		for _, p := range shard.Parents {
			state := rows[p].State // empty only for a forgotten shard
			if metadata.IsListed(s.Shard(p)) && (state == Started || state == Unread) {
				waits = true
			}
			parentIsKnown := state != Unknown && (state != "" || passed[p])
			if durable && parentIsKnown {
				follows = true
			}
		}
		row := rows[shard.Number]
		row.Number = shard.Number
		switch {
		case row.State != "" && row.State != Unknown:
		case row.State == "" && passed[shard.Number] && !waits:
			row.State = Finished
		case waits, follows && row.State == "":
			row.State = Unread
		default:
			row.State = Unknown
		}
		rows[shard.Number] = row
		if metadata.IsListed(shard) {
			all = append(all, row)
		}
	}
	return all
}

func byNumber(rows []Shard) map[uint32]Shard {
	m := make(map[uint32]Shard, len(rows))
	for _, row := range rows {
		m[row.Number] = row
	}
	return m
}

// ancestorsOf returns the set of the shards that have a matching descendant.
func ancestorsOf(s *metadata.Stream, matches func(shard uint32) bool) map[uint32]bool {
	ancestors := make(map[uint32]bool)
	for _, shard := range slices.Backward(s.Shards) { // a child has a higher number than its parents
		for _, p := range shard.Parents {
			ancestors[p] = ancestors[p] || ancestors[shard.Number] || matches(shard.Number)
		}
	}
	return ancestors
}

func listed(s *metadata.Stream) []*pb.Shard {
	return slices.DeleteFunc(slices.Clone(s.Shards), func(shard *pb.Shard) bool { return !metadata.IsListed(shard) })
}

// isEnd reports whether a shard will never have a record at or after an offset.
func isEnd(s *pb.Shard, offset uint64) bool {
	return s.State == pb.ShardState_SHARD_STATE_CLOSED && offset >= s.FinalOffset
}
