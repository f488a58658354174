package iceberg

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/gateway/delivery/channels/iceberg/manifest"
)

// Each commit adds a snapshot and a manifest to the table. This file keeps that metadata small: it merges the channel's
// small manifests, expires old snapshots, and finds the files that only those have used.

const (
	// A manifest with fewer than fullManifest files is small. A merge stops once it has twice that many entries.
	fullManifest = 5000

	// These standard table properties say which snapshots stay, and the numbers are their values in a new table. Another
	// engine's compaction can commit only while the snapshot at which it began exists, so snapshots must last for hours.
	keepCountProperty, keepCount = "history.expire.min-snapshots-to-keep", 100
	keepMsProperty, keepMs       = "history.expire.max-snapshot-age-ms", 6 * 3600_000
	// Snapshots expire in batches, so that few commits have to look for unused files.
	minExpired, maxExpired = 10, 100
	// maxUnusedBytes bounds the paths that a clean-up collects from lists, which any writer can replace (D8).
	maxUnusedBytes = 16 << 20
)

// ownPrefix begins the names of the channel's manifests and manifest lists. It has the channel's id,
// because another writer can put the files of any table into a snapshot, and they must not be deleted (D9).
func (s *sink) ownPrefix() string { return "shardstream-" + s.Channel.GetId() + "-" }

func (s *sink) isOwn(url string) bool { return strings.HasPrefix(path.Base(url), s.ownPrefix()) }

// merge moves the entries of the channel's small manifests to entries, if the list has many of them.
// It leaves other engines' manifests alone, because they have fields that channels don't write.
func (a *attempt) merge(ctx context.Context, l manifest.Layout, entries []manifest.Entry, list []manifest.Manifest) (_ []manifest.Entry, rest []manifest.Manifest, _ error) {
	isSmall := func(m manifest.Manifest) bool {
		return a.isOwn(m.Path()) && m.Spec == l.SpecID && m.Files() < fullManifest
	}
	small := 0
	for _, m := range list {
		if isSmall(m) {
			small++
		}
	}
	for _, m := range list {
		if small < a.limits.mergeAt || !isSmall(m) || len(entries) >= 2*fullManifest {
			rest = append(rest, m)
			continue
		}
		existing, err := read(ctx, a.store, m.Path(), m.Existing)
		if err != nil {
			return nil, nil, err
		}
		entries = append(entries, existing...)
	}
	return entries, rest, nil
}

func byID(t *catalog.Table) map[int64]*catalog.Snapshot {
	snapshots := make(map[int64]*catalog.Snapshot, len(t.Snapshots))
	for i := range t.Snapshots {
		snapshots[t.Snapshots[i].ID] = &t.Snapshots[i]
	}
	return snapshots
}

// history returns a snapshot and its remaining ancestors, the newest first.
func history(snapshots map[int64]*catalog.Snapshot, id int64) (line []*catalog.Snapshot) {
	for s := snapshots[id]; s != nil && len(line) < len(snapshots); s = snapshots[*s.Parent] {
		line = append(line, s)
		if s.Parent == nil {
			break
		}
	}
	return line
}

// expirable returns the oldest snapshots that the table's retention does not keep.
//
// It includes other engines' snapshots in the history of the main branch. If they stayed, they would
// look as if they had been rolled back, and Iceberg's Java library may delete the data files of such snapshots.
//
// The loops decide in this order, and a later one overrides an earlier one. The channel's own old snapshots expire. On the main
// branch, a snapshot expires only if it is old, is not among the newest count, and all its ancestors expire. The target of any
// ref stays, and so does the whole history of each other branch.
func (a *attempt) expirable(t *catalog.Table, nowMs int64) (expired []catalog.Snapshot) {
	main := t.Refs[catalog.Main]
	count, countErr := strconv.ParseInt(t.Properties[keepCountProperty], 10, 64)
	ageMs, ageErr := strconv.ParseInt(t.Properties[keepMsProperty], 10, 64)
	if countErr != nil || ageErr != nil || strings.EqualFold(t.Properties["gc.enabled"], "false") {
		return nil
	}
	count, ageMs = cmp.Or(main.MinSnapshots, count), cmp.Or(main.MaxAgeMs, ageMs)
	isOld := func(s *catalog.Snapshot) bool { return nowMs-s.TimestampMs > ageMs }

	snapshots, expires := byID(t), make(map[int64]bool)
	for _, s := range t.Snapshots { // this decides about those that were rolled back
		expires[s.ID] = a.isOwn(s.ManifestList) && isOld(&s)
	}
	older := true // whether all ancestors expire
	for i, s := range slices.Backward(history(snapshots, main.SnapshotID)) {
		older = older && int64(i) >= max(count, 1) && isOld(s)
		expires[s.ID] = older
	}
	for name, ref := range t.Refs {
		expires[ref.SnapshotID] = false
		if name != catalog.Main && ref.Type != "tag" {
			for _, s := range history(snapshots, ref.SnapshotID) {
				expires[s.ID] = false
			}
		}
	}
	for _, s := range t.Snapshots {
		if expires[s.ID] {
			expired = append(expired, s)
		}
	}
	if len(expired) < minExpired {
		return nil
	}
	slices.SortFunc(expired, func(a, b catalog.Snapshot) int { return cmp.Compare(a.Sequence, b.Sequence) })
	return expired[:min(len(expired), maxExpired)]
}

// unusedAfterExpiry returns the channel's lists and manifests that only the expired snapshots used.
// It returns nothing if it can't be sure.
func (a *attempt) unusedAfterExpiry(ctx context.Context, expired []catalog.Snapshot) (unused []string) {
	remaining := byID(a.table)
	manifests, pathBytes := make(map[string]bool), 0
	for _, s := range expired {
		list, err := a.store.list(ctx, s.ManifestList)
		if err != nil || remaining[s.ID] != nil {
			return nil
		}
		if a.isOwn(s.ManifestList) {
			unused = append(unused, s.ManifestList)
		}
		for _, m := range list {
			if a.isOwn(m.Path()) && remaining[m.Snapshot] == nil && !manifests[m.Path()] {
				pathBytes += len(m.Path())
				if pathBytes > maxUnusedBytes {
					return nil
				}
				manifests[m.Path()] = true
			}
		}
	}
	// A snapshot gets old manifests only from its parent. So if any remaining snapshot uses one of
	// these manifests, then a snapshot without a remaining parent uses it too.
	for _, s := range a.table.Snapshots {
		hasRemainingParent := s.Parent != nil && remaining[*s.Parent] != nil
		if len(manifests) == 0 || hasRemainingParent {
			continue
		}
		list, err := a.store.list(ctx, s.ManifestList)
		if err != nil {
			return nil
		}
		for _, m := range list {
			delete(manifests, m.Path())
		}
	}
	return slices.AppendSeq(unused, maps.Keys(manifests))
}
