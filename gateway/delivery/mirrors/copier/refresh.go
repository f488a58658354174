package copier

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A refresh compares the source's description and shards with the mirror's, and repeats the source's changes. A description
// is a response to DescribeStreamSummary, and a listing one to ListShards. A divergence is an error that says that the
// source's history no longer matches the copy.

const (
	// An early refresh waits for refreshPause.
	refreshEvery, refreshPause = 5 * time.Second, time.Second
	// chainPause replaces refreshPause just after a reshard of a Shardstream source, which has no quota on listings.
	// UpdateShardCount leaves a chain of many reshards, and the mirror needs one refresh for each.
	chainPause = 20 * time.Millisecond
	// An account at AWS has only 20 descriptions a second, whereas each stream has its own quota of listings. So a mirror
	// rarely describes an unchanged source, and all mirrors of a cluster together do that at most once in describeSpacing.
	describeEvery, describeSpacing = 30 * time.Second, 500 * time.Millisecond
)

// sourceState is what the last refreshes have found.
type sourceState struct {
	described   source.Summary
	describedMs int64
	wantedMs    int64 // a shard waits for a description from this time or later
	// The source was the mirror's stream after this time, by the cluster's clock and by the gateway's.
	confirmedMs int64
	confirmedAt time.Time
	listed      []source.Shard // nil until the source has been the mirror's, and the shards may begin
	listedSince time.Time      // when the listing last changed
	reshardedAt time.Time      // when the mirror last repeated a reshard
	lacksShards bool           // the source is a mirror that has yet to create some of this mirror's shards
	// At matchedMs, the source had no shard that the mirror lacks, and these were open.
	matchedMs int64
	open      []uint32
}

func retentionMs(described source.Summary) int64 {
	return int64(described.Settings.GetRetentionHours()) * time.Hour.Milliseconds()
}

func (m *mirror) keepRefreshing(ctx context.Context) {
	a := &attempts{mirror: m}
	for ctx.Err() == nil {
		began, beganMs := time.Now(), m.cfg.NowMs()
		err := m.refresh(ctx, began, beganMs)
		if ctx.Err() != nil {
			return
		}
		m.noteReach(err, began)
		m.mu.Lock()
		m.sourceState.lacksShards = errors.Is(err, errSourceBehind)
		m.mu.Unlock()
		if err != nil {
			a.patienceMs = m.listingLag().Milliseconds()
			pause := a.fail(ctx, err, beganMs)
			_ = wait.For(ctx, pause)
			continue
		}
		a.succeed()
		pause := refreshPause
		if m.described().IsShardstream && time.Since(m.sourceState.reshardedAt) < refreshPause {
			pause = chainPause
		}
		_ = wait.For(ctx, pause)
		select {
		case <-m.refreshNow:
		case <-time.After(refreshEvery - pause):
		case <-ctx.Done():
		}
	}
}

func (m *mirror) refresh(ctx context.Context, began time.Time, beganMs int64) error {
	view := m.cfg.Metadata.Load() // before the listing, which must not be older
	v := view.Stream(m.id)
	from, err := m.cfg.Source(m.stored)
	if err != nil || v == nil {
		return err
	}
	listed, err := from.Shards(ctx)
	if err != nil {
		return err
	}
	// Only this goroutine writes these fields. A new stream of the same name would have another listing.
	hasChanged := !sameListing(listed, m.sourceState.listed)
	if hasChanged || m.needsDescription(view, beganMs) {
		if err := m.describe(ctx, from); err != nil {
			return err
		}
	}
	if m.sourceState.described.CreatedMs/1000 != v.CreatedMs/1000 {
		return divergence("the source is a new stream with the same name")
	}
	if m.sourceState.described.IsMirror && lacksNewestShard(v, listed) {
		return errSourceBehind
	}
	ended := m.endedShards(listed)
	open, matches, err := compare(v, listed, ended)
	if err != nil {
		return err
	}
	m.mu.Lock()
	m.sourceState.confirmedMs, m.sourceState.confirmedAt = beganMs, began
	m.sourceState.listed = listed
	if hasChanged {
		m.sourceState.listedSince = began
	}
	if matches {
		m.sourceState.matchedMs, m.sourceState.open = beganMs, open
	}
	m.mu.Unlock()
	if len(ended) > 0 {
		wait.Wake(m.refreshNow)
	}
	isSettled := began.Sub(m.sourceState.listedSince) >= m.listingLag()
	if r := nextReshard(v, withoutEarlyChildren(listed, metadata.NextNumber(v.Shards), isSettled), ended); r != nil {
		if err := m.propose(ctx, &pb.Command{Op: &pb.Command_Reshard{Reshard: r}}); err != nil {
			return redact.InCluster("cannot repeat the source's reshard", err)
		}
		m.sourceState.reshardedAt = time.Now()
	}
	return m.takeSettings(ctx, v)
}

