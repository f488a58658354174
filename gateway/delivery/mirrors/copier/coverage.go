package copier

import (
	"context"
	"slices"
	"time"

	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A delivery role gives access to streams at another site. The mirrors that 'mirror create --all' makes cover their role:
// each of the role's streams should have a mirror. One of them lists the role's streams, and reports those without one.

const (
	listEvery = time.Minute
	// coverEvery is the pause between comparisons with the last listing, which cost no call.
	coverEvery      = 2 * time.Second
	shownUnmirrored = 100
)

// streamListing is the result of the last attempts to list a role's streams.
type streamListing struct {
	attemptedAt time.Time
	atMs        int64 // of the last success
	names       []string
	err         *pb.MirrorError
}

func (l streamListing) coverage(view *metadata.View, role string) *pb.MirrorCoverage {
	names := unmirrored(view, role, l.names)
	return &pb.MirrorCoverage{AtMs: l.atMs, Error: l.err, Count: uint32(len(names)), Streams: names[:min(len(names), shownUnmirrored)]}
}

// ListCoverage lists a role's streams now, and returns those without a mirror.
func ListCoverage(ctx context.Context, cfg *InventoryConfig, view *metadata.View, role string, nowMs int64) (*pb.MirrorCoverage, error) {
	names, err := cfg.streamsToMirror(ctx, view, role)
	if err != nil {
		return nil, err
	}
	return streamListing{atMs: nowMs, names: names}.coverage(view, role), nil
}

// keepCovering keeps the coverage in the mirror's status up to date until ctx ends.
func (m *mirror) keepCovering(ctx context.Context) {
	var listing streamListing
	for pause := time.Duration(0); wait.For(ctx, pause) == nil; pause = coverEvery {
		var coverage *pb.MirrorCoverage
		if m.reportsCoverage(m.cfg.Metadata.Load()) {
			if time.Since(listing.attemptedAt) >= listEvery {
				m.listStreams(ctx, &listing)
			}
			coverage = listing.coverage(m.cfg.Metadata.Load(), m.stored.RoleArn)
		}
		if ctx.Err() == nil {
			m.mu.Lock()
			m.status.Coverage = coverage
			m.mu.Unlock()
		}
	}
}

// reportsCoverage reports whether the mirror has the lowest stream id of the running mirrors that cover its role.
func (m *mirror) reportsCoverage(view *metadata.View) bool {
	covers := func(v *metadata.Stream) bool {
		return isRunning(v) && v.Mirror.CoversRole && v.Mirror.RoleArn == m.stored.RoleArn
	}
	if !covers(view.Stream(m.id)) {
		return false
	}
	for v := range view.Mirrors {
		if v.Id < m.id && covers(v) {
			return false
		}
	}
	return true
}

// listStreams updates a listing. After a failure, the listing keeps its names.
func (m *mirror) listStreams(ctx context.Context, listing *streamListing) {
	beganMs := m.cfg.NowMs()
	names, err := m.cfg.Inventory.streamsToMirror(ctx, m.cfg.Metadata.Load(), m.stored.RoleArn)
	if ctx.Err() != nil {
		return
	}
	listing.attemptedAt = time.Now()
	listing.err = noteError(m.log, "cannot list the streams of a mirror's role", redact.Public(err), listing.err, beganMs)
	if err != nil {
		return
	}
	listing.atMs = beganMs
	listing.names = names
}

// streamsToMirror returns the names of a role's streams that need a mirror at this site.
func (cfg *InventoryConfig) streamsToMirror(ctx context.Context, view *metadata.View, role string) ([]string, error) {
	names, err := cfg.Streams(ctx, role)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(names, func(name string) bool { return cfg.isMirroredFromHere(ctx, view, role, name) }), nil
}

// isMirroredFromHere reports whether a source's stream is a mirror of the local stream of that name, so that it needs no
// mirror here. Any other local stream of that name leaves the source's records unprotected.
func (cfg *InventoryConfig) isMirroredFromHere(ctx context.Context, view *metadata.View, role, name string) bool {
	v := view.StreamByName(name)
	if v == nil || v.Mirror != nil || metadata.IsDeleted(v.Stream) || wasPromoted(v) {
		return false
	}
	from, err := cfg.Open(role, name)
	if err != nil {
		return false
	}
	inventory, err := from.Inventory(ctx)
	return err == nil && inventory.MirrorID != "" && inventory.CreatedMs/1000 == v.CreatedMs/1000
}

// wasPromoted reports whether a stream was a mirror, and takes writes now.
func wasPromoted(v *metadata.Stream) bool {
	return isFormerMirror(v) && v.FencedMs == 0 && !metadata.IsDeleted(v.Stream)
}

// unmirrored returns the names of a role's streams that have neither a mirror nor a promoted one.
func unmirrored(view *metadata.View, role string, names []string) []string {
	mirrored := make(map[string]bool)
	for v := range view.Mirrors {
		if v.Mirror.RoleArn == role && !metadata.IsDeleted(v.Stream) {
			mirrored[sourceName(v.Mirror)] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return mirrored[name] || wasPromoted(view.StreamByName(name)) })
}
