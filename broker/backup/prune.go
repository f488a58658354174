package backup

import (
	"context"
	"math"
	"slices"
	"time"

	"shardstream/internal/bucket"
	"shardstream/stream"
)

// Deletion counts the backups that a call has deleted, and the bytes of their records.
type Deletion struct {
	Backups int
	Bytes   int64
}

// Prune deletes a series' backups from before a time. It keeps the newest backup, and for each omission of
// that backup the last backup without this omission. It then deletes chunks from before that time that no
// backup needs; newer chunks may belong to a running backup. A dry run only counts.
func Prune(ctx context.Context, b bucket.Bucket, series string, before time.Time, dryRun bool) (Deletion, error) {
	all, err := readCatalog(ctx, b)
	if err != nil || all.find(series) == nil {
		return Deletion{}, err
	}
	var old []string
	var lacking map[stream.ShardID]bool // the shards with an omission in all backups so far; nil before the newest
	needed := make(map[string][]part)
	for _, name := range slices.Backward(all.names) {
		id, expired := all.seriesOf[name], TimeOf(name).Before(before)
		if id != series && (id != "" || expired) { // a recent manifest that is lost may be of this series
			continue
		}
		if expired && lacking != nil && len(lacking) == 0 {
			old = append(old, name)
			continue
		}
		m, err := readManifest(ctx, b, name)
		if err != nil {
			return Deletion{}, err
		}
		newest, lacked := lacking == nil, len(lacking)
		omitted := make(map[stream.ShardID]bool)
		for _, p := range m.Parts {
			if p.Omission != "" && (newest || lacking[p.Shard]) {
				omitted[p.Shard] = true
			}
		}
		if lacking = omitted; expired && !newest && len(lacking) == lacked {
			old = append(old, name)
			continue
		}
		for _, p := range m.Parts {
			need := part{Start: p.Start, End: p.End}
			if p.Omission != "" { // chunks after the omission may be the only copy of their records
				need.End = math.MaxUint64
			}
			needed[p.dir(series)] = append(needed[p.dir(series)], need)
		}
	}
	return remove(ctx, b, series, old, dryRun, func(dir string, c object) bool {
		return c.Modified.Before(before) && !slices.ContainsFunc(needed[dir], func(p part) bool { return c.From < p.End && p.Start < c.To })
	})
}

// Drop deletes all backups and chunks of a series. A dry run only counts.
func Drop(ctx context.Context, b bucket.Bucket, series string, dryRun bool) (Deletion, error) {
	all, err := readCatalog(ctx, b)
	if err != nil {
		return Deletion{}, err
	}
	var names []string
	if s := all.find(series); s != nil {
		names = s.names
	}
	return remove(ctx, b, series, names, dryRun, func(string, object) bool { return true })
}

// remove deletes backups of a series, and then its unused chunks.
func remove(ctx context.Context, b bucket.Bucket, series string, names []string, dryRun bool, unused func(dir string, c object) bool) (Deletion, error) {
	have, err := listChunks(ctx, b, series)
	if err != nil {
		return Deletion{}, err
	}
	d := Deletion{Backups: len(names)}
	var manifests, rest []string
	for _, name := range names {
		manifests, rest = append(manifests, manifestsDir+name), append(rest, labelOf(series, name))
	}
	for dir, chunks := range have {
		for _, c := range chunks {
			if unused(dir, c) {
				rest, d.Bytes = append(rest, c.Key), d.Bytes+c.Size
			}
		}
	}
	if !dryRun {
		if err = each(ctx, manifests, b.Delete); err == nil {
			err = each(ctx, rest, b.Delete)
		}
	}
	return d, err
}
