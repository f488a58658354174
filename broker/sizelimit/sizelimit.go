// Package sizelimit keeps streams within their size limits. The raft leader measures each such stream, and
// trims all its shards at one arrival time.
package sizelimit

import (
	"context"
	"log/slog"
	"maps"
	"time"

	"golang.org/x/time/rate"

	"shardstream/admin/lag"
	"shardstream/broker/link"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// checkEvery is the least pause between two checks. A slow check is followed by a pause of its own length.
	checkEvery = time.Second
	// timeout limits one measurement or proposal, and searchTimeout all measurements for one trim.
	timeout       = 3 * time.Second
	searchTimeout = 10 * timeout
	streamsAtOnce = 4
)

// A Keeper trims the streams that exceed their limits, while its node is the raft leader.
type Keeper struct {
	Control *link.Control
	Cluster func() lag.Cluster
	Logger  *slog.Logger

	// within has, by stream id, the rough sizes that a search has shown to be within the limit. A rough size can count
	// trimmed records in the archive. Without this memory, each check would list chunks to learn that again.
	within   map[uint64]*sizeRange
	warnings rate.Sometimes
}

type sizeRange struct{ limit, from, to int64 }

// Run checks the streams until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	k.within = make(map[uint64]*sizeRange)
	k.warnings.Interval = time.Minute
	var seen *metadata.State
	var limited []uint64
	for pause := checkEvery; wait.For(ctx, pause) == nil; {
		if !k.Control.Meta.IsLeader() {
			continue
		}
		if state := k.Control.Meta.State(); state != seen {
			seen, limited = state, state.SizeLimited()
			maps.DeleteFunc(k.within, func(id uint64, r *sizeRange) bool { return state.Stream(id).GetMaxBytes() != r.limit })
		}
		began := time.Now()
		if len(limited) > 0 {
			k.check(ctx, limited)
		}
		pause = min(max(checkEvery, time.Since(began)), timeout)
	}
}

func (k *Keeper) check(ctx context.Context, ids []uint64) {
	cluster := k.Cluster()
	var streams []*metadata.Stream
	for _, id := range ids {
		if s := cluster.Meta.Stream(id); s != nil && s.MaxBytes > 0 && s.Mirror == nil { // a mirror has its limit for after its promotion
			streams = append(streams, s)
			if k.within[id] == nil {
				k.within[id] = &sizeRange{limit: s.MaxBytes}
			}
		}
	}
	measuring, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	sizes := cluster.MeasureSizes(measuring, streams...)
	parallel.Each(streams, streamsAtOnce, func(_ int, s *metadata.Stream) {
		rough, known := int64(sizes[s.Id].Bytes), k.within[s.Id]
		if rough > s.MaxBytes && (rough < known.from || rough > known.to) {
			k.enforce(ctx, cluster, s, rough)
		}
	})
}

func (k *Keeper) enforce(ctx context.Context, cluster lag.Cluster, s *metadata.Stream, rough int64) {
	searching, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	complete := true
	sizeFrom := func(ms int64) int64 {
		probing, cancel := context.WithTimeout(searching, timeout)
		defer cancel()
		bytes, problem := cluster.BytesSince(probing, s, ms)
		if problem != "" && ctx.Err() == nil {
			complete = false
			k.warnings.Do(func() {
				k.Logger.Warn("a stream can exceed its size limit, because a part of it can't be measured", "stream", s.Name, "reason", problem)
			})
		}
		return bytes
	}
	nowMs := k.Control.Clock.ClusterMs()
	fromMs := max(s.CreatedMs-metadata.TrimLag.Milliseconds(), metadata.ExpiredBefore(cluster.Meta.Cluster, s.Stream, nowMs))
	size := sizeFrom(fromMs)
	if size <= s.MaxBytes {
		if complete {
			*k.within[s.Id] = sizeRange{s.MaxBytes, rough, rough + s.MaxBytes - size}
		}
		return
	}
	beforeMs := findCutoff(sizeFrom, point{fromMs, size}, nowMs-metadata.TrimLag.Milliseconds(), s.MaxBytes)
	if beforeMs <= fromMs {
		return
	}
	*k.within[s.Id] = sizeRange{limit: s.MaxBytes}
	proposing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	trim := &pb.TrimStream{StreamId: s.Id, BeforeMs: beforeMs, ForMaxBytes: s.MaxBytes}
	if _, err := k.Control.Here.Propose(proposing, &pb.Command{Op: &pb.Command_TrimStream{TrimStream: trim}}); err != nil && ctx.Err() == nil {
		k.Logger.Warn("can't trim a stream to its size limit yet; the node tries again", "stream", s.Name, "error", err)
	}
}
