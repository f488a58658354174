package mirrors

import (
	"cmp"
	"fmt"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mirrors/copier"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A release and a promotion wait for the copier, which may run in another gateway. The gateway keeps nothing, so
// the caller repeats its call with the time at which it began.
//
// The gateway judges from the status that the copier saves. These times matter, all by the cluster's clock:
//   - sinceMs: the caller's first call. Only what the copier has seen since then shows the source's present state.
//   - CopiedMs: when the mirror stored its newest record.
//   - CompleteMs: the mirror has all records that the source had at this time.
//   - WrittenAfterMs: the source has taken a record after this time.
//   - FollowedMs of a standby: when its counterpart had the position that the standby has.
//   - NowMs of a mirrorcheck.Mirror: the time of the status plus its age. It is ahead of the cluster time only if that was
//     turned back, and the status then proves nothing.

const (
	// quietMs is how long the source must take no record before a promotion.
	quietMs = 10_000
	// patienceMs is how long the copy may fail before a waiting caller gets the error.
	patienceMs = 10_000
)

// newStep returns the response to one call of a waiting caller, with the time at which the wait began. That is the present for
// a first call, and also if the caller's time lies in the future, because the cluster time was turned back.
func newStep(c *operation.Call, in mirrorcheck.Wait) *mirrorcheck.Step {
	if nowMs := c.Clock.NowMs(); in.SinceMs <= 0 || in.SinceMs > nowMs+copier.AheadMs {
		return &mirrorcheck.Step{SinceMs: nowMs}
	}
	return &mirrorcheck.Step{SinceMs: in.SinceMs}
}

// Promote makes a mirror an ordinary stream. Unless it is forced, it first waits until the source is quiet and copied.
// It refuses a loss that the caller has not accepted.
// For a promoted stream, it responds as it did at the end. The caller has checked the permissions on the stream.
func Promote(c *operation.Call, roles *deliveryroles.Set, name string, in mirrorcheck.Wait) (*mirrorcheck.Step, *kinesis.Error) {
	return promote(c, roles, name, in, false)
}

// Ready waits and fails like a promotion, but changes nothing.
func Ready(c *operation.Call, roles *deliveryroles.Set, name string, in mirrorcheck.Wait) (*mirrorcheck.Step, *kinesis.Error) {
	return promote(c, roles, name, in, true)
}

func promote(c *operation.Call, roles *deliveryroles.Set, name string, in mirrorcheck.Wait, checkOnly bool) (*mirrorcheck.Step, *kinesis.Error) {
	t, failure := locate(c, name)
	if failure != nil {
		return nil, failure
	}
	mirror, step := t.Stream.Mirror, newStep(c, in)
	if mirror == nil {
		return step, finish(c, t, step)
	}
	if failure := mayUse(c, mirror, t.Account, permission.WriteLeases, mirror.Tables...); failure != nil {
		return nil, failure
	}
	if mirror.Promoting || t.Stream.Status != pb.StreamStatus_STREAM_STATUS_ACTIVE {
		step.WaitsFor = "the new shards"
		return step, nil
	}
	shown, saved := describe(c, t.Stream)
	status := shown[0]
	in.SinceMs = step.SinceMs
	check := checkForced
	if !in.Force {
		step.WaitsFor, failure = awaitQuiet(c, status, saved[mirror.Id].MirrorStatus, step.SinceMs, mirror.Tables)
		if failure != nil || step.WaitsFor != "" {
			return step, failure
		}
		check = checkPlanned
	}
	step.WaitsFor, failure = check(c, roles, t, status, in)
	if failure != nil || step.WaitsFor != "" {
		return step, failure
	}

	c.WaitAgain(c.Client) // a lease store or a source that is down must not use up the time
	step.Warnings, failure = settlePolicies(c, name, in, checkOnly)
	if failure != nil {
		return nil, failure
	}
	if checkOnly {
		step.Done = true
		return step, nil
	}
	r, failure := propose(c, promotion(t, in.KeepShards == nil || *in.KeepShards), subjectOf(t))
	step.WaitsFor = "the shards"
	if stream.Kind(r.GetError()) == stream.WrongState { // another reshard has just begun
		return step, nil
	}
	if failure != nil {
		return nil, failure
	}
	c.AuditResources("stream", []string{fmt.Sprint(name, "/promoted/force=", in.Force)})
	step.Released = append([]string{}, mirror.Tables...)
	status.Lockouts = nil // the warnings have them already
	step.Warnings = append(step.Warnings, status.PromotionWarnings()...)
	if c.May(kinesis.DescribeStreamSummary, name) {
		step.Before = status
	}
	if status.Problem == "" {
		step.Gaps = &status.Gaps
	}
	for _, table := range mirror.Tables {
		if unlock(c, t, table) != nil {
			break // a client's first write does it too
		}
	}
	return finishAtOnce(c, name, step), nil
}

// finishAtOnce returns the last step of a promotion if it can, and otherwise step. The caller may be unable to repeat its call,
// because the Denies of a promoted stream apply to an unrestricted key again.
func finishAtOnce(c *operation.Call, name string, step *mirrorcheck.Step) *mirrorcheck.Step {
	t, failure := locate(c, name)
	if failure != nil || t.Stream.Mirror != nil {
		return step
	}
	last := *step
	last.WaitsFor = ""
	if finish(c, t, &last) != nil {
		return step
	}
	return &last
}

// promotion returns the command that promotes a mirror.
func promotion(t leaders.Target, keepShards bool) *pb.Command {
	if !keepShards {
		return &pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{StreamId: t.Stream.Id, Kind: pb.ReshardKind_RESHARD_KIND_PROMOTE}}}
	}
	return &pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: t.Stream.Id, Promote: true}}}
}

