package metadata

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A queue stores which records are received and acknowledged in its ledger, an internal stream with one
// shard. So the commands of streams create, update, tag and delete a queue. This file has the rules that
// differ for ledgers.

// checkQueue checks a CreateStream for a ledger, except for its placement. If the command is a
// repeat, checkQueue returns the first result.
func (d *draft) checkQueue(c *pb.CreateStream) *pb.CommandResult {
	n := c.GetNewQueue()
	name := n.GetQueue().GetName()
	if name == "" || !strings.HasPrefix(c.GetName(), LedgerName("")) || !hasOneProvisionedShard(c) {
		return refuse(stream.Invalid, "a queue needs a name, an id and one provisioned shard")
	}
	if old := d.StreamByName(c.GetName()); old != nil {
		isRepeat := old.GetQueue().GetName() == name && old.GetQueue().GetStreamId() == n.GetQueue().GetStreamId()
		if isRepeat {
			return &pb.CommandResult{StreamId: old.GetId(), Current: uint64(old.GetCreatedMs())}
		}
		return refuse(stream.Invalid, "another queue has the ledger %q", c.GetName())
	}
	source := d.Stream(n.GetQueue().GetStreamId())
	switch {
	case source == nil || IsLedger(source) || isHidden(source):
		return refuse(stream.NotFound, "no stream %d", n.GetQueue().GetStreamId())
	case comesOrGoes(source):
		return wrongState(source)
	case source.GetMode() != pb.StreamMode_STREAM_MODE_ON_DEMAND && !n.GetOnProvisioned():
		return because(pb.Refusal_REFUSAL_QUEUE_MODE, refuse(stream.Invalid, "stream %q is provisioned", source.GetName()))
	case d.countStreams(func(s *pb.Stream) bool { return s.GetQueue().GetName() == name }) > 0:
		return refuse(stream.AlreadyExists, "queue %q exists", name)
	}
	if limit := n.GetChangingLimit(); limit > 0 {
		changing := d.countStreams(func(s *pb.Stream) bool { return IsQueue(s) && comesOrGoes(s) })
		if changing >= uint64(limit) {
			return limited(pb.Refusal_REFUSAL_CREATING_LIMIT, changing, limit, "queues CREATING or DELETING")
		}
	}
	return cmp.Or(
		checkStandby(source, n.GetQueue()),
		checkConsumerLimit(source, n.GetLimit()),
		d.checkTenant(source.GetName(), 0, 1), // the ledger counts as one shard
	)
}

func hasOneProvisionedShard(c *pb.CreateStream) bool {
	return c.GetShardCount() == 1 && c.GetMode() != pb.StreamMode_STREAM_MODE_ON_DEMAND
}

// comesOrGoes reports whether a stream is being created, or is deleted.
func comesOrGoes(s *pb.Stream) bool {
	return s.GetStatus() == pb.StreamStatus_STREAM_STATUS_CREATING || IsDeleted(s)
}

// checkConsumerLimit refuses another consumer or queue if both together are at the limit.
func checkConsumerLimit(s *pb.Stream, limit uint32) *pb.CommandResult {
	if n := uint64(len(s.GetConsumers()) + len(s.GetLedgers())); limit > 0 && n >= uint64(limit) {
		return limited(pb.Refusal_REFUSAL_CONSUMER_LIMIT, n, limit, "consumers and queues")
	}
	return nil
}

// attachQueue makes a new stream the ledger of a queue.
func (d *draft) attachQueue(ledger *pb.Stream, q *pb.Queue) {
	ledger.Queue, ledger.RetentionHours = q, 0
	source := d.editStream(q.GetStreamId())
	source.Ledgers = append(slices.Clip(source.GetLedgers()), ledger.GetId())
}

// detachQueue removes a ledger from its stream's list. The stream exists, because it can't be
// deleted while it has ledgers.
func (d *draft) detachQueue(ledger *pb.Stream) {
	source := d.editStream(ledger.GetQueue().GetStreamId())
	source.Ledgers = slices.DeleteFunc(slices.Clone(source.GetLedgers()), func(id uint64) bool { return id == ledger.GetId() })
}

// WithSettings returns a copy of q with the settings that are present in c.
func WithSettings(q *pb.Queue, c *pb.SetQueue) *pb.Queue {
	q = proto.CloneOf(q)
	if c != nil {
		q.VisibilityS = *cmp.Or(c.VisibilityS, &q.VisibilityS)
		q.MaxReceives = *cmp.Or(c.MaxReceives, &q.MaxReceives)
	}
	return q
}

// checkKind refuses a command that does not suit its target. Resharding, retention, consumers and UpdateStream are only for
// ordinary streams, except for the update SetQueue, which is only for a queue's ledger. The lease store's ledger accepts none of
// them. A command has one op, so at most one of the ids below is not 0.
func (d *draft) checkKind(c *pb.Command) *pb.CommandResult {
	id := cmp.Or(
		c.GetReshard().GetStreamId(),
		c.GetSetRetention().GetStreamId(),
		c.GetRegisterConsumer().GetStreamId(),
		c.GetUpdateStream().GetStreamId(),
	)
	_, forQueue := c.GetUpdateStream().GetChange().(*pb.UpdateStream_SetQueue)
	if s := d.Stream(id); s != nil && (forQueue != IsQueue(s) || s.GetLeaseStore()) {
		return refuse(stream.Invalid, "%q does not accept this command", s.GetName())
	}
	return nil
}

func hasQueues(s *pb.Stream) *pb.CommandResult {
	res := because(pb.Refusal_REFUSAL_HAS_QUEUES, wrongState(s))
	res.Detail = "the stream has queues"
	return res
}
