package copier

import (
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// ScanEvery is the least time between the starts of two scans of a lease table.
const ScanEvery = 10 * time.Second

// table is the work on one copy of a lease table. A table that is added again gets a new one.
type table struct {
	*mirror
	name    string
	addedMs int64 // as in the metadata

	cancel  func()
	running sync.WaitGroup
	start   startCheck

	// The last scan, also if it was not written.
	seed       maphash.Seed
	lastHashes map[uint64]bool // of its items
	lastMs     int64           // when it began; 0 if there was none
}

// keepTables owns a goroutine for each table that the metadata names.
func (m *mirror) keepTables(ctx context.Context) {
	tables := make(map[string]*table)
	defer func() {
		for _, t := range tables {
			t.stop()
		}
	}()
	var seen *pb.Mirror
	for {
		view, err := m.cfg.Metadata.Await(ctx, func(view *metadata.View) bool {
			v := view.Stream(m.id)
			return v != nil && v.Mirror != seen
		})
		if err != nil {
			return
		}
		seen = view.Stream(m.id).Mirror
		isOver := func(name string, addedMs int64) bool {
			return !slices.Contains(seen.GetTables(), name) || seen.AddedMs[name] != addedMs
		}
		for name, t := range tables {
			if isOver(name, t.addedMs) {
				t.stop()
				delete(tables, name)
			}
		}
		m.mu.Lock()
		maps.DeleteFunc(m.status.Tables, func(name string, t *pb.MirrorTable) bool { return isOver(name, t.AddedMs) })
		m.mu.Unlock()
		for _, name := range seen.GetTables() {
			if tables[name] == nil {
				tables[name] = m.startTable(ctx, name, seen.AddedMs[name])
			}
		}
	}
}

func (m *mirror) startTable(ctx context.Context, name string, addedMs int64) *table {
	t := &table{mirror: m, name: name, addedMs: addedMs, seed: maphash.MakeSeed()}
	ctx, t.cancel = context.WithCancel(ctx)
	t.running.Go(func() { t.keepCopying(ctx) })
	return t
}

func (t *table) stop() {
	t.cancel()
	t.running.Wait()
}

func (t *table) keepCopying(ctx context.Context) {
	for pause := time.Duration(0); wait.For(ctx, pause) == nil; {
		began, beganMs := time.Now(), t.cfg.NowMs()
		status := &pb.MirrorTable{AddedMs: t.addedMs}
		t.mu.Lock()
		proto.Merge(status, t.status.Tables[t.name])
		t.mu.Unlock()

		err := t.copyOnce(ctx, beganMs, status)
		if ctx.Err() != nil {
			return
		}
		status.Error = noteError(t.log.With("table", t.name), "cannot copy a mirror's table", err, status.Error, beganMs)
		t.mu.Lock()
		t.status.Tables[t.name] = status
		t.mu.Unlock()
		pause = max(firstPause, ScanEvery-time.Since(began))
	}
}

// copyOnce scans the table, and updates its status. It writes the scan only when the mirrors of its streams have all that
// their sources had at the scan's end (M5).
func (t *table) copyOnce(ctx context.Context, beganMs int64, status *pb.MirrorTable) error {
	from, err := t.cfg.Source(t.stored)
	if err != nil {
		return err
	}
	items, err := from.Items(ctx, t.name)
	if err != nil {
		return err
	}
	scannedMs, comparedMs := t.cfg.NowMs(), t.lastMs
	hasChanged := t.noteScan(items, beganMs)
	if hasChanged {
		status.ActiveMs = beganMs
	}

	wait.Wake(t.refreshNow)
	if err := t.await(ctx, func() bool {
		t.sumLocked()
		return t.mirror.status.CompleteMs > scannedMs
	}); err != nil {
		return err
	}
	local := mirrorstate.Store(t.cfg.Store).Copy(t.stored.Id, t.name)
	prepared, err := t.prepare(ctx, local, items)
	if err != nil {
		return err
	}
	unmirrored, err := t.awaitOthers(ctx, prepared.OtherStreams, scannedMs)
	if err != nil {
		return err
	}

	switch err := local.Replace(ctx, t.epoch, prepared.Items); {
	case errors.Is(err, mirrorstate.ErrNotCopy):
		return redact.Public(err)
	case err != nil:
		return redact.InCluster("cannot write it", err)
	}
	status.ScannedMs, status.ComparedMs = beganMs, comparedMs
	status.Items, status.Unmirrored = uint32(len(prepared.Items)), unmirrored
	if v := t.cfg.Metadata.Load().Stream(t.id); v != nil {
		status.Trimmed = prepared.Trimmed(v)
		ctx, cancel := context.WithTimeout(ctx, startCheckTimeout)
		defer cancel()
		status.BeforeStart = t.omitsRecords(v) && t.start.anyBefore(ctx, t.mirror, prepared.Positions())
	}
	return nil
}

// noteScan remembers a scan, and reports whether an item is new or has changed since the last one. Workers write their
// renewals and checkpoints differently in each library, so any write counts.
func (t *table) noteScan(items []*pb.Item, beganMs int64) (hasChanged bool) {
	hashes := make(map[uint64]bool, len(items))
	for _, item := range items {
		encoded, _ := proto.Marshal(item) // parsed items always encode
		hash := maphash.Bytes(t.seed, encoded)
		hashes[hash] = true
		if t.lastHashes != nil && !t.lastHashes[hash] {
			hasChanged = true
		}
	}
	t.lastHashes, t.lastMs = hashes, beganMs
	return hasChanged
}

// prepare checks a scan against the copy and the mirror's shards, and frees its leases.
func (t *table) prepare(ctx context.Context, local mirrorstate.Copy, items []*pb.Item) (prepared lag.PreparedLeases, _ error) {
	def, err := local.Describe(ctx)
	v := t.cfg.Metadata.Load().Stream(t.id)
	switch {
	case err != nil:
		return prepared, redact.InCluster("cannot read it", err)
	case def == nil || v == nil:
		return prepared, redact.Public(mirrorstate.ErrNotCopy)
	case len(items) == 0 && def.Items > 0: // a running application always has a lease
		return prepared, redact.Public(errors.New("the source's table has become empty, so the mirror keeps its last copy"))
	}
	prepared, err = lag.PrepareLeases(def, items, sourceName(t.stored), func(shard uint32) int64 {
		if sh := v.Shard(shard); sh.GetMirrored() {
			return metadata.CreatedSecond(sh)
		}
		return 0
	})
	return prepared, redact.Public(err)
}
