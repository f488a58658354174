package metadata

import (
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// This file adapts queues to the interfaces in delivery.go, where the methods are documented. A queue's
// settings are stored on its ledger, the internal stream that has its state.

// KindQueue is the kind of a queue.
const KindQueue = "queue"

var queueKind = Kind{
	Name:           KindQueue,
	Service:        "kinesis",
	ARNPrefix:      "queue/",
	DescribeAction: "DescribeQueue",
	TagsAction:     "ListTagsForResource",
	HasPolicy:      true,
	Pulled:         true,
	store:          queueStore{},
}

type storedQueue struct{ ledger *pb.Stream }

func (q storedQueue) id() string       { return QueueID(q.ledger) }
func (q storedQueue) label() string    { return q.ledger.GetQueue().GetName() }
func (q storedQueue) isDeleting() bool { return IsDeleted(q.ledger) }

func (q storedQueue) describe() Delivery {
	l := q.ledger
	return Delivery{Name: q.label(), CreatedMs: l.GetCreatedMs(), Tags: l.GetTags(), Policy: l.GetPolicy()}
}

func (q storedQueue) state() standbyState {
	stored := q.ledger.GetQueue()
	starts := make(map[uint32]*pb.ChannelCursor, len(stored.GetStarts()))
	for shard, start := range stored.GetStarts() {
		starts[shard] = PositionOf(start).Cursor()
	}
	return standbyStateOf(stored, starts)
}

func (q storedQueue) setState(s standbyState) {
	stored := q.ledger.GetQueue()
	stored.Standby, stored.ActivatedMs = s.standby, s.activatedMs
	stored.Generation, stored.Followed = s.generation, s.followed
	stored.Starts = make(map[uint32]*pb.QueueStart, len(s.starts))
	for shard, c := range s.starts {
		stored.Starts[shard] = &pb.QueueStart{Offset: c.GetOffset(), Recoveries: c.GetRecoveries()}
	}
}

func (q storedQueue) activated([]uint32)        {}
func (q storedQueue) carriedTo(streamID uint64) { q.ledger.Queue.StreamId = streamID }

func (q storedQueue) restoredAs(id, label string) {
	q.ledger.Name, q.ledger.Queue.Name = LedgerName(id), label
}

// QueueStartsAtOldest reports whether a queue that has not begun in a shard starts at the shard's oldest record, so that earlier
// records are no loss. That holds for a queue from the trim horizon, which has no stored start. It also holds for a current or
// former standby, whose start may have expired while it waited, unless a trim has passed that start.
func QueueStartsAtOldest(q *pb.Queue, sh *pb.Shard) bool {
	if BeganAsStandby(q) {
		return TrimmedOffset(sh) <= q.GetStarts()[sh.GetNumber()].GetOffset()
	}
	return q.GetPosition() == "TRIM_HORIZON"
}

// queueStore finds a stream's queues in their ledgers, which are streams too.
type queueStore struct{ defaultRules }

func (queueStore) list(s *pb.Stream, streamByID func(uint64) *pb.Stream) (all []storedDelivery) {
	for _, id := range s.GetLedgers() {
		if ledger := streamByID(id); ledger != nil {
			all = append(all, storedQueue{ledger})
		}
	}
	return all
}

func (queueStore) count(s *pb.Stream) int { return len(s.GetLedgers()) }

func (queueStore) edit(d *draft, s *pb.Stream, wanted func(standbyFlags) bool) (edited []storedDelivery) {
	for _, id := range s.GetLedgers() {
		if wanted(d.Stream(id).GetQueue()) {
			ledger := d.editStream(id)
			ledger.Queue = proto.CloneOf(ledger.GetQueue())
			edited = append(edited, storedQueue{ledger})
		}
	}
	return edited
}

func (queueStore) share(from, to *pb.Stream) { to.Ledgers = from.GetLedgers() }

func (queueStore) size(s *pb.Stream) int {
	size := 10 * len(s.GetLedgers())
	if q := s.GetQueue(); q != nil {
		size += 64 + standbySize(q) + len(q.GetName()) + 32*len(q.GetStarts())
	}
	return size
}

// owns returns false, because the commands of streams create, change and delete a queue's ledger.
func (queueStore) owns(*pb.Command) bool { return false }

func (queueStore) apply(*draft, *pb.Command) *pb.CommandResult {
	panic("metadata: queues own no command")
}

func (queueStore) refuseDeletion(s *pb.Stream) *pb.CommandResult {
	if len(s.GetLedgers()) == 0 {
		return nil
	}
	return hasQueues(s)
}
