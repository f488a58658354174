package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// After a failover, an operator fences the first site's stream, and replaces it with a mirror of the second site.

func (d *draft) fenceStream(c *pb.FenceStream) *pb.CommandResult {
	s, refusal := d.liveStream(c.GetName())
	switch {
	case refusal != nil:
		return refusal
	case c.GetFenced() && s.GetMirror() != nil:
		return refuse(stream.Invalid, "stream %s is a mirror, so it takes no puts anyway", s.GetName())
	case c.GetFenced() && s.GetFencedMs() == 0:
		d.editStream(s.GetId()).FencedMs = d.now
	case !c.GetFenced() && s.GetFencedMs() != 0:
		d.editStream(s.GetId()).FencedMs = 0
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

// ReplaceObstacle returns why no mirror may replace a stream, or "".
func ReplaceObstacle(s *pb.Stream) string {
	name := s.GetName()
	switch {
	case s.GetMirror() != nil:
		return "stream " + name + " is a mirror already"
	case s.GetFencedMs() == 0:
		return "stream " + name + " still takes puts: first run 'shardstream stream fence " + name + "'"
	case s.GetProtected():
		return "stream " + name + " is protected: run 'shardstream stream unprotect " + name + "', and protect the mirror afterwards"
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
	if obstacle := ReplaceObstacle(old); obstacle != "" {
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
	mirror.Tags, mirror.Policy, mirror.ShardMetrics = old.GetTags(), old.GetPolicy(), old.GetShardMetrics()
	mirror.Consumers, mirror.NextConsumerMs = old.GetConsumers(), old.GetNextConsumerMs()
	mirror.Compression, mirror.MaxBytes = old.GetCompression(), old.GetMaxBytes()
	mirror.RetentionHours = max(mirror.GetRetentionHours(), old.GetRetentionHours())
	isCurrent := func(k *pb.DataKey) bool { return k.GetId() == old.GetDataKey() }
	if i := slices.IndexFunc(old.GetDataKeys(), isCurrent); i >= 0 && mirror.GetDataKey() == 0 {
		mirror.DataKey, mirror.DataKeys = old.GetDataKey(), []*pb.DataKey{old.GetDataKeys()[i]}
	}
	d.carryAsStandbys(old, mirror)

	deleted := d.rename(old.GetId(), hiddenName(old))
	deleted.Consumers, deleted.Mappings, deleted.Channels, deleted.Ledgers = nil, nil, nil, nil
	deleted.Deletion = &pb.Deletion{Name: old.GetName(), AtMs: d.now, KeepMs: n.GetKeepMs()}
	if n.GetKeepMs() == 0 {
		deleted.Status = pb.StreamStatus_STREAM_STATUS_DELETING
	}
	d.recount(d.entry(old.GetId()))
}
