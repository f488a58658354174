package metadata

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// A standby consumer is a mapping, a queue or a channel of a mirror that does nothing until the promotion. Until then, the
// mirror moves its starting offsets to the position of its counterpart at the source.

// These are the kinds of a Delivery.
const (
	KindMapping = "mapping"
	KindQueue   = "queue"
	KindChannel = "channel"
)

// Delivery is a mapping, a queue or a channel of a stream.
type Delivery struct {
	Kind string
	ID   string
	// Name is the same for a consumer and for its counterpart at another site.
	Name    string
	Standby bool
	// Starts has the offsets at which a standby consumer will begin. Other shards begin at offset 0.
	Starts map[uint32]uint64
}

// Deliveries returns the mappings, queues and channels of a stream, except those that are being deleted.
func (m *View) Deliveries(v *Stream) (all []Delivery) {
	for _, mapping := range v.GetMappings() {
		if !IsDeletingMapping(mapping) {
			all = append(all, Delivery{KindMapping, mapping.GetId(), mappingName(mapping.GetSettings()), mapping.GetStandby(), offsetsOf(mapping.GetStarts())})
		}
	}
	for _, id := range v.GetLedgers() {
		if ledger := m.Stream(id); ledger != nil && !IsDeleted(ledger.Stream) {
			q := ledger.GetQueue()
			all = append(all, Delivery{KindQueue, QueueID(ledger.Stream), q.GetName(), q.GetStandby(), offsetsOf(q.GetStarts())})
		}
	}
	for _, ch := range v.GetChannels() {
		if ch.GetStatus() != pb.ChannelStatus_CHANNEL_STATUS_DELETING {
			all = append(all, Delivery{KindChannel, ch.GetId(), ch.GetName(), ch.GetStandby(), offsetsOf(ch.GetCursors())})
		}
	}
	return all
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

func offsetsOf[C interface{ GetOffset() uint64 }](cursors map[uint32]C) map[uint32]uint64 {
	offsets := make(map[uint32]uint64, len(cursors))
	for shard, c := range cursors {
		offsets[shard] = c.GetOffset()
	}
	return offsets
}

// createsStandby reports whether a command creates or changes a standby consumer.
func createsStandby(c *pb.Command) bool {
	return c.GetPutMapping().GetMapping().GetStandby() || c.GetCreateChannel().GetChannel().GetStandby() ||
		c.GetCreateStream().GetNewQueue().GetQueue().GetStandby()
}

// standbyEdits has a change for each kind of consumer. Each function gets a copy.
type standbyEdits struct {
	mapping func(*pb.Mapping)
	queue   func(id string, q *pb.Queue)
	channel func(*pb.Channel)
}

// editStandbys changes the standby consumers of a stream, which the caller may change.
func (d *draft) editStandbys(s *pb.Stream, edit standbyEdits) {
	s.Mappings, s.Channels = slices.Clone(s.GetMappings()), slices.Clone(s.GetChannels())
	for i, mapping := range s.Mappings {
		if mapping.GetStandby() {
			s.Mappings[i] = proto.CloneOf(mapping)
			edit.mapping(s.Mappings[i])
		}
	}
	for i, ch := range s.Channels {
		if ch.GetStandby() {
			s.Channels[i] = proto.CloneOf(ch)
			edit.channel(s.Channels[i])
		}
	}
	for _, id := range s.GetLedgers() {
		if d.Stream(id).GetQueue().GetStandby() {
			ledger := d.editStream(id)
			ledger.Queue = proto.CloneOf(ledger.GetQueue())
			edit.queue(QueueID(ledger), ledger.Queue)
		}
	}
}

// moveStandbys replaces the starting offsets of standby consumers. It ignores other consumers, and unknown shards.
func (d *draft) moveStandbys(s *pb.Stream, positions []*pb.StandbyPosition) *pb.CommandResult {
	cursors := make(map[string]map[uint32]*pb.ChannelCursor)
	for _, p := range positions {
		cursors[p.GetId()] = make(map[uint32]*pb.ChannelCursor)
		for number, offset := range p.GetOffsets() {
			if sh := d.Shard(s.GetId(), number); sh != nil && IsListed(sh) && offset > 0 {
				cursors[p.GetId()][number] = &pb.ChannelCursor{Offset: offset, Recoveries: uint32(len(sh.GetRecoveries()))}
			}
		}
	}
	edited := d.editStream(s.GetId())
	d.editStandbys(edited, standbyEdits{
		mapping: func(m *pb.Mapping) {
			if moved, ok := cursors[m.GetId()]; ok {
				m.Starts = moved
			}
		},
		channel: func(ch *pb.Channel) {
			if moved, ok := cursors[ch.GetId()]; ok {
				ch.Cursors = moved
			}
		},
		queue: func(id string, q *pb.Queue) {
			if moved, ok := cursors[id]; ok {
				q.Starts = make(map[uint32]*pb.QueueStart)
				for number, c := range moved {
					q.Starts[number] = &pb.QueueStart{Offset: c.GetOffset(), Recoveries: c.GetRecoveries()}
				}
			}
		},
	})
	return mayGrow(s, streamSize(edited)-streamSize(s))
}

// activateStandbys lets the standby consumers of a stream begin.
func (d *draft) activateStandbys(id uint64) {
	d.editStandbys(d.editStream(id), standbyEdits{
		mapping: func(m *pb.Mapping) { m.Standby, m.Version = false, m.GetVersion()+1 },
		queue:   func(_ string, q *pb.Queue) { q.Standby = false },
		channel: func(ch *pb.Channel) { ch.Standby = false },
	})
}

// carryAsStandbys gives a mirror the mappings, queues and channels of the stream that it replaces. They keep their ids and
// settings. They begin a new generation at offset 0, because the old stream's offsets mean nothing in the mirror.
func (d *draft) carryAsStandbys(old, mirror *pb.Stream) {
	for _, mapping := range old.GetMappings() {
		m := proto.CloneOf(mapping)
		m.Standby, m.Starts = true, nil
		m.Generation++
		m.Version++
		mirror.Mappings = append(mirror.Mappings, m)
	}
	for _, channel := range old.GetChannels() {
		ch := proto.CloneOf(channel)
		ch.Standby, ch.Cursors, ch.Round = true, nil, nil
		ch.Generation++
		ch.Rounds += roundsSkipped
		mirror.Channels = append(mirror.Channels, ch)
	}
	for _, id := range old.GetLedgers() {
		ledger := d.editStream(id)
		q := proto.CloneOf(ledger.GetQueue())
		q.StreamId, q.Standby, q.Starts = mirror.GetId(), true, nil
		q.Generation++
		ledger.Queue = q
	}
	mirror.Ledgers = old.GetLedgers()
}
