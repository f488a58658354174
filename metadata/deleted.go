package metadata

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The cluster can keep a deleted stream for a while, so that an operator can undelete it. A kept (soft-deleted) stream has a
// Deletion, and is otherwise an ordinary stream: its status stays, its shards are repaired, and its records expire. The steps
// are:
//
//   - DeleteStream sets the Deletion. Through ClientDiff, gateways see the stream as DELETING.
//   - RemoveStream hides the stream: it renames it to deleted/NAME/ID, which frees the name. Gateways see the stream as gone.
//   - UndeleteStream gives the stream a name again, or PurgeStream makes it DELETING, so that brokers delete its replicas. The
//     purge is due when the cluster has run for Deletion.KeepMs, not counting gaps (time.go).
//
// A replaced stream is a kept stream whose name a mirror has taken (failback.go).

// hiddenPrefix begins the name of a kept stream that has freed its own name.
const hiddenPrefix = "deleted/"

// MaxKeep is the longest time that --keep-deleted can name. At any feature level, the metadata remembers gaps for that long.
const MaxKeep = stream.HoursPerYear * time.Hour

// These limits apply to the total of all short-lived kept streams; see CheckRoomToKeep.
const (
	maxKeptShards = 5_000
	maxKeptBytes  = 64 << 20 // of settings, tags and policies
)

// IsDeleted reports whether a client has deleted s. The cluster may still keep it.
func IsDeleted(s *pb.Stream) bool {
	return s.GetStatus() == pb.StreamStatus_STREAM_STATUS_DELETING || s.GetDeletion() != nil
}

// IsSoftDeleted reports whether s is deleted, and an operator can bring it back.
func IsSoftDeleted(s *pb.Stream) bool {
	return s.GetDeletion() != nil && s.GetStatus() != pb.StreamStatus_STREAM_STATUS_DELETING
}

// HoldsName reports whether s is a kept stream that clients still see as DELETING.
func HoldsName(s *pb.Stream) bool { return IsSoftDeleted(s) && !isHidden(s) }

// isHidden reports whether RemoveStream has renamed s. For clients, such a stream does not exist.
func isHidden(s *pb.Stream) bool {
	return s.GetDeletion() != nil && s.GetName() != s.GetDeletion().GetName()
}

// ClientStatus returns the status that the API's clients see.
func ClientStatus(s *pb.Stream) pb.StreamStatus {
	if IsDeleted(s) {
		return pb.StreamStatus_STREAM_STATUS_DELETING
	}
	return s.GetStatus()
}

// SoftDeletedUntil returns the time (Unix ms) at which a kept stream is due for its purge, if no gap comes
// after nowMs.
func SoftDeletedUntil(c *pb.ClusterInfo, s *pb.Stream, nowMs int64) int64 {
	return nowMs + s.GetDeletion().GetKeepMs() - Uptime(c, s.GetDeletion().GetAtMs(), nowMs).Milliseconds()
}

// CheckRoomToKeep returns a refusal if the cluster would have to keep the stream that c deletes, and has no room for it.
// Kept streams count towards no quota, so a loop of CreateStream and DeleteStream could otherwise fill the cluster.
// The proposer calls it, so concurrent deletions can exceed the limits a little.
//
// Only streams that lived for less than their keep time count, and only they are refused. The others all existed at the
// same moment, so the quotas have limited them. Replaced streams never count, because only an operator can replace a stream.
func (s *State) CheckRoomToKeep(c *pb.DeleteStream, nowMs int64) *pb.CommandResult {
	target := s.streamToDelete(c)
	if target == nil || IsDeleted(target) || !canBeKept(target) || !isShortLived(s.cluster, target, nowMs, c.GetKeepMs()) {
		return nil
	}
	shards, bytes := 0, 0
	for e := range s.table.all {
		if CountsTowardsKeptLimits(s.cluster, e.stream) {
			shards += len(e.shards)
			bytes += streamSize(e.stream)
		}
	}
	if shards < maxKeptShards && bytes < maxKeptBytes {
		return nil
	}
	return refuse(stream.LimitExceeded, "short-lived deleted streams have %d shards and %d bytes of metadata", shards, bytes)
}

