package metadata

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A mirror is a stream into which gateways copy the records of a stream in another cluster, its source. Its
// shards keep the source's numbers, hash ranges, parents and creation seconds. A broken mirror copies no more.
// A promotion makes a mirror an ordinary stream that takes puts (promotion.go).
//
// The commands of streams create, reshard and delete a mirror. This file has the rules that differ for mirrors.

// Mirrors iterates over the streams that are mirrors and not deleted, in no particular order.
func (m *View) Mirrors(yield func(*Stream) bool) {
	for v := range m.All {
		if v.GetMirror() != nil && !IsDeleted(v.Stream) && !yield(v) {
			return
		}
	}
}

// MirrorRuns reports whether a gateway should copy records into a stream.
func MirrorRuns(s *pb.Stream) bool {
	m := s.GetMirror()
	return m != nil && m.GetBroken() == "" && !m.GetPromoting() && !comesOrGoes(s)
}

// CopierOf returns the mirror with an id if it still copies a lease table, or nil. Otherwise the table belongs to clients (M5).
func (m *View) CopierOf(mirror, table string) *Stream {
	for v := range m.Mirrors {
		if v.GetMirror().GetId() == mirror && slices.Contains(v.GetMirror().GetTables(), table) {
			return v
		}
	}
	return nil
}

// SourceCreatedMs returns the creation time of a mirrored shard. A source reveals only the second. The end of that
// second is the safe choice: a reader that starts at a time in it starts in the parents, and so misses no record.
func SourceCreatedMs(second int64) int64 { return second*1000 + 999 }

// checkMirror refuses a command that would make a mirror differ from its source.
//
// These are a client's reshard, a change of the retention period, and each update except those of shard metrics and encryption.
func (d *draft) checkMirror(c *pb.Command) *pb.CommandResult {
	id := c.GetSetRetention().GetStreamId()
	if r := c.GetReshard(); !isForMirror(r) {
		id = cmp.Or(id, r.GetStreamId())
	}
	if u := c.GetUpdateStream(); u.GetShardMetrics() == nil && u.GetStartEncryption() == nil && u.GetStopEncryption() == nil {
		id = cmp.Or(id, u.GetStreamId())
	}
	if s := d.Stream(id); s.GetMirror() != nil {
		return because(pb.Refusal_REFUSAL_MIRROR, refuse(stream.Invalid, "stream %q is a mirror", s.GetName()))
	}
	return nil
}

func isForMirror(c *pb.Reshard) bool {
	return c.GetKind() == pb.ReshardKind_RESHARD_KIND_MIRROR || c.GetKind() == pb.ReshardKind_RESHARD_KIND_PROMOTE
}

// checkNewMirror checks the part of a CreateStream that only a mirror has.
func checkNewMirror(c *pb.CreateStream) *pb.CommandResult {
	n := c.GetNewMirror()
	if n.GetMirror().GetId() == "" || len(n.GetShards()) != int(c.GetShardCount()) || c.GetLeaseStore() || c.GetNewQueue() != nil {
		return refuse(stream.Invalid, "a mirror needs an id and its shards")
	}
	pieces, res := sourcePieces(n.GetShards(), 0)
	return cmp.Or(res, checkSourceCover(pieces))
}

// attachMirror gives a new stream the shards of its source.
func (d *draft) attachMirror(s *pb.Stream, shards []*pb.Shard, n *pb.NewMirror) {
	s.Mirror, s.CreatedMs = proto.CloneOf(n.GetMirror()), n.GetSourceCreatedMs()
	s.Mirror.CreatedMs = d.now
	for i, from := range n.GetShards() {
		sh := shards[i]
		sh.Number, sh.Range = from.GetNumber(), from.GetRange()
		sh.Parents = from.GetParents()
		sh.Mirrored, sh.CreatedMs = true, SourceCreatedMs(from.GetCreatedS())
	}
	if e := n.GetEncryption(); e != nil {
		s.DataKey, s.DataKeys = 1, []*pb.DataKey{{Id: 1, KeyId: e.GetKeyId(), Wrapped: e.GetWrapped(), CreatedMs: d.now}}
	}
	d.noteNumbers(s, shards)
}

