package backup

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"shardstream/internal/bucket"
)

// A run needs only the newest backups, and Prune only the oldest. These catalogs do not list the others.

// readNewest returns a catalog with the last backup of each series. If labels and manifests do not match, it has all backups.
func readNewest(ctx context.Context, b bucket.Bucket) (*catalog, error) {
	labels, err := lastLabels(ctx, b)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, o := range labels {
		names = append(names, path.Base(o.Key))
	}
	slices.Sort(names)
	unlabelled, _, err := bucket.ListSome(ctx, b, manifestsDir, manifestsDir+slices.Max(append(names, "")), firstPage)
	if err != nil {
		return nil, err
	}
	c, err := newCatalog(ctx, b, names, labels)
	if err == nil {
		err = c.readLast(ctx, b)
	}
	if err != nil {
		return c, err
	}
	lacksLabels := len(namesIn(unlabelled)) > 0
	lacksLastManifest := slices.ContainsFunc(c.series, func(s *series) bool { return s.last == nil })
	if lacksLabels || lacksLastManifest {
		return readCatalog(ctx, b)
	}
	return c, nil
}

// lastLabels returns the last label of each series.
func lastLabels(ctx context.Context, b bucket.Bucket) (labels []bucket.Object, _ error) {
	for after := ""; ; {
		page, _, err := bucket.ListSome(ctx, b, seriesDir, after, 1)
		if err != nil || len(page) == 0 {
			return labels, err
		}
		after = page[0].Key
		id, _, inDirectory := strings.Cut(strings.TrimPrefix(after, seriesDir), "/")
		if !inDirectory {
			continue
		}
		last, err := lastLabel(ctx, b, id)
		if err != nil {
			return nil, err
		}
		if last.Key != "" {
			labels = append(labels, last)
		}
		after = seriesDir + id + "0" // the character after the slash
	}
}

// lastLabel returns a series' newest label, or the zero value. A bucket lists only forward, so lastLabel lists the last 4 hours,
// and then ever longer periods until one has a label. The last period covers all times.
func lastLabel(ctx context.Context, b bucket.Bucket, series string) (last bucket.Object, _ error) {
	dir := labelOf(series, "")
	for _, hours := range []time.Duration{4, 2 * 24, 16 * 24, 128 * 24, 200 * 365 * 24} {
		for o, err := range list(ctx, b, dir, dir+time.Now().Add(-hours*time.Hour).UTC().Format(nameLayout)) {
			if err != nil {
				return last, err
			}
			if !TimeOf(path.Base(o.Key)).IsZero() {
				last = o
			}
		}
		if last.Key != "" {
			break
		}
	}
	return last, nil
}

// readOldest returns a catalog of the oldest backups. It ends with the first backup of series[0] that is not older than from, or
// with that series' last backup. It has the labels of the other series too, so that it need not read their manifests.
func readOldest(ctx context.Context, b bucket.Bucket, series []string, from time.Time) (*catalog, error) {
	labels, err := listThrough(ctx, b, labelOf(series[0], ""), from.UTC().Format(nameLayout))
	if err != nil || len(labels) == 0 {
		return new(catalog), err
	}
	last := path.Base(labels[len(labels)-1].Key)
	for _, id := range series[1:] {
		more, err := listThrough(ctx, b, labelOf(id, ""), last)
		if err != nil {
			return nil, err
		}
		labels = append(labels, more...)
	}
	manifests, err := listThrough(ctx, b, manifestsDir, last)
	if err != nil {
		return nil, err
	}
	return newCatalog(ctx, b, slices.DeleteFunc(namesIn(manifests), func(name string) bool { return name > last }), labels)
}

// listThrough returns the objects of a directory up to the first whose name is at least the given one.
func listThrough(ctx context.Context, b bucket.Bucket, dir, name string) (objects []bucket.Object, _ error) {
	for o, err := range list(ctx, b, dir, "") {
		if err != nil {
			return nil, err
		}
		objects = append(objects, o)
		if o.Key >= dir+name {
			break
		}
	}
	return objects, nil
}
