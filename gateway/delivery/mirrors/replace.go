package mirrors

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/kinesis"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A mirror can replace a fenced stream. That deletes the stream's records, and copies those of the source.

const (
	// compareTimeout ends a comparison in time for a command, which waits for two minutes.
	compareTimeout = 80 * time.Second
	compareWidth   = 16 // shards at a time
	// maxPositionBytes leaves room for the mirror's shards in a command of 1 MiB.
	maxPositionBytes = 256 << 10
)

// Compare returns what a mirror of a source would discard if it replaced a stream. It changes nothing.
// The caller is unrestricted.
func Compare(c *operation.Call, roles *deliveryroles.Set, name string, in mirrorcheck.Request) (*mirrorcheck.Discards, *kinesis.Error) {
	t, failure := locate(c, name)
	if failure != nil {
		return nil, failure
	}
	mirror, failure := newMirror(in, name, t.Account, c.Clock.NowMs())
	if failure != nil {
		return nil, failure
	}
	from, err := roles.Source(mirror.RoleArn, mirror.Source)
	if err != nil {
		return nil, cannotMirror(c, http.StatusBadRequest, err)
	}
	return compare(c, t, from, mirror, in)
}

// checkReplacement refuses a replacement unless the caller may delete the stream, and has accepted what it discards. in.Discard
// is the most records that the caller accepts to lose. If the caller has saved the records to files (SavedFencedMs), the stream
// must have stayed fenced since then, and only the records that the source never copied count against that number.
func checkReplacement(c *operation.Call, t leaders.Target, from *source.Stream, mirror *pb.Mirror, in mirrorcheck.Request) (*mirrorcheck.Discards, *kinesis.Error) {
	if denied := c.Require(kinesis.DeleteStream, t.Stream.Name); denied != nil {
		return nil, denied
	}
	discards, failure := compare(c, t, from, mirror, in)
	if failure != nil {
		return nil, failure
	}
	if failure := operation.CheckLosses(discards.Losses(t.Stream.Name), in.Consent); failure != nil {
		return nil, failure
	}
	if in.SavedFencedMs != 0 { // the older records can become more at any time, but only by records that the source had
		if in.SavedFencedMs != t.Stream.FencedMs || discards.NeverCopied() > in.Discard {
			return nil, conflict("WouldDiscard", "Nothing was changed, because the stream or its source has changed since the records were saved. Try again.")
		}
		return discards, nil
	}
	if discards.Total() > in.Discard {
		return nil, conflict("WouldDiscard", "Nothing was changed, because the replacement would discard %s.", discards)
	}
	return discards, nil
}

func compare(c *operation.Call, t leaders.Target, from *source.Stream, mirror *pb.Mirror, in mirrorcheck.Request) (*mirrorcheck.Discards, *kinesis.Error) {
	switch obstacle := metadata.ReplaceObstacle(t.Stream.Stream, in.KeepProtection); {
	case mirror.FromMs != 0:
		return nil, kinesis.InvalidArgument("A mirror that replaces a stream must start at the trim horizon, so that it gets the stream's records back.")
	case obstacle != "":
		return nil, conflict(kinesis.CodeResourceInUse, "Nothing was changed, because %s.", obstacle)
	}
	c.Within(c.Client, time.Now().Add(compareTimeout))
	described, err := from.Describe(c.Context())
	if err != nil {
		return nil, cannotMirror(c, http.StatusFailedDependency, err)
	}
	listed, err := listActiveSource(c.Context(), from, described)
	if err != nil {
		return nil, cannotMirror(c, http.StatusFailedDependency, err)
	}

	shards := slices.DeleteFunc(slices.Clone(t.Stream.Shards), func(sh *pb.Shard) bool { return !metadata.IsListed(sh) })
	results, errs := make([]mirrorcheck.ShardDiscards, len(shards)), make([]error, len(shards))
	parallel.Each(shards, compareWidth, func(i int, sh *pb.Shard) {
		local := t
		local.Shard = sh
		results[i], errs[i] = compareShard(c.Fork(), local, from, source.Find(listed, sh.Number), in.WithRanges)
	})
	if err := cmp.Or(errs...); err != nil {
		return nil, cannotMirror(c, http.StatusFailedDependency, err)
	}
	gapsUnknown := slices.ContainsFunc(results, func(s mirrorcheck.ShardDiscards) bool { return s.GapsUnknown })
	discards := &mirrorcheck.Discards{Shards: slices.DeleteFunc(results, func(s mirrorcheck.ShardDiscards) bool { return s.Diverged+s.Older+s.InGaps == 0 })}
	discards.GapsUnknown = gapsUnknown
	if in.WithRanges {
		discards.FencedMs = t.Stream.FencedMs
	}
	discards.Relation, err = relationTo(c.Context(), t.Stream, from, described, listed)
	if err != nil {
		return nil, cannotMirror(c, http.StatusFailedDependency, err)
	}
	if t.Stream.MaxBytes > 0 {
		inventory, _ := from.Inventory(c.Context()) // a source that reports no limit counts as unlimited
		discards.LowerLimit = metadata.Tightens(inventory.MaxBytes, t.Stream.MaxBytes)
	}
	discards.DeadLetters, err = countDeadLetters(c, t)
	if err != nil {
		return nil, cannotMirror(c, http.StatusServiceUnavailable, err)
	}
	return discards, nil
}