// CountsTowardsKeptLimits reports whether s is one of the short-lived kept streams that CheckRoomToKeep counts.
func CountsTowardsKeptLimits(c *pb.ClusterInfo, s *pb.Stream) bool {
	deletion := s.GetDeletion()
	return IsSoftDeleted(s) && !MayBeReplaced(s) && isShortLived(c, s, deletion.GetAtMs(), deletion.GetKeepMs())
}

func isShortLived(c *pb.ClusterInfo, s *pb.Stream, deletedMs, keepMs int64) bool {
	return keepMs > 0 && Uptime(c, s.GetCreatedMs(), deletedMs).Milliseconds() < keepMs
}

func (s *State) streamToDelete(c *pb.DeleteStream) *pb.Stream {
	if c.GetStreamId() == 0 {
		return s.StreamByName(c.GetName())
	}
	return s.Stream(c.GetStreamId())
}

// canBeKept reports whether the cluster keeps s after its deletion. A CREATING stream has no records, and a deleted
// queue is not kept.
func canBeKept(s *pb.Stream) bool {
	return s.GetStatus() != pb.StreamStatus_STREAM_STATUS_CREATING && !IsLedger(s)
}

// checkDeleted refuses a client's change of a kept stream, as if the stream were DELETING or gone.
func (d *draft) checkDeleted(c *pb.Command) *pb.CommandResult {
	s := d.Stream(cmp.Or(
		c.GetSetRetention().GetStreamId(), c.GetAddTags().GetStreamId(), c.GetRemoveTags().GetStreamId(),
		c.GetReshard().GetStreamId(), c.GetRegisterConsumer().GetStreamId(), c.GetSetPolicy().GetStreamId(),
		c.GetUpdateStream().GetStreamId()))
	switch {
	case isHidden(s):
		return refuse(stream.NotFound, "no stream %d", s.GetId())
	case IsSoftDeleted(s):
		return wrongState(s)
	}
	return nil
}

// hide frees the name of a kept stream.
func (d *draft) hide(s *pb.Stream) *pb.CommandResult {
	if isHidden(s) || d.now < s.GetDeletion().GetTransitionAfterMs() {
		return wrongState(s)
	}
	d.rename(s.GetId(), hiddenName(s))
	return &pb.CommandResult{StreamId: s.GetId()}
}

func hiddenName(s *pb.Stream) string {
	return fmt.Sprintf("%s%s/%d", hiddenPrefix, s.GetName(), s.GetId())
}

// rename changes a stream's name to a free one, and returns a copy of the stream that the caller may change.
func (d *draft) rename(id uint64, name string) *pb.Stream {
	s := d.editStream(id)
	d.ownNames().Delete([]byte(s.GetName()))
	d.ownNames().Insert([]byte(name), id)
	s.Name = name
	return s
}

// liveStream returns a stream of the clients that is not deleted, or a refusal.
func (d *draft) liveStream(name string) (*pb.Stream, *pb.CommandResult) {
	s := d.StreamByName(name)
	if s == nil || IsLedger(s) || IsDeleted(s) {
		return nil, refuse(stream.NotFound, "there is no stream %s (see 'shardstream stream list')", name)
	}
	return s, nil
}

