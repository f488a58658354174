package mirrors

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mirrors/copier"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/kinesis"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file asks a mirror's source directly, for a drill or a promotion: is it available, is it fenced, and does it still have
// records that the mirror has trimmed? The copier does not repeat these checks in the background, because the source's oldest
// records can be in its archive. Their errors name no node or other stream of this cluster, so a restricted caller may see
// them.

// oldestReads limits the shards whose oldest records a process reads at a time, and so the memory of the responses.
var oldestReads = make(chan struct{}, 8)

// probeTimeout is how long a forced promotion waits for a source before that counts as lost.
const probeTimeout = 5 * time.Second

// CheckSource compares a mirror with the present state of its source. With probe, it first finds out whether the source is lost,
// as a forced promotion does. It changes nothing.
func CheckSource(c *operation.Call, roles *deliveryroles.Set, name string, probe bool) (*mirrorcheck.SourceCheck, *kinesis.Error) {
	t, failure := locateMirror(c, name)
	if failure != nil {
		return nil, failure
	}
	mirror := t.Stream.Mirror
	shown, statuses := describe(c, t.Stream)
	status, saved := shown[0], statuses[mirror.Id]
	if probe {
		return new(probeSource(c, roles, t, status)), nil
	}
	if status.Error != "" || status.State == mirrorcheck.MirrorBroken { // calls to a lost source would only delay the command
		return &mirrorcheck.SourceCheck{Error: "the mirror does not follow its source"}, nil
	}

	check := checkSource(c, roles, t, status)
	if check.Error == "" && status.Coverage != nil {
		config := inventoryConfig(c.Service, func() *deliveryroles.Set { return roles })
		coverage, err := copier.ListCoverage(c.Context(), config, t.Metadata, mirror.RoleArn, c.Clock.NowMs())
		saved.Coverage = coverage
		check.Coverage = viewer{c, t.Metadata, t.Stream}.describe(saved, nil).Coverage
		if err != nil {
			check.Error = err.Error()
		}
	}
	return &check, nil
}

// checkSource is checkStream with a time limit, and with the error in the result.
func checkSource(c *operation.Call, roles *deliveryroles.Set, t leaders.Target, status *mirrorcheck.Mirror) mirrorcheck.SourceCheck {
	c.Within(c.Client, time.Now().Add(compareTimeout))
	check, err := checkStream(c, roles, t, status)
	if err != nil {
		check.Error = err.Error()
	}
	return check
}

// probeSource is like checkSource, but gives up quickly on a source that does not serve all its shards.
func probeSource(c *operation.Call, roles *deliveryroles.Set, t leaders.Target, status *mirrorcheck.Mirror) mirrorcheck.SourceCheck {
	mirror := t.Stream.Mirror
	from, err := sourceOf(roles, mirror)
	if err != nil { // only other gateways have the role
		return mirrorcheck.SourceCheck{Error: err.Error(), Responds: !status.IsStalled()}
	}
	from.Urgent = true // during an outage, the retries of all mirrors use up the budget
	ctx, cancel := context.WithTimeout(c.Client, probeTimeout)
	defer cancel()
	switch err := probe(ctx, from, status); {
	case source.IsGone(err):
		return mirrorcheck.SourceCheck{Gone: true}
	case err != nil:
		return mirrorcheck.SourceCheck{Error: err.Error(), Responds: source.RejectsCaller(err)}
	}
	check := checkSource(c, roles, t, status)
	check.Responds = true
	return check
}

// probe returns an error unless the source, or the original stream at the start of a chain of mirrors, is available.
func probe(ctx context.Context, from *source.Stream, status *mirrorcheck.Mirror) error {
	if !from.IsAWS() {
		if _, err := from.Describe(ctx); err != nil {
			return err
		}
	}
	if status.SourceIsMirror {
		if inventory, err := from.Inventory(ctx); err == nil && inventory.Stalled {
			return errors.New("the source is a stalled mirror")
		}
	}
	return from.Probe(ctx)
}

