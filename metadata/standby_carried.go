package metadata

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// A failback keeps the position of a consumer that only one site has. Mirror.Carried has the positions that this site's
// consumers had in the replaced stream. For an undo, Replacement.Positions also has those of the source's consumers.

// CounterpartKey returns the key in Replacement.Positions for a consumer of the mirror's source. No id looks like it.
func CounterpartKey(kind, name string) string { return kind + " " + name }

// updateCarried returns the new positions of a mirror's standbys that apply. A position from a counterpart supersedes the
// carried position permanently.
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

// forgetRewound drops the position for an undo of each counterpart that moves backwards, because it has work to do again.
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
