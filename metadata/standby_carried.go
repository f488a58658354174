package metadata

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// In a failback (failback.go), a mirror replaces a stream, and the stream's consumers become standbys of the mirror. A standby
// normally gets its position from its counterpart at the source. A consumer that only this site has lacks a counterpart, so
// Mirror.Carried keeps its position in the replaced stream, as sequence numbers. A gateway looks these up among the copied
// records, and the carried position is located once the resulting offsets are final.
//
// An undo of the replacement needs positions in the replaced stream. Replacement.Positions has those of this site's consumers by
// their ids, and those of the source's consumers by CounterpartKey.

// CounterpartKey returns the key in Replacement.Positions for a consumer of the mirror's source. No id looks like it.
func CounterpartKey(kind, name string) string { return kind + " " + name }

// updateCarried updates Mirror.Carried for the standby positions that a gateway reports, and returns those that are valid. A
// position without Carried comes from a counterpart, and supersedes the carried position permanently. A position with Carried is
// outdated if the carried position is superseded or located already.
func (d *draft) updateCarried(id uint64, positions []*pb.StandbyPosition) (current []*pb.StandbyPosition) {
	carried := d.editMirror(id).GetCarried()
	for _, p := range positions {
		switch stored := carried[p.GetId()]; {
		case p.GetCarried() == nil:
			delete(carried, p.GetId())
		case stored == nil || stored.GetLocated():
			continue
		case p.GetCarried().GetLocated():
			carried[p.GetId()] = p.GetCarried()
		}
		current = append(current, p)
	}
	return current
}

// forgetRewound drops the undo position of each counterpart that has moved backwards. That consumer must process records again,
// and an undo to its former position could skip them.
func (d *draft) forgetRewound(mirror *pb.Stream, moved map[string]*pb.ShardCursors) {
	for _, standby := range deliveriesOf(mirror, d.Stream) {
		next, hasMoved := moved[standby.ID]
		isBehind := func(sh *pb.Shard) bool {
			return IsListed(sh) && next.GetShards()[sh.GetNumber()].GetOffset() < standby.Starts[sh.GetNumber()]
		}
		if hasMoved && standby.Followed && slices.ContainsFunc(d.Shards(mirror.GetId()), isBehind) {
			d.forgetUndoPosition(mirror.GetId(), CounterpartKey(standby.Kind, standby.Name))
		}
	}
}

func (d *draft) forgetUndoPosition(mirrorID uint64, key string) {
	var replacedID uint64
	for e := range d.table.all {
		if r := e.stream.GetDeletion().GetReplacement(); r.GetStreamId() == mirrorID && r.GetPositions()[key] != nil {
			replacedID = e.stream.GetId()
		}
	}
	if replacedID != 0 {
		s := d.editStream(replacedID)
		s.Deletion = proto.CloneOf(s.GetDeletion())
		delete(s.Deletion.Replacement.Positions, key)
	}
}

// UndoPositions returns, by id, where the consumers of a replacement resume in the replaced stream after an undo.
// A consumer without an entry starts at the oldest record.
func UndoPositions(replaced *pb.Stream, consumers []Delivery) map[string]*pb.ShardCursors {
	positions := maps.Clone(replaced.GetDeletion().GetReplacement().GetPositions())
	for _, c := range consumers {
		if counterpart := positions[CounterpartKey(c.Kind, c.Name)]; counterpart != nil && c.Followed && positions[c.ID] == nil {
			positions[c.ID] = counterpart
		}
	}
	return positions
}