// noteNumbers sets a stream's next shard number after shards were added. The caller must own s. The numbers that a mirror's
// source has skipped, or does not list any more, count as forgotten shards, because a list may have gaps only if ForgottenMs is
// set.
func (d *draft) noteNumbers(s *pb.Stream, shards []*pb.Shard) {
	s.NextShardNumber = NextNumber(shards)
	hasGaps := int(s.GetNextShardNumber()) > len(shards)
	if hasGaps && s.GetForgottenMs() == 0 {
		s.ForgottenMs = d.now
	}
}

// sourcePieces returns the pieces for shards of a source. Their numbers must increase from next on.
func sourcePieces(shards []*pb.SourceShard, next uint32) (pieces []*piece, _ *pb.CommandResult) {
	for _, sh := range shards {
		number := sh.GetNumber()
		keys := HashRange(&pb.Shard{Range: sh.GetRange()})
		p := &piece{number: number, keys: keys, parents: sh.GetParents(), sourceCreatedS: sh.GetCreatedS()}
		isLater := func(parent uint32) bool { return parent >= number }
		isOutOfOrder := number < next || slices.ContainsFunc(p.parents, isLater)
		isMalformed := number >= 1<<31 || p.sourceCreatedS <= 0 || keys.End.Less(keys.Start)
		if isOutOfOrder || isMalformed {
			return nil, refuse(stream.Invalid, "the source's %s does not follow its other shards", stream.ShardName(number))
		}
		pieces, next = append(pieces, p), number+1
	}
	return pieces, nil
}

// checkSourceCover refuses pieces unless they cover each hash key once.
func checkSourceCover(pieces []*piece) *pb.CommandResult {
	pieces = slices.SortedFunc(slices.Values(pieces), func(x, y *piece) int { return x.keys.Start.Compare(y.keys.Start) })
	ok := len(pieces) > 0 && pieces[0].keys.Start == stream.HashKey{} && pieces[len(pieces)-1].keys.End == stream.MaxHashKey
	for i := 1; i < len(pieces); i++ {
		ok = ok && adjacent(pieces[i-1], pieces[i])
	}
	if !ok {
		return refuse(stream.Invalid, "the source's shards do not cover each hash key once")
	}
	return nil
}

// planMirror checks and plans the splits and merges that a source has made. Each parent must be open here, and the command must
// have its ending sequence number at the source. The proposer has already copied the parents up to those ends (M4).
func (s *State) planMirror(e *entry, c *pb.Reshard) (*reshardPlan, *pb.CommandResult) {
	if !MirrorRuns(e.stream) {
		return nil, refuse(stream.Invalid, "stream %q follows no source", e.stream.GetName())
	}
	made, res := sourcePieces(c.GetChildren(), NextNumber(e.shards))
	if res != nil {
		return nil, res
	}
	ends := make(map[uint32]bool)
	for _, p := range made {
		for _, parent := range p.parents {
			ends[parent] = true
		}
	}
	for _, parent := range slices.Sorted(maps.Keys(ends)) {
		if e.shard(parent).GetState() != pb.ShardState_SHARD_STATE_OPEN || c.GetSourceEnds()[parent] == "" {
			return nil, about(parent, refuse(stream.Invalid, "%s is not open here, or has no end", stream.ShardName(parent)))
		}
	}
	plan, after := &reshardPlan{made: made}, slices.Clone(made)
	for _, p := range openPieces(e.shards) {
		if ends[p.number] {
			plan.parents = append(plan.parents, p.number)
		} else {
			after = append(after, p)
		}
	}
	if more := len(made) - len(ends); more > 0 {
		res = s.checkShardQuota(uint64(more))
	}
	return plan, cmp.Or(checkSourceCover(after), res)
}