// listActiveSource returns the shards of a source that takes puts. Any other source may be the very stream that the
// mirror would replace, or depend on it.
func listActiveSource(ctx context.Context, from *source.Stream, described source.Summary) ([]source.Shard, error) {
	switch {
	case described.IsMirror:
		return nil, errors.New("the source is a mirror itself: promote it first")
	case described.IsFenced:
		return nil, errors.New("the source is fenced too, so the role may point at this cluster: check its endpoint, or unfence the source")
	}
	return from.Shards(ctx)
}

// compareShard counts the records of a local shard that the source's shard lacks. Both have the offsets [sharedFrom, sharedTo).
// The records before that range are Older, and those after it have Diverged. InGaps counts the records within the range that
// the source lacks.
func compareShard(c *operation.Call, t leaders.Target, from *source.Stream, there source.Shard, withRanges bool) (mirrorcheck.ShardDiscards, error) {
	result := mirrorcheck.ShardDiscards{Shard: stream.ShardName(t.Shard.Number)}
	start, noStart := records.Position(c, t, kinesis.ShardIteratorTypeTrimHorizon, nil, nil)
	end, noEnd := records.Position(c, t, kinesis.ShardIteratorTypeLatest, nil, nil)
	if failure := cmp.Or(noStart, noEnd); failure != nil {
		return result, failure
	}
	comparison := mirrorcheck.ShardComparison{
		Start: start,
		End:   end,
		NumberAt: func(o stream.Offset) (stream.SequenceNumber, error) {
			text, failure := records.NumberBefore(c, t, o+1)
			if failure != nil {
				return stream.SequenceNumber{}, failure
			}
			n, err := stream.ParseSequence(text)
			n.Behind = false
			return n.SequenceNumber, err
		},
		FirstFrom: func(number string) (mirrorcheck.SourceRecord, bool, error) {
			if there.GetCreatedS() != metadata.CreatedSecond(t.Shard) { // each site has made its own shard of this number, or only this one
				return mirrorcheck.SourceRecord{}, false, nil
			}
			return firstAtSource(c.Context(), from, t.Shard.Number, number)
		},
	}
	sharedFrom, sharedTo, err := comparison.Shared()
	if err != nil {
		return result, err
	}
	copied, known, err := comparison.CountAtSource(sharedFrom, sharedTo)
	if err != nil {
		return result, err
	}
	if here := metadata.RecordsIn(t.Shard, uint64(sharedFrom), uint64(sharedTo)); known && here > copied {
		result.InGaps = here - copied
	}
	result.GapsUnknown = !known
	result.SharedEnd = uint64(sharedTo)
	result.Older = metadata.RecordsIn(t.Shard, uint64(start), uint64(sharedFrom))
	result.Diverged = metadata.RecordsIn(t.Shard, uint64(sharedTo), uint64(end))
	if withRanges {
		result.Ranges, err = comparison.RecordRanges(t.Shard, sharedFrom, sharedTo, result.InGaps > 0)
		if err != nil {
			return result, err
		}
	}
	if result.Diverged > 0 && sharedTo == start { // a source that has deleted all its copies no longer knows where they ended
		oldest, _, err := comparison.FirstFrom("")
		if err != nil {
			return result, err
		}
		result.MaybeCopied = oldest.HasPredecessors
	}
	if result.Diverged > 0 {
		first, err := comparison.NumberAt(sharedTo)
		result.FirstDiverged = first.String()
		return result, err
	}
	return result, nil
}

// countDeadLetters returns the dead letters of a stream's queues. They refer to the stream's offsets, so they end with it.
func countDeadLetters(c *operation.Call, t leaders.Target) (count uint64, _ error) {
	if len(t.Stream.Ledgers) == 0 {
		return 0, nil
	}
	cluster := lagCluster(c, t.Metadata)
	cluster.Only = lag.Queue
	consumers, err := cluster.Measure(c.Context(), lag.Filter{Stream: t.Stream.Name})
	for _, n := range consumers {
		if n.Problem != "" {
			return 0, errors.New("cannot count the dead letters of queue " + n.Name + ": " + n.Problem)
		}
		count += n.DeadLetters
	}
	return count, err
}

// consumerPositions returns where the mappings, queues and channels of a stream resume if an operator undoes its replacement.
// A consumer whose position is unreadable, or does not fit into the command, resumes at the oldest record.
func consumerPositions(c *operation.Call, m *metadata.View, v *metadata.Stream) []*pb.StandbyPosition {
	ctx, cluster, deliveries := c.Context(), lagCluster(c, m), m.Deliveries(v)
	positions := make([]*pb.StandbyPosition, len(deliveries))
	parallel.Each(deliveries, inventoryCalls, func(i int, d metadata.Delivery) {
		offsets, _ := cluster.Progress(ctx, v, d)
		positions[i] = &pb.StandbyPosition{Id: d.ID, Offsets: offsets}
	})
	size := 0
	for i, p := range positions {
		size += proto.Size(p)
		if size > maxPositionBytes {
			return positions[:i]
		}
	}
	return positions
}

func lagCluster(c *operation.Call, m *metadata.View) lag.Cluster {
	return lag.Cluster{Meta: m, Data: func(_ context.Context, node string) (pb.DataClient, error) { return c.Leaders.Broker(m, node) }}
}
