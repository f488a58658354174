package metadata

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// An event source mapping invokes a function with a stream's records. The metadata has only its settings, which PutMapping
// replaces by compare-and-set. Its state follows from the time, so only a deletion needs a second command.

// MappingByID returns a stream's event source mapping, or nil.
func MappingByID(s *pb.Stream, id string) *pb.Mapping {
	if i := mappingIndex(s, id); i >= 0 {
		return s.GetMappings()[i]
	}
	return nil
}

func mappingIndex(s *pb.Stream, id string) int {
	return slices.IndexFunc(s.GetMappings(), func(m *pb.Mapping) bool { return m.GetId() == id })
}

// Mappings iterates over all mappings with their streams, in no particular order. A deleted stream has
// none, although it gets them back if an operator undeletes it.
func (m *View) Mappings(yield func(*Stream, *pb.Mapping) bool) {
	for v := range m.All {
		for _, mapping := range v.GetMappings() {
			if !IsDeleted(v.Stream) && !yield(v, mapping) {
				return
			}
		}
	}
}

// Mapping returns the mapping with this id and its stream, or nil twice.
func (m *View) Mapping(id string) (*Stream, *pb.Mapping) {
	for v, mapping := range m.Mappings {
		if mapping.GetId() == id {
			return v, mapping
		}
	}
	return nil, nil
}

// IsDeletingMapping reports whether a mapping only waits for the end of its transition, to be removed.
func IsDeletingMapping(m *pb.Mapping) bool {
	return m.GetTransition() == pb.MappingTransition_MAPPING_TRANSITION_DELETING
}

// MappingRuns reports whether a gateway should work on a stream's mapping.
func MappingRuns(s *pb.Stream, m *pb.Mapping) bool {
	return m.GetEnabled() && !m.GetStandby() && !IsDeletingMapping(m) && !IsDeleted(s) && !ConsumersStopped(s)
}

// MappingPosition returns the offset of a mapping's first unfinished record in a shard. c is nil if the
// shard has no checkpoint. The offset is below the checkpoint if a recovery has since given finished
// offsets to new records.
//
// A checkpoint counts only if it has the shard's creation time and the mapping's generation. Otherwise it describes an earlier
// shard with the same number, and the mapping's stored start applies.
func MappingPosition(m *pb.Mapping, c *pb.MappingCheckpoint, sh *pb.Shard) uint64 {
	cursor := m.GetStarts()[sh.GetNumber()]
	if c.GetCursor() != nil && c.GetShardCreatedMs() == sh.GetCreatedMs() && c.GetGeneration() == m.GetGeneration() {
		cursor = c.GetCursor()
	}
	return PositionOf(cursor).surviving(sh)
}

// SameSourceAndFunction reports whether two mappings of one stream would do the same work.
func SameSourceAndFunction(a, b *pb.MappingSettings) bool {
	return a.GetConsumer() == b.GetConsumer() && a.GetFunction() == b.GetFunction() && a.GetQualifier() == b.GetQualifier()
}

// putMapping creates, replaces or removes a mapping. The command's mapping must have the stored version plus one. A DELETING
// mapping is removed by a put after its transition time. If another mapping would do the same work, the refusal has Kind
// AlreadyExists, and that mapping's id as its detail.
func (d *draft) putMapping(c *pb.PutMapping) *pb.CommandResult {
	s, m := d.Stream(c.GetStreamId()), c.GetMapping()
	old := MappingByID(s, m.GetId())
	switch {
	case m.GetId() == "" || m.GetSettings() == nil:
		return refuse(stream.Invalid, "a mapping needs an id and settings")
	case s == nil, IsLedger(s), old == nil && m.GetVersion() != 1:
		return refuse(stream.NotFound, "stream %d has no mapping %s", c.GetStreamId(), m.GetId())
	case old == nil && comesOrGoes(s):
		return wrongState(s)
	case m.GetVersion() != old.GetVersion()+1:
		return refuse(stream.Stale, "mapping %s has the version %d", m.GetId(), old.GetVersion())
	}
	for _, other := range s.GetMappings() {
		if other != old && SameSourceAndFunction(other.GetSettings(), m.GetSettings()) {
			return refuse(stream.AlreadyExists, "%s", other.GetId())
		}
	}
	m = keepStandbyState(old, m)
	if res := cmp.Or(checkStandby(s, m), mayGrow(s, mappingSize(m)-mappingSize(old))); res != nil {
		return res
	}
	s = d.editStream(s.GetId())
	switch i, all := mappingIndex(s, m.GetId()), slices.Clone(s.GetMappings()); {
	case old == nil:
		s.Mappings = append(all, m)
	case IsDeletingMapping(m) && d.now >= m.GetTransitionAfterMs():
		s.Mappings = slices.Delete(all, i, i+1)
	default:
		all[i], s.Mappings = m, all
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

func mappingSize(m *pb.Mapping) int {
	if m == nil {
		return 0
	}
	return 96 + standbySize(m) + len(m.GetId()) + tagsSize(m.GetTags()) + proto.Size(m.GetSettings()) + 32*len(m.GetStarts())
}
