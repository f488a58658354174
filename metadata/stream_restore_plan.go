package metadata

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// This file derives the commands that restore one stream from the metadata of a backup. stream_restore.go
// applies them. A delivery is a consumer that the cluster runs, and its label is its name; see delivery.go.

// maxRestoredLabel is the longest name that every kind of delivery may have.
const maxRestoredLabel = 128

// RestorePlan has what the metadata of a backup does not tell about a restore.
type RestorePlan struct {
	Name    string // of the new stream
	Restore *pb.StreamRestore
	Ends    map[uint32]uint64 // by shard: the number of restored records
}

// NameBeforeDeletion returns the name by which clients know or knew a stream.
func NameBeforeDeletion(s *pb.Stream) string {
	if s.GetDeletion() != nil {
		return s.GetDeletion().GetName()
	}
	return s.GetName()
}

// Begin returns the command that creates the stream in a target cluster. A reshard that was in progress is undone.
func (p RestorePlan) Begin(backup *State, target *pb.ClusterInfo) *pb.BeginRestore {
	old := backup.Stream(p.Restore.GetStreamId())
	s := restoredSettings(old)
	s.Name, s.Restore = p.Name, p.Restore
	s.DataKeys = nil
	for _, k := range old.GetDataKeys() {
		// A data key can be unwrapped only with the stream name and the cluster id under which it was wrapped, so it keeps both.
		moved := proto.CloneOf(k)
		moved.StreamName, moved.ClusterId = WrappedFor(old, k), WrappedIn(backup.Cluster(), k)
		if moved.GetClusterId() == OriginID(target) {
			moved.ClusterId = ""
		}
		s.DataKeys = append(s.DataKeys, moved)
	}
	c := &pb.BeginRestore{Stream: s}
	for _, sh := range backup.Shards(old.GetId()) {
		if isExpired(sh) {
			s.ForgottenMs = max(s.GetForgottenMs(), sh.GetClosedMs())
		}
		if !IsListed(sh) {
			continue
		}
		restored := restoredShard(sh)
		restored.FinalOffset, restored.SourceEnd = p.Ends[sh.GetNumber()], ""
		if sh.GetState() == pb.ShardState_SHARD_STATE_CLOSED {
			restored.SourceEnd = EndingSequence(sh)
		}
		c.Shards = append(c.Shards, restored)
	}
	return c
}

// RestoredDelivery says under which identity a delivery returns.
type RestoredDelivery struct {
	Kind     string `json:"kind"`
	ID       string `json:"id"`
	Label    string `json:"name"`
	OldID    string `json:"previousId"`
	OldLabel string `json:"previousName"`
}

// End returns the command that ends the restore of the stream with an id in a target cluster. starts has the deliveries'
// offsets in that stream, by their ids in the backup.
//
// A delivery keeps its id only if the stream keeps its name, because a destination can belong to that id. It gets an id
// from newID otherwise, and a suffix to its name if that is taken.
func (p RestorePlan) End(
	backup, target *State, streamID uint64, starts map[string]map[uint32]uint64, newID func(kind string) string,
) (*pb.EndRestore, []RestoredDelivery) {
	// The draft only provides editable copies of the backup's deliveries, and is then discarded.
	d := newDraft(backup, backup.index, &pb.Command{})
	s := d.editStream(p.Restore.GetStreamId())
	keepsName := p.Name == NameBeforeDeletion(s)
	taken := target.deliveryNames()
	var all []RestoredDelivery
	for _, k := range kinds {
		for _, stored := range k.store.edit(d, s, everyDelivery) {
			r := RestoredDelivery{Kind: k.Name, ID: stored.id(), OldID: stored.id(), OldLabel: stored.label()}
			if !keepsName || taken[deliveryName{k.Name, r.ID}] {
				r.ID = newID(k.Name)
			}
			stored.setState(standbyState{generation: stored.state().generation, starts: cursorsOf(starts[r.OldID])})
			stored.restoredAs(r.ID, freeLabel(taken, k.Name, r.OldLabel))
			r.Label = stored.label()
			taken[deliveryName{k.Name, r.Label}] = true
			if !stored.isDeleting() {
				all = append(all, r)
			}
		}
	}
	rest := &pb.Stream{ // the fields that Begin has left out
		Protected: s.GetProtected(), MaxBytes: SizeLimit(s),
		Consumers: activeConsumers(s), NextConsumerMs: s.GetNextConsumerMs(),
	}
	for _, k := range kinds {
		k.store.share(s, rest)
	}
	c := &pb.EndRestore{StreamId: streamID, Ends: p.Ends, Stream: rest}
	for _, id := range s.GetLedgers() {
		if l := d.Stream(id); !IsDeleted(l) {
			c.Ledgers = append(c.Ledgers, &pb.Stream{
				Name: l.GetName(), CreatedMs: l.GetCreatedMs(), Tags: l.GetTags(), Policy: l.GetPolicy(), Queue: l.GetQueue(),
			})
		}
	}
	return c, all
}

func cursorsOf(offsets map[uint32]uint64) map[uint32]*pb.ChannelCursor {
	cursors := make(map[uint32]*pb.ChannelCursor)
	for shard, offset := range offsets {
		if offset > 0 {
			cursors[shard] = Position{Offset: offset}.Cursor()
		}
	}
	return cursors
}

// freeLabel returns a label, with a suffix if another delivery of the kind has it.
func freeLabel(taken map[deliveryName]bool, kind, label string) string {
	free := label
	for n := 1; taken[deliveryName{kind, free}]; n++ {
		suffix := "-restored"
		if n > 1 {
			suffix = fmt.Sprintf("-restored-%d", n)
		}
		free = label[:min(len(label), maxRestoredLabel-len(suffix))] + suffix
	}
	return free
}

// activeConsumers returns ACTIVE copies of a stream's fan-out consumers, except those that are being deleted.
func activeConsumers(s *pb.Stream) []*pb.Consumer {
	isDeleting := func(c *pb.Consumer) bool { return c.GetStatus() == pb.ConsumerStatus_CONSUMER_STATUS_DELETING }
	consumers := slices.DeleteFunc(slices.Clone(s.GetConsumers()), isDeleting)
	for i, c := range consumers {
		consumers[i] = copyConsumer(c)
		consumers[i].Status, consumers[i].TransitionAfterMs = pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE, 0
	}
	return consumers
}
