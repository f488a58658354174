package metadata

import (
	"strings"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// This file adapts event source mappings, which invoke a function with a stream's records, to the
// interfaces in delivery.go, where the methods are documented.

// KindMapping is the kind of an event source mapping.
const KindMapping = "mapping"

var mappingKind = Kind{
	Name:                  KindMapping,
	Service:               "lambda",
	ARNPrefix:             "event-source-mapping:",
	DescribeAction:        "lambda:GetEventSourceMapping",
	TagsAction:            "lambda:ListTags",
	Assigned:              true,
	countsInExpiredShards: true,
	store:                 mappingStore{},
}

type storedMapping struct{ *pb.Mapping }

func adaptMapping(m *pb.Mapping) storedDelivery { return storedMapping{m} }

func (m storedMapping) id() string       { return m.GetId() }
func (m storedMapping) label() string    { return m.GetId() }
func (m storedMapping) isDeleting() bool { return IsDeletingMapping(m.Mapping) }

func (m storedMapping) describe() Delivery {
	return Delivery{
		Name: mappingName(m.GetSettings()), Tags: m.GetTags(),
		FanOut: m.GetSettings().GetConsumer(), Paused: !m.GetEnabled(),
	}
}

// mappingName returns FUNCTION[:QUALIFIER][ through CONSUMER]. It omits the consumer's creation time, which differs between sites.
func mappingName(s *pb.MappingSettings) string {
	name := s.GetFunction()
	if s.GetQualifier() != "" {
		name += ":" + s.GetQualifier()
	}
	if consumer, _, ok := strings.Cut(s.GetConsumer(), ":"); ok {
		name += " through " + consumer
	}
	return name
}

func (m storedMapping) state() standbyState { return standbyStateOf(m, m.GetStarts()) }

func (m storedMapping) setState(s standbyState) {
	m.Standby, m.ActivatedMs = s.standby, s.activatedMs
	m.Starts, m.Followed = s.starts, s.followed
	m.Generation = s.generation
}

func (m storedMapping) activated([]uint32) { m.Version++ }
func (m storedMapping) carriedTo(uint64)   { m.Version++ }

func (m storedMapping) restoredAs(id, _ string) {
	m.Id, m.TransitionAfterMs = id, 0
	m.Version++
}

// keepStandbyState returns the next version of a mapping with the fields that only its mirror changes. The caller may have
// read the mapping before its starts moved. old is nil for a new mapping.
func keepStandbyState(old, next *pb.Mapping) *pb.Mapping {
	if old == nil || (!BeganAsStandby(old) && !BeganAsStandby(next)) {
		return next
	}
	next = proto.CloneOf(next)
	storedMapping{next}.setState(storedMapping{old}.state())
	return next
}

// MappingStartsAtOldest reports whether the records that a shard no longer has are no loss for a mapping, because they may
// have expired while it was a standby. c may be nil.
//
// That holds for a standby. It also holds for a former standby without a checkpoint in a mirrored shard, with two exceptions: the
// mapping has its counterpart's position, and so owes the records from there on, or a trim has passed its start since the
// promotion.
func MappingStartsAtOldest(m *pb.Mapping, c *pb.MappingCheckpoint, sh *pb.Shard) bool {
	notBegun := c.GetCursor() == nil && m.GetActivatedMs() != 0 && sh.GetMirrored()
	located := m.GetFollowed() && IsListed(sh) // a standby stops following in a shard that has expired
	return m.GetStandby() || (notBegun && !located && TrimmedOffset(sh) <= MappingPosition(m, nil, sh))
}

type mappingStore struct{ defaultRules }

func (mappingStore) list(s *pb.Stream, _ func(uint64) *pb.Stream) []storedDelivery {
	return adaptAll(s.GetMappings(), adaptMapping)
}

func (mappingStore) count(s *pb.Stream) int { return len(s.GetMappings()) }

func (mappingStore) edit(_ *draft, s *pb.Stream, wanted func(standbyFlags) bool) []storedDelivery {
	return adaptAll(editWanted(&s.Mappings, wanted), adaptMapping)
}

func (mappingStore) share(from, to *pb.Stream) { to.Mappings = from.GetMappings() }

func (mappingStore) size(s *pb.Stream) (size int) {
	for _, m := range s.GetMappings() {
		size += mappingSize(m)
	}
	return size
}

func (mappingStore) owns(c *pb.Command) bool {
	_, isPut := c.GetOp().(*pb.Command_PutMapping)
	return isPut
}

func (mappingStore) apply(d *draft, c *pb.Command) *pb.CommandResult {
	return d.putMapping(c.GetPutMapping())
}

func (mappingStore) limitTimes(c *pb.Command, latest TimeLimits) {
	if m := c.GetPutMapping().GetMapping(); m != nil {
		m.TransitionAfterMs = min(m.TransitionAfterMs, latest.TransitionMs)
	}
}

// transitions returns the removals of deleted mappings. The other states only show to clients, and end with their time.
func (mappingStore) transitions(s *pb.Stream) (all []Transition) {
	for _, m := range s.GetMappings() {
		if IsDeletingMapping(m) {
			m = proto.CloneOf(m)
			m.Version++
			put := &pb.PutMapping{StreamId: s.GetId(), Mapping: m}
			all = append(all, Transition{m.GetTransitionAfterMs(), &pb.Command{Op: &pb.Command_PutMapping{PutMapping: put}}})
		}
	}
	return all
}

func (mappingStore) turnBack(s *pb.Stream, limit func(*int64)) {
	for _, m := range editWanted(&s.Mappings, everyDelivery) {
		limit(&m.TransitionAfterMs)
		limit(&m.ActivatedMs)
	}
}