// reshardMirror makes the changes that only a mirror's Reshard needs, after reshard has added the new shards. If the reshard
// follows the source, it stores the parents' ending sequence numbers. If it is a promotion, it ends the mirror at once if there
// is no shard to replace. Otherwise it sets Promoting, and endReshard ends the mirror.
func (d *draft) reshardMirror(c *pb.Reshard, plan *reshardPlan) {
	id := c.GetStreamId()
	switch {
	case c.GetKind() == pb.ReshardKind_RESHARD_KIND_MIRROR:
		for _, parent := range plan.parents {
			d.editShard(id, parent).SourceEnd = c.GetSourceEnds()[parent]
		}
		d.noteNumbers(d.editStream(id), d.Shards(id))
	case c.GetKind() != pb.ReshardKind_RESHARD_KIND_PROMOTE:
	case len(plan.made) == 0:
		d.endMirror(id)
	default:
		d.editMirror(id).Promoting = true
	}
}

func (d *draft) editMirror(id uint64) *pb.Mirror {
	s := d.editStream(id)
	s.Mirror = proto.CloneOf(s.GetMirror())
	return s.Mirror
}

// ownCluster starts each reason that breakMirror stores, in all releases. MirrorCanResume recognises such breaks by it.
const ownCluster = "this cluster "

// MirrorCanResume reports whether only its source has broken a mirror, so that the copy is intact and a gateway can compare
// it with the source again.
//
// Below feature level 13, no break was marked as resumable, and the first reason hides later ones. But a restore, a recovery
// and a loss of records each leave a Recovery in a shard.
func MirrorCanResume(m *pb.Mirror, shards []*pb.Shard) bool {
	if m.GetResumable() {
		return true
	}
	wasRecovered := func(sh *pb.Shard) bool { return len(sh.GetRecoveries()) > 0 }
	return m.GetBroken() != "" && !strings.HasPrefix(m.GetBroken(), ownCluster) && !slices.ContainsFunc(shards, wasRecovered)
}

// breakMirror stops a stream's copy permanently, if the stream is a mirror. The first such reason stays.
func (d *draft) breakMirror(id uint64, why string) {
	if m := d.Stream(id).GetMirror(); m != nil && (m.GetBroken() == "" || m.GetResumable()) {
		edited := d.editMirror(id)
		edited.Broken, edited.Resumable = ownCluster+why, false
	}
}

// noteLoss breaks a mirror after an operator has given up records of one of its shards.
func (d *draft) noteLoss(sh *pb.Shard) {
	d.breakMirror(sh.GetStreamId(), "has lost records of "+stream.ShardName(sh.GetNumber()))
}

// followSource applies one of the changes that only a mirror can have.
func (d *draft) followSource(c *pb.FollowSource) *pb.CommandResult {
	s := d.Stream(c.GetStreamId())
	var refusal *pb.CommandResult
	switch {
	case s.GetMirror() == nil:
		return refuse(stream.NotFound, "no mirror %d", c.GetStreamId())
	case c.GetBroken() != "":
		if s.GetMirror().GetBroken() == "" {
			m := d.editMirror(s.GetId())
			m.Broken, m.Resumable = c.GetBroken(), c.GetResumable()
		}
	case c.GetRelease() != "":
		d.releaseTable(s, c.GetRelease())
	case c.GetPromote():
		refusal = d.promote(s)
	case c.GetUpdate() != nil:
		refusal = d.updateMirror(s, c.GetUpdate())
	case !MirrorRuns(s):
		return wrongState(s)
	case c.GetRenewed() != nil:
		d.noteRenewed(s, c.GetRenewed())
	case len(c.GetStandbys()) > 0:
		refusal = d.moveStandbys(s, c.GetStandbys())
	default:
		refusal = d.takeSettings(s, c)
	}
	return cmp.Or(refusal, &pb.CommandResult{StreamId: s.GetId()})
}

// releaseTable ends the copy of a lease table, which then belongs to this cluster's clients.
func (d *draft) releaseTable(s *pb.Stream, table string) {
	if i := slices.Index(s.GetMirror().GetTables(), table); i >= 0 {
		m := d.editMirror(s.GetId())
		m.Tables = slices.Delete(m.Tables, i, i+1)
		m.Released = append(m.Released, table)
		delete(m.AddedMs, table)
	}
}

