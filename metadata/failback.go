package metadata

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// After a failover, an operator fences the first site's stream, so that it takes no puts, and replaces it with a
// mirror of the second site. The replaced stream is deleted but kept, because it may have records that the second
// site never got. An undelete can undo the replacement.
//
// The replaced stream's consumers move to the mirror as standbys. Its Deletion gets a Replacement, which has what an undo needs:
// the mirror's stream id, and the consumers' positions in the replaced stream. Replacement.AwaitedMirror is set until the mirror
// has caught up with its source. Until then, the long keep time of KeepReplaced applies.

// ReplaceObstacle returns why no mirror may replace a stream, or "".
func ReplaceObstacle(s *pb.Stream, keepsProtection bool) string {
	name := s.GetName()
	switch {
	case s.GetMirror() != nil:
		return "stream " + name + " is a mirror already"
	case s.GetFencedMs() == 0:
		return "stream " + name + " still takes puts. If your clients use this site, replace the stream at the other site instead. " +
			"Otherwise, first run 'shardstream stream fence " + name + "'"
	case s.GetProtected() && !keepsProtection:
		return "stream " + name + " is protected: add --save-diverged, or run 'shardstream stream unprotect " + name + "'"
	case ClientStatus(s) != pb.StreamStatus_STREAM_STATUS_ACTIVE:
		return "stream " + name + " is not ACTIVE"
	}
	return ""
}

// checkReplacement checks a CreateStream that replaces a stream. It checks no quota, because the mirror takes that stream's place.
func (d *draft) checkReplacement(c *pb.CreateStream) *pb.CommandResult {
	old := d.StreamByName(c.GetName())
	if old.GetId() != c.GetNewMirror().GetReplaces() || IsLedger(old) {
		return refuse(stream.NotFound, "the stream %q to replace is gone", c.GetName())
	}
	if obstacle := ReplaceObstacle(old, c.GetNewMirror().GetKeepsProtection()); obstacle != "" {
		return refuse(stream.Invalid, "%s", obstacle)
	}
	if fencedMs := c.GetNewMirror().GetFencedMs(); fencedMs != 0 && fencedMs != old.GetFencedMs() {
		return refuse(stream.Invalid, "stream %s was unfenced during the comparison, so it may have more records", c.GetName())
	}
	return checkDistribution(c.GetAutoDistribution(), c.GetMode())
}

// replaceStream gives a new mirror the configuration of the stream that it replaces, and deletes that stream. The mirror has
// a new id, because its offsets are not those of the old stream. It is not in the draft yet.
func (d *draft) replaceStream(mirror *pb.Stream, n *pb.NewMirror) {
	old := d.Stream(n.GetReplaces())
	mirror.Tags, mirror.Policy = old.GetTags(), old.GetPolicy()
	mirror.ShardMetrics = old.GetShardMetrics()
	mirror.Compression = old.GetCompression()
	mirror.MaxBytes = old.GetMaxBytes()
	mirror.Protected = old.GetProtected()
	mirror.Mirror.HasReplaced = d.AllHave(FeatureMarkedReplacements)
	if old.GetMaxBytes() > 0 && d.AllHave(FeatureMirrorTrims) {
		mirror.Mirror.SizeLimited = true
	}
	mirror.RetentionHours = max(mirror.GetRetentionHours(), old.GetRetentionHours())
	isCurrent := func(k *pb.DataKey) bool { return k.GetId() == old.GetDataKey() }
	// A mirror without a data key of its own inherits the current key, so the replacement does not end the encryption.
	if i := slices.IndexFunc(old.GetDataKeys(), isCurrent); i >= 0 && mirror.GetDataKey() == 0 {
		mirror.DataKey, mirror.DataKeys = old.GetDataKey(), []*pb.DataKey{old.GetDataKeys()[i]}
	}
	d.moveConsumers(old.GetId(), mirror)

	var r *pb.Replacement
	if d.AllHave(FeatureUndoReplace) {
		r = &pb.Replacement{
			StreamId: mirror.GetId(), AwaitedMirror: mirror.GetMirror().GetId(),
			Positions: d.cursorsAt(old, n.GetPositions()),
		}
		if mayGrow(old, replacementSize(r)) != nil {
			r.Positions = nil // after an undo, the consumers start at the oldest record
		}
	}
	d.deleteReplaced(old.GetId(), n.GetKeepMs(), r)
}

// moveConsumers gives the consumers of one stream to another, which has none, and which the caller may change.
func (d *draft) moveConsumers(fromID uint64, to *pb.Stream) {
	from := d.editStream(fromID)
	to.Consumers, to.NextConsumerMs = from.GetConsumers(), from.GetNextConsumerMs()
	d.carryAsStandbys(from, to)
	from.Consumers = nil
}

