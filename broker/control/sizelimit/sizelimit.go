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
	"shardstream/broker/membership/link"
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
	// logEvery is the least time between two log lines about the trims of one stream.
	logEvery = 10 * time.Minute
)

// A Keeper trims the streams that exceed their limits, while its node is the raft leader.
type Keeper struct {
	Control *link.Control
	Cluster func() lag.Cluster
	Logger  *slog.Logger

	// Each check gets a rough size of each stream, which is cheap, but can count trimmed records in the archive. Only if that
	// exceeds the limit does enforce measure exactly, which lists chunks. within has, by stream id, the range of rough sizes
	// that is known to need no trim, so that the next checks need not list the chunks again.
	within   map[uint64]*sizeRange
	warnings rate.Sometimes
}

type sizeRange struct {
	limit, from, to int64
	trimLog         rate.Sometimes // a busy stream is trimmed every second
}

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
		if s := cluster.Meta.Stream(id); s != nil && metadata.SizeLimit(s.Stream) > 0 {
			streams = append(streams, s)
			if k.within[id] == nil {
				k.within[id] = &sizeRange{limit: s.MaxBytes, trimLog: rate.Sometimes{Interval: logEvery}}
			}
		}
	}
	measuring, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	sizes := cluster.MeasureSizes(measuring, streams...)
	parallel.Each(streams, streamsAtOnce, func(_ int, s *metadata.Stream) {
		rough, known := int64(sizes[s.Id].LimitBytes()), k.within[s.Id]
		if rough > s.MaxBytes && (rough < known.from || rough > known.to) {
			k.enforce(ctx, cluster, s, rough)
		}
	})
}

// enforce measures a stream exactly, and trims it if it exceeds its limit. If the stream is within the limit, its rough size
// can grow by the remaining room before it needs another measurement. enforce remembers that only if all shards have
// responded.
func (k *Keeper) enforce(ctx context.Context, cluster lag.Cluster, s *metadata.Stream, rough int64) {
	searching, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	known, complete := k.within[s.Id], true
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
	fromMs := oldestMs(cluster.Meta, s, nowMs)
	size := sizeFrom(fromMs)
	if size <= s.MaxBytes {
		if complete {
			known.from, known.to = rough, rough+s.MaxBytes-size
		}
		return
	}
	beforeMs := findCutoff(sizeFrom, point{fromMs, size}, nowMs-metadata.TrimLag.Milliseconds(), s.MaxBytes)
	if beforeMs <= fromMs {
		return
	}
	known.from, known.to = 0, 0
	if k.trim(ctx, s, beforeMs, size) && complete && beforeMs <= metadata.TrimmedBefore(s.Stream) {
		known.from, known.to = rough, rough // no later time leaves enough, so the next search needs new records
	}
}

// oldestMs returns an arrival time before which a stream has no record that a trim can delete. A mirror's records keep the
// arrival times of their source, so for them it returns a time safely before the stream's creation.
func oldestMs(m *metadata.View, s *metadata.Stream, nowMs int64) int64 {
	ms := max(s.CreatedMs-metadata.TrimLag.Milliseconds(), metadata.ExpiredBefore(m.Cluster, s.Stream, nowMs))
	if metadata.NeedsTrimOffsets(s.Shards, ms) {
		return s.CreatedMs - 2*metadata.MaxSourceSkewMs // a copy can be older than the retention period and the last trim
	}
	return ms
}

// trim proposes a trim, and reports whether the metadata has responded.
func (k *Keeper) trim(ctx context.Context, s *metadata.Stream, beforeMs, size int64) bool {
	proposing, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	trim := &pb.TrimStream{StreamId: s.Id, BeforeMs: beforeMs, ForMaxBytes: s.MaxBytes}
	result, err := k.Control.Here.Propose(proposing, &pb.Command{Op: &pb.Command_TrimStream{TrimStream: trim}})
	switch {
	case ctx.Err() != nil:
	case err != nil:
		k.Logger.Warn("can't trim a stream to its size limit yet; the node tries again", "stream", s.Name, "error", err)
	case result.Error == pb.ErrorKind_ERROR_KIND_NONE && beforeMs > metadata.TrimmedBefore(s.Stream):
		k.within[s.Id].trimLog.Do(func() {
			k.Logger.Info("a stream has exceeded its size limit, so its oldest records were trimmed",
				"stream", s.Name, "limit", s.MaxBytes, "bytes", size, "before", time.UnixMilli(beforeMs).UTC())
		})
	}
	return err == nil
}