// noteRenewed stores that the source's sequence numbers in a shard have a later second of creation (see stream.Origin). The
// gateway proposes that before it copies such records, so that a promotion can choose a second above all copied ones (M6).
func (d *draft) noteRenewed(s *pb.Stream, renewed *pb.SourceShard) {
	if sh := d.Shard(s.GetId(), renewed.GetNumber()); sh.GetMirrored() && sh.GetRenewedS() < renewed.GetCreatedS() {
		d.editShard(s.GetId(), sh.GetNumber()).RenewedS = renewed.GetCreatedS()
	}
}

// takeSettings gives a mirror the settings of its source. The retention period only grows, so a shorter period at the source
// deletes nothing here. ExpiredBeforeMs keeps the records expired that the previous period has expired.
func (d *draft) takeSettings(s *pb.Stream, c *pb.FollowSource) *pb.CommandResult {
	hours := c.GetRetentionHours()
	if c.GetMode() == pb.StreamMode_STREAM_MODE_UNKNOWN || c.GetMaxRecordKib() == 0 {
		return refuse(stream.Invalid, "the source's settings are not valid")
	}
	if why := RetentionObstacle(d.brokers, int64(hours)); why != "" && hours > s.GetRetentionHours() {
		return refuse(stream.Invalid, "%s", why)
	}
	expired := ExpiredBefore(d.cluster, s, d.now)
	s = d.editStream(s.GetId())
	s.Mode, s.MaxRecordKib = c.GetMode(), c.GetMaxRecordKib()
	if hours > s.GetRetentionHours() {
		s.RetentionHours, s.ExpiredBeforeMs = hours, expired
	}
	return d.setDistribution(s, c.GetAutoDistribution())
}

// MaxMirrorTables is how many lease tables a mirror can copy.
const MaxMirrorTables = 20

// updateMirror applies an operator's changes: it resumes a broken mirror, sets the settings that are present in u, and adds or
// removes lease tables. A table that u names loses its earlier state, so a released table can be added again.
func (d *draft) updateMirror(s *pb.Stream, u *pb.MirrorUpdate) *pb.CommandResult {
	if s.GetMirror().GetPromoting() || IsDeleted(s) {
		return wrongState(s)
	}
	m := d.editMirror(s.GetId())
	if u.GetResume() && m.GetBroken() != "" {
		if !MirrorCanResume(m, d.Shards(s.GetId())) {
			return refuse(stream.Invalid, "the mirror can't resume: this cluster was recovered or restored, or has lost records of the mirror")
		}
		if !m.GetResumable() && !d.AllHave(FeatureMirrorTrims) {
			return refuse(stream.Invalid, "the mirror can't resume %s", UntilUpgraded)
		}
		m.Broken, m.Resumable = "", false
	}
	m.ShardRate = *cmp.Or(u.ShardRate, &m.ShardRate)
	m.PollMs = *cmp.Or(u.PollMs, &m.PollMs)
	m.CoversRole = *cmp.Or(u.CoversRole, &m.CoversRole)

	changed := slices.Concat(u.GetAddTables(), u.GetRemoveTables())
	isChanged := func(table string) bool { return slices.Contains(changed, table) }
	m.Released = slices.DeleteFunc(m.Released, isChanged)
	m.Tables = append(slices.DeleteFunc(m.Tables, isChanged), u.GetAddTables()...)
	slices.Sort(m.Tables)
	m.Tables = slices.Compact(m.Tables)
	maps.DeleteFunc(m.AddedMs, func(table string, _ int64) bool { return isChanged(table) })
	for _, table := range u.GetAddTables() {
		proto.Merge(m, &pb.Mirror{AddedMs: map[string]int64{table: d.now}})
	}
	if len(m.Tables) > MaxMirrorTables {
		return refuse(stream.Invalid, "a mirror copies at most %d lease tables", MaxMirrorTables)
	}
	return nil
}
