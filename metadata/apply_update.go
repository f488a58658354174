package metadata

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file changes the settings of streams. A commitment is the account setting that AWS calls the
// minimum throughput billing commitment, and warm throughput depends on it.

const (
	dayMs = 24 * 3600 * 1000
	// notedChanges is how many changes of one kind a stream remembers. noteChange cannot enforce a
	// higher daily limit.
	notedChanges = 32
	// maxDataKeys limits the data keys of a stream. A key stays until its records
	// have expired, so starting encryption ten times a day can reach the limit in
	// 100 days.
	maxDataKeys = 1000
	// maxStreamBytes limits a stream's metadata, without its shards. Every
	// watcher receives that metadata as one message at each change.
	maxStreamBytes = 8 << 20
)

// mayGrow refuses additional bytes that would take a stream over
// maxStreamBytes.
func mayGrow(s *pb.Stream, bytes int) *pb.CommandResult {
	if size := streamSize(s); bytes > 0 && size+bytes > maxStreamBytes {
		return refuse(stream.LimitExceeded, "stream %q has %d bytes of settings, tags and policies, and %d more exceed the limit of %d",
			s.GetName(), size, bytes, maxStreamBytes)
	}
	return nil
}

// updateStream changes a stream's settings. They take effect at once. The
// stream is UPDATING for a while only because AWS's clients expect that status.
func (d *draft) updateStream(c *pb.UpdateStream) *pb.CommandResult {
	s := d.Stream(c.GetStreamId())
	switch {
	case s == nil:
		return refuse(stream.NotFound, "no stream %d", c.GetStreamId())
	case s.GetStatus() != pb.StreamStatus_STREAM_STATUS_ACTIVE:
		return wrongState(s)
	}
	var changed bool
	var res *pb.CommandResult
	switch change := c.GetChange().(type) {
	case *pb.UpdateStream_SetQueue:
		d.editStream(s.GetId()).Queue = WithSettings(s.GetQueue(), change.SetQueue)
		changed = true
	case *pb.UpdateStream_SetMode:
		changed, res = d.setMode(s, change.SetMode)
	case *pb.UpdateStream_MaxRecordKib:
		changed = change.MaxRecordKib != s.GetMaxRecordKib()
		if changed {
			d.editStream(s.GetId()).MaxRecordKib = change.MaxRecordKib
		}
	case *pb.UpdateStream_SetWarm:
		changed, res = d.setWarm(s, change.SetWarm)
	case *pb.UpdateStream_AutoDistribution: // the stream stays ACTIVE
		res = d.setDistribution(s, change.AutoDistribution)
	case *pb.UpdateStream_ShardMetrics:
		metrics := slices.Compact(slices.Sorted(slices.Values(change.ShardMetrics.GetMetrics())))
		changed = !slices.Equal(metrics, s.GetShardMetrics())
		if changed {
			d.editStream(s.GetId()).ShardMetrics = metrics
		}
	case *pb.UpdateStream_StartEncryption:
		changed, res = d.startEncryption(s, change.StartEncryption)
	case *pb.UpdateStream_StopEncryption:
		changed, res = d.stopEncryption(s, change.StopEncryption)
	default:
		return refuse(stream.Invalid, "the update of stream %q names no change", s.GetName())
	}
	if res != nil {
		return res
	}
	if changed {
		d.beginUpdate(d.editStream(s.GetId()), c.GetTransitionAfterMs())
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

// beginUpdate sets a stream to UPDATING if until (Unix ms) is in the future. The stream must come
// from editStream.
func (d *draft) beginUpdate(s *pb.Stream, until int64) {
	if until > d.now {
		s.Status, s.TransitionAfterMs = pb.StreamStatus_STREAM_STATUS_UPDATING, until
	}
}

func (d *draft) endUpdate(c *pb.EndUpdate) *pb.CommandResult {
	s := d.Stream(c.GetStreamId())
	switch {
	case s == nil:
		return refuse(stream.NotFound, "no stream %d", c.GetStreamId())
	case s.GetStatus() != pb.StreamStatus_STREAM_STATUS_UPDATING || s.GetReshard() != nil || d.now < s.GetTransitionAfterMs():
		return wrongState(s)
	}
	s = d.editStream(s.GetId())
	s.Status, s.TransitionAfterMs = pb.StreamStatus_STREAM_STATUS_ACTIVE, 0
	return &pb.CommandResult{StreamId: s.GetId()}
}

// setMode sets a stream's capacity mode and its warm throughput, which is the write rate that an on-demand stream must be ready
// for. Only a change of the mode counts against the daily limit.
func (d *draft) setMode(s *pb.Stream, c *pb.SetMode) (changed bool, refusal *pb.CommandResult) {
	if res := checkDistribution(s.GetAutoDistribution(), c.GetMode()); res != nil {
		return false, res
	}
	if c.GetWarmMibps() > 0 {
		if res := d.checkWarm(c.GetMode()); res != nil {
			return false, res
		}
	}
	if c.GetMode() == s.GetMode() && (c.GetWarmMibps() == 0 || c.GetWarmMibps() == s.GetWarmMibps()) {
		return false, nil
	}
	if c.GetMode() != s.GetMode() {
		switch c.GetMode() {
		case pb.StreamMode_STREAM_MODE_PROVISIONED:
			if len(s.GetLedgers()) > 0 && !c.GetWithQueues() {
				return false, hasQueues(s)
			}
		case pb.StreamMode_STREAM_MODE_ON_DEMAND:
			if res := d.checkOnDemand(); res != nil {
				return false, res
			}
		default:
			return false, refuse(stream.Invalid, "unknown stream mode %d", c.GetMode())
		}
		changes, res := d.noteChange(s.GetModeChangesMs(), c.GetDailyLimit())
		if res != nil {
			return false, res
		}
		s = d.editStream(s.GetId())
		s.Mode, s.ModeChangesMs = c.GetMode(), changes
	}
	d.editStream(s.GetId()).WarmMibps = c.GetWarmMibps()
	return true, nil
}

// setDistribution sets whether gateways choose the shards of a stream's records, instead of hashing their partition keys.
func (d *draft) setDistribution(s *pb.Stream, auto bool) *pb.CommandResult {
	if res := checkDistribution(auto, s.GetMode()); res != nil || auto == s.GetAutoDistribution() {
		return res
	}
	s = d.editStream(s.GetId())
	s.AutoDistribution = auto
	if !auto {
		s.AutoEndedMs = d.now
	}
	return nil
}

func checkDistribution(auto bool, mode pb.StreamMode) *pb.CommandResult {
	if !auto || mode == pb.StreamMode_STREAM_MODE_ON_DEMAND {
		return nil
	}
	return because(pb.Refusal_REFUSAL_AUTO_DISTRIBUTION, refuse(stream.Invalid, "the record distribution AUTO requires an on-demand stream"))
}

func (d *draft) setWarm(s *pb.Stream, c *pb.SetWarm) (changed bool, refusal *pb.CommandResult) {
	if res := d.checkWarm(s.GetMode()); res != nil {
		return false, res
	}
	if c.GetMibps() == s.GetWarmMibps() {
		return false, nil
	}
	d.editStream(s.GetId()).WarmMibps = c.GetMibps()
	return true, nil
}

// checkWarm refuses warm throughput unless the mode is on-demand and the
// account has a commitment.
func (d *draft) checkWarm(mode pb.StreamMode) *pb.CommandResult {
	if mode == pb.StreamMode_STREAM_MODE_ON_DEMAND && CommitmentInForce(d.cluster, d.now) {
		return nil
	}
	return because(pb.Refusal_REFUSAL_WARM_THROUGHPUT, refuse(stream.Invalid, "warm throughput requires an on-demand stream and a commitment"))
}

// startEncryption adds a data key, with which gateways encrypt new records. The metadata has the key only in wrapped (encrypted)
// form. The previous keys are retired: they stay only to decrypt existing records.
func (d *draft) startEncryption(s *pb.Stream, c *pb.StartEncryption) (changed bool, refusal *pb.CommandResult) {
	if c.GetKeyId() == "" || len(c.GetWrapped()) == 0 {
		return false, refuse(stream.Invalid, "encryption requires a key")
	}
	starts, res := d.noteChange(s.GetEncryptionStartsMs(), c.GetDailyLimit())
	if res != nil {
		return false, res
	}
	kept, last := d.retireKeys(s), uint32(0)
	if n := len(kept); n >= maxDataKeys {
		return false, refuse(stream.LimitExceeded, "stream %q has %d data keys", s.GetName(), n)
	} else if n > 0 {
		last = kept[n-1].GetId()
	}
	made := &pb.DataKey{Id: last + 1, KeyId: c.GetKeyId(), Wrapped: c.GetWrapped(), CreatedMs: d.now}
	if res := mayGrow(s, dataKeySize(made)); res != nil {
		return false, res
	}
	s = d.editStream(s.GetId())
	s.EncryptionStartsMs = starts
	s.DataKeys = append(kept, made)
	s.DataKey = made.GetId()
	return true, nil
}

func (d *draft) stopEncryption(s *pb.Stream, c *pb.StopEncryption) (changed bool, refusal *pb.CommandResult) {
	if s.GetDataKey() == 0 {
		return false, nil
	}
	stops, res := d.noteChange(s.GetEncryptionStopsMs(), c.GetDailyLimit())
	if res != nil {
		return false, res
	}
	s = d.editStream(s.GetId())
	s.EncryptionStopsMs = stops
	s.DataKeys = d.retireKeys(s)
	s.DataKey = 0
	return true, nil
}

// retireKeys returns a copy of a stream's data keys with every key retired. It
// omits keys whose records expired more than a day ago; the day allows for
// lagging gateways and brokers. The last key always stays, because its id
// determines the next id.
//
// The retirement time is the latest time that the cluster ever had, because
// arrival times do not go back when the cluster's time does.
func (d *draft) retireKeys(s *pb.Stream) []*pb.DataKey {
	var kept []*pb.DataKey
	oldest, retired := ExpiredBefore(d.cluster, s, d.now)-dayMs, max(d.now, d.cluster.GetLatestMs())
	for i, k := range s.GetDataKeys() {
		if k.GetRetiredMs() != 0 && k.GetRetiredMs() < oldest && i < len(s.GetDataKeys())-1 {
			continue
		}
		if k.GetRetiredMs() == 0 {
			k = proto.CloneOf(k)
			k.RetiredMs = retired
		}
		kept = append(kept, k)
	}
	return kept
}

// noteChange returns the times (Unix ms) that lie within the last 24 hours, plus the current time.
// It refuses if there are already limit such times. A limit of 0 means no limit.
func (d *draft) noteChange(times []int64, limit uint32) ([]int64, *pb.CommandResult) {
	var recent []int64
	for _, t := range times {
		if t > d.now-dayMs {
			recent = append(recent, t)
		}
	}
	if limit > 0 && len(recent) >= int(limit) {
		return nil, limited(pb.Refusal_REFUSAL_DAILY_LIMIT, uint64(len(recent)), limit, "changes within 24 hours")
	}
	recent = append(recent, d.now)
	return recent[max(0, len(recent)-notedChanges):], nil
}

// setCommitment enables or disables the commitment. A commitment has a minimum length, so a disabled one stays in force until
// EarliestEndMs. Enabling it again before that time continues it, and starts no new minimum.
func (d *draft) setCommitment(c *pb.SetCommitment) *pb.CommandResult {
	old := d.cluster.GetCommitment()
	var to *pb.Commitment
	switch inForce := CommitmentInForce(d.cluster, d.now); {
	case c.GetEnabled() == old.GetEnabled():
		return &pb.CommandResult{}
	case c.GetEnabled() && inForce: // cancel the pending end
		to = &pb.Commitment{Enabled: true, StartedMs: old.GetStartedMs(), EarliestEndMs: old.GetEarliestEndMs()}
	case c.GetEnabled():
		to = &pb.Commitment{Enabled: true, StartedMs: d.now, EarliestEndMs: d.now + c.GetMinimumMs()}
	default:
		to = &pb.Commitment{StartedMs: old.GetStartedMs(), EarliestEndMs: old.GetEarliestEndMs(), EndedMs: max(d.now, old.GetEarliestEndMs())}
	}
	d.editCluster().Commitment = to
	return &pb.CommandResult{}
}

// CommitmentInForce reports whether the commitment is enabled, or is disabled but has not reached its end.
func CommitmentInForce(c *pb.ClusterInfo, nowMs int64) bool {
	m := c.GetCommitment()
	return m.GetEnabled() || nowMs < m.GetEndedMs()
}