// deleteReplaced deletes a stream, and frees its name at once.
func (d *draft) deleteReplaced(id uint64, keepMs int64, r *pb.Replacement) {
	deletion := &pb.Deletion{Name: d.Stream(id).GetName(), AtMs: d.now, KeepMs: keepMs, Replacement: r}
	deleted := d.rename(id, hiddenName(d.Stream(id)))
	deleted.Deletion = deletion
	if keepMs == 0 { // only release 1.2.0 proposes that
		deleted.Status = pb.StreamStatus_STREAM_STATUS_DELETING
	}
	d.recount(d.entry(id))
}

// KeepReplaced returns how long the cluster keeps a replaced stream unless its mirror catches up. The stream may have the
// only copy of its records, so it stays until they have all expired (M10).
func KeepReplaced(s *pb.Stream, keepDeleted time.Duration) time.Duration {
	return max(keepDeleted, Retention(s))
}

// LossUncopied names the loss of records that a purge erases before another stream has them. Their number falls while a mirror copies.
const LossUncopied = "uncopied"

// AwaitedMirror returns the id of the mirror that has replaced a kept stream and has yet to catch up, or "".
func AwaitedMirror(s *pb.Stream) string {
	if !IsSoftDeleted(s) {
		return ""
	}
	return s.GetDeletion().GetReplacement().GetAwaitedMirror()
}

// MayBeReplaced reports whether s is a kept stream that another one may have replaced. Below FeatureUndoReplace, only its
// fence shows that.
func MayBeReplaced(s *pb.Stream) bool {
	return IsSoftDeleted(s) && (s.GetFencedMs() != 0 || s.GetDeletion().GetReplacement() != nil)
}

// noteCaughtUp gives a replaced stream the keep time of any deleted stream, and returns the changed stream.
// A protected stream stays until its records have expired, because no access key may destroy them.
func (d *draft) noteCaughtUp(id uint64, keepMs int64) *pb.Stream {
	s := d.editStream(id)
	s.Deletion = proto.CloneOf(s.GetDeletion())
	s.Deletion.Replacement.AwaitedMirror = ""
	if !s.GetProtected() {
		s.Deletion.KeepMs = keepMs
	}
	return s
}

// ReplacementOf returns the stream that has replaced a kept stream, or nil. It may be promoted or deleted by now.
func (s *State) ReplacementOf(replaced *pb.Stream) *pb.Stream {
	return s.Stream(replaced.GetDeletion().GetReplacement().GetStreamId())
}

// deleteReplacement makes room for the return of the stream that s has replaced.
func (d *draft) deleteReplacement(s *pb.Stream, c *pb.UndeleteStream) *pb.CommandResult {
	switch name := s.GetName(); {
	case !c.GetUndoReplace():
		return refuse(stream.AlreadyExists, "the stream's replacement has the name %s: add --undo-replace, or choose a free name with --as", name)
	case comesOrGoes(s):
		return refuse(stream.Invalid, "stream %s is being created or deleted: try again in a moment", name)
	case s.GetMirror() == nil && s.GetFencedMs() == 0:
		return refuse(stream.Invalid, "stream %s was promoted, and takes puts: first run 'shardstream stream fence %[1]s'", name)
	case s.GetProtected() && !d.Stream(c.GetStreamId()).GetProtected(): // otherwise s has only inherited the protection
		return refuse(stream.Invalid, "stream %s is protected: first run 'shardstream stream unprotect %[1]s'", name)
	}
	d.deleteReplaced(s.GetId(), c.GetKeepMs(), &pb.Replacement{})
	return nil
}

// returnConsumers gives a replaced stream the consumers of its replacement, if that is deleted. They resume where they were
// in the replaced stream.
func (d *draft) returnConsumers(replaced *pb.Stream) {
	replacement := d.ReplacementOf(replaced)
	if !IsDeleted(replacement) {
		return
	}
	s := d.editStream(replaced.GetId())
	positions := UndoPositions(replaced, deliveriesOf(replacement, d.Stream))
	d.moveConsumers(replacement.GetId(), s)
	d.setStandbyStarts(s, positions)
	d.activateStandbys(s.GetId())
}

func replacementSize(r *pb.Replacement) int {
	if r == nil {
		return 0
	}
	size := 32 + len(r.GetAwaitedMirror())
	for id, cursors := range r.GetPositions() {
		size += 16 + len(id) + 32*len(cursors.GetShards())
	}
	return size
}