func (d *draft) protectStream(c *pb.ProtectStream) *pb.CommandResult {
	s, refusal := d.liveStream(c.GetName())
	if refusal != nil {
		return refusal
	}
	if s.GetProtected() != c.GetProtected() {
		d.editStream(s.GetId()).Protected = c.GetProtected()
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

// undeleteStream brings a kept stream back. It checks no quota, because the stream uses its disks
// already, and an operator must be able to undo a mistake.
//
// Data keys and resource policies are tied to the stream's name, so a stream that has them can return only under that name. The
// exception is a replaced stream, which unbindFromName prepares for another name. If a replaced stream returns under its own
// name, the stream that has replaced it is deleted, and the consumers move back.
func (d *draft) undeleteStream(c *pb.UndeleteStream) *pb.CommandResult {
	s, name := d.Stream(c.GetStreamId()), c.GetName()
	holder, renames := d.StreamByName(name), name != s.GetDeletion().GetName()
	// The replacement normally keeps the name, so another name is the only way to read both streams.
	unbinds := renames && s.GetDeletion().GetReplacement() != nil && d.AllHave(FeatureRenameReplaced)
	switch {
	case s != nil && s == holder && !IsDeleted(s): // the command is a repeat
		return &pb.CommandResult{StreamId: s.GetId()}
	case !IsSoftDeleted(s):
		return refuse(stream.NotFound, "the cluster keeps no deleted stream with the id %d", c.GetStreamId())
	case name == "" || strings.Contains(name, "/"):
		return refuse(stream.Invalid, "%q is not a stream's name", name)
	case renames && !unbinds && len(s.GetDataKeys()) > 0:
		return refuse(stream.Invalid, "the stream's data keys work only under the name %s: undelete it without --as", s.GetDeletion().GetName())
	case renames && !unbinds && hasPolicy(s):
		return refuse(stream.Invalid, "the stream's resource policies work only under the name %s: undelete it without --as", s.GetDeletion().GetName())
	case holder != nil && holder == d.ReplacementOf(s) && !renames:
		if refusal := d.deleteReplacement(holder, c); refusal != nil {
			return refusal
		}
	case holder != nil && holder != s:
		return refuse(stream.AlreadyExists, "another stream has the name %s: delete that stream first, or choose a free name with --as", name)
	}
	if !renames {
		d.returnConsumers(s)
	}
	if unbinds {
		d.unbindFromName(s.GetId())
	}
	d.rename(s.GetId(), name).Deletion = nil
	d.recount(d.entry(s.GetId()))
	return &pb.CommandResult{StreamId: s.GetId()}
}

// LockedPolicy denies everything except the calls that repair a policy. Commands store it, so its text must never change.
const LockedPolicy = `{"Statement":{"Effect":"Deny","Principal":"*","Resource":"*",` +
	`"NotAction":["kinesis:GetResourcePolicy","kinesis:PutResourcePolicy","kinesis:DeleteResourcePolicy"]}}`

// unbindFromName prepares a replaced stream, which has no consumers, for another name. A Deny in its resource policy
// would not match that name, so the stream stays locked until someone sets or deletes the policy.
//
// Each data key remembers the name under which it was wrapped, because unwrapping needs that name.
func (d *draft) unbindFromName(id uint64) {
	s := d.editStream(id)
	if s.GetPolicy() != "" {
		s.Policy = LockedPolicy
	}
	s.DataKeys = slices.Clone(s.GetDataKeys())
	for i, k := range s.DataKeys {
		s.DataKeys[i] = proto.CloneOf(k)
		s.DataKeys[i].StreamName = WrappedFor(s, k)
	}
}

// WrappedFor returns the stream name in the encryption context of one of a stream's data keys.
func WrappedFor(s *pb.Stream, k *pb.DataKey) string {
	return cmp.Or(k.GetStreamName(), s.GetDeletion().GetName(), s.GetName())
}

// WrappedIn returns the cluster id in the encryption context of a data key.
func WrappedIn(c *pb.ClusterInfo, k *pb.DataKey) string { return cmp.Or(k.GetClusterId(), OriginID(c)) }

func hasPolicy(s *pb.Stream) bool {
	return s.GetPolicy() != "" || slices.ContainsFunc(s.GetConsumers(), func(c *pb.Consumer) bool { return c.GetPolicy() != "" })
}

// purgeStream makes a kept stream DELETING. With CaughtUpMirror, it first notes that the mirror which has replaced the stream has
// caught up, which can shorten the keep time.
//
// With IfDue, a stream that is not due stays, but the command succeeds. The command's own time may reveal a gap that postpones
// the purge, and a refusal would discard the record of that gap.
func (d *draft) purgeStream(c *pb.PurgeStream) *pb.CommandResult {
	s := d.Stream(c.GetStreamId())
	if s != nil && !IsDeleted(s) {
		return refuse(stream.WrongState, "stream %s is not deleted", s.GetName())
	}
	if mirror := c.GetCaughtUpMirror(); mirror != "" && mirror == AwaitedMirror(s) {
		s = d.noteCaughtUp(s.GetId(), c.GetKeepMs())
	}
	if IsSoftDeleted(s) && (!c.GetIfDue() || SoftDeletedUntil(d.cluster, s, d.now) <= d.now) {
		s = d.editStream(s.GetId())
		s.Status, s.TransitionAfterMs = pb.StreamStatus_STREAM_STATUS_DELETING, s.GetDeletion().GetTransitionAfterMs()
	}
	return &pb.CommandResult{StreamId: c.GetStreamId()}
}
