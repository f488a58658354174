package copier

import (
	"context"
	"errors"
	"slices"
	"time"

	"shardstream/admin/lag"
	"shardstream/gateway/mirrors/redact"
	"shardstream/gateway/mirrors/source"
	"shardstream/internal/foreign"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const scanEvery = 10 * time.Second

// keepCopying copies a lease table until it is released.
func (m *mirror) keepCopying(ctx context.Context, name string) {
	for pause := time.Duration(0); wait.For(ctx, pause) == nil; {
		v := m.cfg.Metadata.Load().Stream(m.id)
		if v == nil || !slices.Contains(v.Mirror.GetTables(), name) {
			return
		}
		began, beganMs := time.Now(), m.cfg.NowMs()
		items, err := m.copyTable(ctx, name)
		pause = max(firstPause, scanEvery-time.Since(began))
		m.mu.Lock()
		was := m.status.Tables[name]
		t := &pb.MirrorTable{ScannedMs: beganMs, Items: uint32(items)}
		if err != nil {
			t = &pb.MirrorTable{ScannedMs: was.GetScannedMs(), Items: was.GetItems()}
			t.Error = &pb.MirrorError{Text: err.Error(), PublicText: redact.PublicText(err), SinceMs: beganMs}
			if was.GetError() != nil {
				t.Error.SinceMs = was.Error.SinceMs
			}
		}
		m.status.Tables[name] = t
		m.mu.Unlock()
		if err != nil && ctx.Err() == nil && was.GetError().GetText() != err.Error() {
			m.log.Warn("cannot copy a mirror's table", "table", name, "error", foreign.ForOperator(source.Detail(err)))
		}
	}
}

// copyTable writes a scan only when the mirror has all that the source had at the scan's end (M5).
func (m *mirror) copyTable(ctx context.Context, name string) (int, error) {
	from, err := m.cfg.Source(m.stored)
	if err != nil {
		return 0, err
	}
	items, err := from.Items(ctx, name)
	if err != nil {
		return 0, err
	}
	scannedMs := m.cfg.NowMs()
	wait.Wake(m.surveyNow)
	if err := m.await(ctx, func() bool {
		m.sumLocked()
		return m.status.CompleteMs > scannedMs
	}); err != nil {
		return 0, err
	}
	local := mirrorstate.Store(m.cfg.Store).Copy(m.stored.Id, name)
	t, err := local.Describe(ctx)
	v := m.cfg.Metadata.Load().Stream(m.id)
	switch {
	case err != nil:
		return 0, redact.InCluster("cannot read it", err)
	case t == nil || v == nil:
		return 0, redact.Public(mirrorstate.ErrNotCopy)
	case len(items) == 0 && t.Items > 0: // a running application always has a lease
		return 0, redact.Public(errors.New("the source's table has become empty, so the mirror keeps its last copy"))
	}
	if err := lag.PrepareLeases(t, items, func(shard uint32) int64 {
		if sh := v.Shard(shard); sh.GetMirrored() {
			return metadata.CreatedSecond(sh)
		}
		return 0
	}); err != nil {
		return 0, redact.Public(err)
	}
	err = local.Replace(ctx, m.epoch, items)
	if err != nil && !errors.Is(err, mirrorstate.ErrNotCopy) {
		return len(items), redact.InCluster("cannot write it", err)
	}
	return len(items), redact.Public(err)
}