// checkStream checks the fence and the oldest records of a mirror's source. After an error, it returns what it has found so far.
func checkStream(c *operation.Call, roles *deliveryroles.Set, t leaders.Target, status *mirrorcheck.Mirror) (check mirrorcheck.SourceCheck, _ error) {
	v := t.Stream
	from, err := sourceOf(roles, v.Mirror)
	if err != nil {
		return check, err // only other gateways have the role
	}
	var described source.Summary
	if !from.IsAWS() { // the copier needs the few calls that AWS allows
		if described, err = from.Describe(c.Context()); err != nil {
			return check, err
		}
	}

	startMs := v.Mirror.FromMs
	if !described.IsShardstream { // it has no size limit or trim that the mirror's could be meant to match
		startMs = max(startMs, metadata.TrimmedBefore(v.Stream))
	}
	if startMs > metadata.RetainedSince(t.Metadata.Cluster, v.Stream, c.Clock.NowMs()) {
		check.OmitsBeforeMs = startMs
	}
	check.Unfenced = !described.IsFenced && !described.IsMirror
	if !described.IsShardstream {
		check.CannotFence = true
		return check, nil
	}

	hasCounterpart := func(s mirrorcheck.MirrorStandby) bool { return s.Counterpart == mirrorcheck.CounterpartFound }
	if described.IsFenced && slices.ContainsFunc(status.Standbys, hasCounterpart) {
		inventory, err := from.Inventory(c.Context())
		if err != nil {
			return check, err
		}
		check.ConsumersRun = !inventory.ConsumersStopped
	}
	check.Trimmed, err = compareOldest(c, t, from)
	return check, err
}

// compareOldest finds the records that a mirror has deleted before its source. It reads only trimmed shards, because a mirror's
// retention period is at least that of its source, and counts from the time of the copy.
func compareOldest(c *operation.Call, t leaders.Target, from *source.Stream) (result mirrorcheck.TrimmedRecords, _ error) {
	ctx, v := c.Context(), t.Stream
	shards := slices.DeleteFunc(slices.Clone(v.Shards), func(sh *pb.Shard) bool { return metadata.TrimmedOffset(sh) == 0 })
	if len(shards) == 0 {
		return result, nil
	}
	listed, err := from.Shards(ctx)
	if err != nil {
		return result, err
	}
	shards = slices.DeleteFunc(shards, func(sh *pb.Shard) bool { return source.Find(listed, sh.Number).SourceShard == nil })
	counts, sourceDeletes, errs := make([]uint64, len(shards)), make([]bool, len(shards)), make([]error, len(shards))
	parallel.Each(shards, cap(oldestReads), func(i int, sh *pb.Shard) {
		counts[i], sourceDeletes[i], errs[i] = countTrimmedAtSource(ctx, from, v, sh)
	})
	for _, count := range counts {
		result.Records += count
	}
	if result.Records > 0 {
		result.Kept = lagCluster(c, t.Metadata).MeasureSizes(ctx, v)[v.Id].Records
		result.SourceDeletes = slices.Contains(sourceDeletes, true)
		result.Deliberate = !v.Mirror.CoversRole && v.LastTrim.GetForMaxBytes() == 0
	}
	if result.SourceDeletes && v.LastTrim.GetForMaxBytes() != 0 { // expiry at the source does not excuse the mirror's limit
		inventory, err := from.Inventory(ctx)
		if err == nil && (inventory.WithinLimit || inventory.MaxBytes == 0) {
			result.SourceDeletes = false
		}
	}
	return result, cmp.Or(errs...)
}

// countTrimmedAtSource returns how many of a shard's trimmed records the source has, and whether the source has deleted any record.
func countTrimmedAtSource(ctx context.Context, from *source.Stream, v *metadata.Stream, sh *pb.Shard) (count uint64, sourceDeletes bool, _ error) {
	select {
	case oldestReads <- struct{}{}:
		defer func() { <-oldestReads }()
	case <-ctx.Done():
		return 0, false, errors.New("reading the oldest records takes too long")
	}
	oldest, found, err := firstAtSource(ctx, from, sh.Number, "")
	if err != nil || !found {
		return 0, oldest.HasPredecessors, err
	}
	lastTrimmed, isKnown := stream.ParseExactSequence(sh.Trimmed.LastCopy) // unknown if the record had expired or was unreadable
	if !isKnown && oldest.Number.Arrival < metadata.TrimmedBefore(v.Stream)/1000 {
		return 0, false, errors.New("cannot count the records of " + stream.ShardName(sh.Number) + " that precede the mirror's last trim")
	}
	if !isKnown || oldest.Number.Compare(lastTrimmed) > 0 {
		return 0, oldest.HasPredecessors, nil
	}
	last, found, err := firstAtSource(ctx, from, sh.Number, lastTrimmed.String())
	if err != nil || !found || last.Number != lastTrimmed { // the source has deleted the records meanwhile
		return 0, true, err
	}
	// The source can also have records from before the mirror's start time.
	return min(last.Ordinal-oldest.Ordinal+1, metadata.TrimmedOffset(sh)), oldest.HasPredecessors, nil
}