// needsDescription reports whether a refresh describes the source although its listing is unchanged.
func (m *mirror) needsDescription(view *metadata.View, nowMs int64) bool {
	var spaced time.Duration
	for range view.Mirrors {
		spaced += describeSpacing
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &m.sourceState
	isOtherStream := s.described.CreatedMs/1000 != view.Stream(m.id).CreatedMs/1000
	isWanted := s.describedMs < s.wantedMs
	isOld := nowMs-s.describedMs >= max(describeEvery, spaced).Milliseconds()
	return s.described.IsShardstream || isOtherStream || isWanted || isOld
}

func (m *mirror) describe(ctx context.Context, from Source) error {
	beganMs := m.cfg.NowMs()
	described, err := from.Describe(ctx)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sourceState.described, m.sourceState.describedMs = described, beganMs
	m.status.SourceIsMirror = described.IsMirror
	return nil
}

// takeSettings gives the mirror the settings of the last description.
func (m *mirror) takeSettings(ctx context.Context, v *metadata.Stream) error {
	s := proto.CloneOf(m.described().Settings)
	if s.Mode == v.Mode && s.MaxRecordKib == v.MaxRecordKib && s.AutoDistribution == v.AutoDistribution && s.RetentionHours <= v.RetentionHours {
		return nil
	}
	s.StreamId = m.id
	if err := m.propose(ctx, &pb.Command{Op: &pb.Command_FollowSource{FollowSource: s}}); err != nil {
		return redact.InCluster("cannot take the source's settings", err)
	}
	return nil
}

// endedShards returns the EndingSequenceNumbers of the shards whose end is copied.
func (m *mirror) endedShards(listed []source.Shard) map[uint32]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	ended := make(map[uint32]string)
	for number, s := range m.shards {
		if s.hasEnded(listed) {
			ended[number] = s.sourceEnd
		}
	}
	return ended
}

// compare checks the mirror's shards against a listing. matches means that both have the same open shards.
func compare(v *metadata.Stream, listed []source.Shard, ended map[uint32]string) (open []uint32, matches bool, _ error) {
	next := metadata.NextNumber(v.Shards)
	matches = listed[len(listed)-1].Number < next && v.Status == pb.StreamStatus_STREAM_STATUS_ACTIVE
	for _, sh := range v.Shards {
		there, name := source.Find(listed, sh.Number), stream.ShardName(sh.Number)
		switch isOpen := sh.State == pb.ShardState_SHARD_STATE_OPEN; {
		case !sh.Mirrored:
		case there.SourceShard == nil && isOpen && ended[sh.Number] == "":
			return nil, false, divergence("the source no longer has " + name + ", whose end is not copied: it has expired, or the source was restored")
		case there.SourceShard == nil:
		case there.CreatedS != metadata.CreatedSecond(sh):
			return nil, false, divergence("the source has another " + name + " now: it was replaced or restored")
		case sh.SourceEnd != "" && there.End == "":
			return nil, false, divergence("the source has opened " + name + " again: it was restored")
		case isOpen:
			open = append(open, sh.Number)
			matches = matches && there.End == ""
		}
	}
	isMissing := func(number uint32) bool { return number >= next && source.Find(listed, number).SourceShard == nil }
	for _, sh := range listed {
		if sh.Number >= next && slices.ContainsFunc(sh.Parents, isMissing) {
			return nil, false, divergence("a parent of " + stream.ShardName(sh.Number) + " has expired at the source before its copy")
		}
	}
	return open, matches, checkPassedOver(v, listed)
}

// nextReshard returns the next children whose parents' ends are copied, or nil (M4). A stream's shards are created
// in the order of their numbers, so a child also waits for the parents of all earlier ones.
func nextReshard(v *metadata.Stream, listed []source.Shard, ended map[uint32]string) *pb.Reshard {
	r := &pb.Reshard{StreamId: v.Id, Kind: pb.ReshardKind_RESHARD_KIND_MIRROR, SourceEnds: make(map[uint32]string)}
	next := metadata.NextNumber(v.Shards)
	for _, child := range listed {
		if child.Number < next {
			continue
		}
		if slices.ContainsFunc(child.Parents, func(p uint32) bool { return ended[p] == "" || v.Shard(p).GetState() != pb.ShardState_SHARD_STATE_OPEN }) {
			break
		}
		r.Children = append(r.Children, child.SourceShard)
		for _, p := range child.Parents {
			r.SourceEnds[p] = ended[p]
		}
	}
	if len(r.Children) == 0 || v.Status != pb.StreamStatus_STREAM_STATUS_ACTIVE {
		return nil
	}
	return r
}

// FirstShards returns the shards with which a mirror begins: those that were open at a time, Unix ms, or the oldest ones.
func FirstShards(listed []source.Shard, fromMs int64) (first []*pb.SourceShard) {
	isListed := func(number uint32) bool { return source.Find(listed, number).SourceShard != nil }
	closed := make(map[uint32]bool)
	for _, sh := range listed {
		if slices.ContainsFunc(sh.Parents, isListed) && metadata.SourceCreatedMs(sh.CreatedS) > fromMs {
			break
		}
		for _, p := range sh.Parents {
			closed[p] = true
		}
		first = append(first, sh.SourceShard)
	}
	return slices.DeleteFunc(first, func(sh *pb.SourceShard) bool { return closed[sh.Number] })
}