// awaitQuiet returns what a planned promotion must wait for, or "". It fails if the source has taken a record since the
// caller's first call at sinceMs. The promotion may go on when all of this holds:
//   - Each of the tables was copied from a scan that began at sinceMs or later.
//   - The mirror has caught up at sinceMs or later, and at least quietMs after it stored its last record.
//   - The standbys have positions from sinceMs or later, and from at least quietMs/2 after that record. The source's consumers
//     have thus had 5 s to process the last records, which the standbys would otherwise repeat. That time ends within the quiet
//     period, so the two waits overlap.
func awaitQuiet(c *operation.Call, m *mirrorcheck.Mirror, saved *pb.MirrorStatus, sinceMs int64, tables []string) (waitsFor string, _ *kinesis.Error) {
	waitsFor, failure := awaitTables(c, m, sinceMs, tables...)
	switch {
	case failure != nil || m.NowMs > c.Clock.NowMs()+copier.AheadMs:
		return waitsFor, failure
	case saved.GetWrittenAfterMs() >= sinceMs:
		return "", conflict("SourceIsWritten", "Nothing was changed, because %s of the source still gets records. Stop the producers, and try again.", stream.ShardName(saved.WrittenShard))
	case saved.GetCompleteMs() == 0 || m.LagSeconds*1000 > float64(quietMs+m.PollMs):
		return fmt.Sprintf("the copy, which is %.0f s behind", m.LagSeconds), nil
	case saved.CompleteMs < max(sinceMs, saved.CopiedMs+quietMs):
		return "10 s without a new record at the source", nil
	}
	positionsMs := max(sinceMs, saved.CopiedMs+quietMs/2)
	if saved.Inventory.GetConsumersStopped() {
		waitsFor = cmp.Or(waitsFor, awaitFinalPositions(m, saved.Inventory, positionsMs))
	}
	return cmp.Or(waitsFor, awaitStandbys(m, positionsMs)), nil
}

// awaitStandbys returns what a promotion must wait for, or "". Each standby needs a position that its counterpart had at
// sinceMs or later, and must have reached its carried position (carry.go), if it has one.
//
// An old position only makes a standby repeat records, so the wait ends after 30 s, in which the copier fetches the source's
// positions about three times. A position that is too old then counts as a loss.
func awaitStandbys(m *mirrorcheck.Mirror, sinceMs int64) (waitsFor string) {
	if m.NowMs >= sinceMs+3*patienceMs {
		return ""
	}
	for _, s := range m.Standbys {
		isOld := s.Counterpart == mirrorcheck.CounterpartFound && s.FollowedMs < sinceMs
		if isOld || s.Carried == mirrorcheck.CarriedPending {
			return "the position of " + s.Title()
		}
	}
	return ""
}

// finish completes the step for a stream that is not a mirror any more. For each shard that was open at the promotion, it
// reports the sequence number of the last copied record (M6). Those are the mirrored shards without a SourceEnd. A promotion
// has either kept them open (Promoted), or closes them and creates new shards. finish fails if the stream has no such shard.
func finish(c *operation.Call, t leaders.Target, step *mirrorcheck.Step) *kinesis.Error {
	for _, t.Shard = range t.Stream.Shards {
		if !t.Shard.Mirrored || t.Shard.SourceEnd != "" || !metadata.IsListed(t.Shard) {
			continue
		}
		if !t.Shard.Promoted && t.Shard.State != pb.ShardState_SHARD_STATE_CLOSED { // after a recovery
			step.Shards, step.WaitsFor = nil, "the new shards"
			return nil
		}
		number, failure := lastCopied(c, t)
		if failure != nil {
			return failure
		}
		step.Shards = append(step.Shards, mirrorcheck.LastRecord{Shard: stream.ShardName(t.Shard.Number), Number: number})
		step.KeptShards = t.Shard.Promoted
	}
	if len(step.Shards) == 0 {
		return notAMirror(t.Stream.Name)
	}
	step.Done = true
	return nil
}

// lastCopied returns the sequence number of the last record that a promoted or closed shard has copied, or "".
//
// For a closed shard, it asks for the position before the shard's end. That position is the last record's number with the flag
// Behind, which means "just after this record", so clearing the flag gives the record's own number. If the shard has no record
// left, the position is the shard's starting sequence number, which lacks the flag.
func lastCopied(c *operation.Call, t leaders.Target) (string, *kinesis.Error) {
	if t.Shard.Promoted {
		return records.LastCopied(c, t)
	}
	text, failure := records.NumberBefore(c, t, stream.Offset(t.Shard.FinalOffset))
	n, _ := stream.ParseSequence(text)
	if failure != nil || !n.Behind {
		return "", failure
	}
	n.Behind = false
	return n.String(), nil
}
