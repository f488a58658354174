package backup

import (
	"context"
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"shardstream/internal/bucket"
	"shardstream/stream"
)

// This file deletes old backups, and then the objects that only they have used.
//
// Prune does not read all the backups that it keeps. It relies on this rule: a backup uses only what its predecessor uses, the
// offsets and pack numbers after those, and objects that were written after its predecessor. So the oldest backup that stays
// decides about all older objects, together with a few backups that follow it (keepFollowers).
//
// Prune has three steps. choose finds the backups to delete, and what the others need. plan finds the directories in which
// objects may become unused, so that Prune need not list the whole series. remove deletes the manifests and those objects.

const (
	// maxCompared is the most deleted backups that Prune reads to learn where objects have become unused. With more, it lists the series.
	maxCompared = 64
	// storeClockSlack is how far the times of objects may be too early.
	storeClockSlack = time.Hour
)

// Deletion counts the backups that a call has deleted, and the bytes of their records.
type Deletion struct {
	Backups int
	Bytes   int64
}

// needs has the offsets or pack numbers that the remaining backups may use, by directory.
type needs map[string]spans

// add adds what a backup uses. With andLater, it also adds all that comes after that.
func (n needs) add(m *manifest, andLater bool) {
	for _, p := range m.Parts {
		dir, end := p.dir(m.Cluster), p.End
		if andLater || p.Omission != "" { // chunks after the omission may be the only copy of their records
			end = unbounded
		}
		n[dir] = n[dir].with(p.Start, end)
		if andLater && m.Packs[p.Shard.Stream] == nil {
			n[packsDir(m.Cluster, p.Shard.Stream)] = spans{{0, unbounded}}
		}
	}
	for id, set := range m.Packs {
		dir := packsDir(m.Cluster, id)
		n[dir] = n[dir].plus(set.Numbers)
		if andLater {
			n[dir] = n[dir].with(set.Next, unbounded)
		}
	}
}

// searches says where objects may have become unused: for a prefix, below which offset or pack number.
type searches map[string]uint64

// add adds the places where a deleted backup has used more than the remaining backups do.
func (s searches) add(deleted *manifest, n needs, streams map[stream.StreamID]bool) {
	search := func(dir string, used spans) {
		if rest := used.minus(n[dir]); len(rest) > 0 {
			s[dir] = max(s[dir], rest.end())
		}
	}
	for _, p := range deleted.Parts {
		switch dir := p.dir(deleted.Cluster); {
		case !streams[p.Shard.Stream]:
			s[streamDir(deleted.Cluster, p.Shard.Stream)] = unbounded
		case n[dir] == nil: // the shard or its era has ended
			s[dir] = unbounded
		default:
			search(dir, p.Loose)
		}
	}
	for id, set := range deleted.Packs {
		if streams[id] {
			search(packsDir(deleted.Cluster, id), set.Numbers)
		}
	}
}

// pruner is one call of Prune or Drop.
type pruner struct {
	bucket bucket.Bucket
	series string
	dryRun bool

	old      []string // the backups to delete, the oldest first
	needs    needs
	ofOldest needs                    // of the oldest backup that has not expired
	streams  map[stream.StreamID]bool // those that the remaining backups have
	searches searches
	// newerStay protects the objects from that time on, which later backups or a running backup may use. If it is zero, it protects none.
	newerStay time.Time

	bytes atomic.Int64 // of the deleted objects
}

// Prune deletes the backups from before a time, in the series of a run that has just ended. It keeps the newest backup, and
// for each omission of that backup the last backup without this omission. It then deletes the objects that only the
// deleted backups needed, and the unused old objects that the run has come across. A dry run only counts.
func Prune(ctx context.Context, b bucket.Bucket, run Result, before time.Time, dryRun bool) (Deletion, error) {
	r := &pruner{
		bucket: b, series: run.Cluster, dryRun: dryRun,
		needs: needs{}, streams: map[stream.StreamID]bool{}, searches: searches{},
	}
	all, newest, err := catalogForPrune(ctx, b, run, before)
	if err != nil || newest == nil {
		return Deletion{}, err
	}
	err = r.choose(ctx, all, newest, before)
	if err == nil {
		err = r.plan(ctx, all)
	}
	if err == nil {
		err = r.remove(ctx, all, before, run.listed)
	}
	return Deletion{len(r.old), r.bytes.Load()}, err
}

// catalogForPrune returns a catalog that has at least the series' backups up to the first from a time on, and the
// series' newest manifest. That is nil if the series has no backup.
func catalogForPrune(ctx context.Context, b bucket.Bucket, run Result, before time.Time) (*catalog, *manifest, error) {
	if run.manifest != nil && len(run.manifest.omissions()) == 0 {
		all, err := readOldest(ctx, b, append([]string{run.Cluster}, run.Others...), before)
		if err != nil {
			return nil, nil, err
		}
		if s := all.find(run.Cluster); s != nil && !TimeOf(s.lastName()).Before(before) {
			return all, run.manifest, nil
		}
	}
	all, err := readNames(ctx, b)
	if err != nil || all.find(run.Cluster) == nil {
		return nil, nil, err
	}
	newest, err := readManifest(ctx, b, all.find(run.Cluster).lastName())
	return all, newest, err
}

func (r *pruner) keep(m *manifest, andLater bool) {
	r.needs.add(m, andLater)
	for _, p := range m.Parts {
		r.streams[p.Shard.Stream] = true
	}
}

// choose finds the backups to delete, and what the others need. It keeps the backups from the time before on, and at least the
// newest one. If the newest backup has omissions, it goes back through the earlier ones, and for each omitted shard also keeps
// the last backup that has no omission there.
func (r *pruner) choose(ctx context.Context, all *catalog, newest *manifest, before time.Time) error {
	// A recent manifest that is lost may be of this series.
	names := slices.DeleteFunc(slices.Clone(all.names), func(name string) bool {
		id := all.seriesOf[name]
		return id != r.series && (id != "" || TimeOf(name).Before(before))
	})
	first := slices.IndexFunc(names, func(name string) bool { return !TimeOf(name).Before(before) })
	if first < 0 {
		first = len(names) - 1
	}
	oldest, err := readManifest(ctx, r.bucket, names[first])
	if err != nil {
		return err
	}
	r.keep(oldest, true)
	r.ofOldest = maps.Clone(r.needs)
	r.keep(newest, true)
	if err := r.keepFollowers(ctx, names[first], oldest); err != nil {
		return err
	}
	r.newerStay = slices.MaxFunc([]time.Time{before, TimeOf(names[first])}, time.Time.Compare)

	lacking := newest.omissions() // the shards with an omission in all backups so far
	for i, name := range slices.Backward(names) {
		lacked := len(lacking)
		if lacked > 0 {
			m, err := readManifest(ctx, r.bucket, name)
			if err != nil {
				return err
			}
			omitted := m.omissions()
			maps.DeleteFunc(lacking, func(id stream.ShardID, _ bool) bool { return !omitted[id] })
			if len(lacking) < lacked {
				r.keep(m, false)
			}
		}
		if i < first && len(lacking) == lacked {
			r.old = append(r.old, name)
		}
	}
	slices.Reverse(r.old)
	return nil
}

// keepFollowers keeps what the backups after the oldest kept one use, up to the first whose predecessor is kept. The backups
// before that one began before the oldest had ended, and continue a deleted backup. So they may have records that were trimmed or
// purged while the oldest ran. The last name in a manifest's Runs is its own run, and the one before it is its predecessor's.
func (r *pruner) keepFollowers(ctx context.Context, name string, oldest *manifest) error {
	keptRuns := slices.Clone(oldest.Runs[max(0, len(oldest.Runs)-1):])
	for label, err := range list(ctx, r.bucket, labelOf(r.series, ""), labelOf(r.series, name)) {
		if err != nil {
			return err
		}
		m, err := readManifest(ctx, r.bucket, path.Base(label.Key))
		if isLost(err) {
			continue
		}
		if err != nil {
			return err
		}
		r.keep(m, true)
		n := len(m.Runs) // below 2 if an earlier release made this backup or the one that it continues
		if n < 2 || slices.Contains(keptRuns, m.Runs[n-2]) {
			break
		}
		keptRuns = append(keptRuns, m.Runs[n-1])
	}
	return nil
}

// plan sets r.searches, by comparing the manifests to delete with the needs. It adds the searches that an interrupted call has
// left in a label (see remove). If a manifest or such a label is unreadable, or there are too many manifests, it searches the
// whole series.
func (r *pruner) plan(ctx context.Context, all *catalog) error {
	searchAll := func() { r.searches[recordsDir+r.series+"/"] = unbounded }
	for _, label := range all.labels[r.series] {
		if label.Size == 0 {
			continue
		}
		content, err := r.bucket.Get(ctx, label.Key)
		if unlessLost(err) != nil {
			return err
		}
		var pending searches
		if json.Unmarshal(content, &pending) != nil {
			searchAll()
		}
		for prefix, below := range pending {
			r.searches[prefix] = max(r.searches[prefix], below)
		}
	}
	if len(r.old) > maxCompared {
		searchAll()
	}
	for _, name := range r.old[max(0, len(r.old)-maxCompared):] {
		switch m, err := readManifest(ctx, r.bucket, name); {
		case isLost(err):
			searchAll()
		case err != nil:
			return err
		default:
			r.searches.add(m, r.needs, r.streams)
		}
	}
	return nil
}

func parentOf(dir string) string { return path.Dir(path.Clean(dir)) + "/" }

// Drop deletes all backups and chunks of a series. A dry run only counts.
func Drop(ctx context.Context, b bucket.Bucket, series string, dryRun bool) (Deletion, error) {
	all, err := readNames(ctx, b)
	if err != nil {
		return Deletion{}, err
	}
	r := &pruner{bucket: b, series: series, dryRun: dryRun, searches: searches{recordsDir + series + "/": unbounded}}
	if s := all.find(series); s != nil {
		r.old = s.names
	}
	err = r.remove(ctx, all, time.Now().Add(clockSlack), nil)
	return Deletion{len(r.old), r.bytes.Load()}, err
}

// remove deletes the old manifests first, so that no backup lacks objects, and their labels last. One of those
// labels has the searches meanwhile, so that the next call can finish them.
func (r *pruner) remove(ctx context.Context, all *catalog, before time.Time, listed []bucket.Object) error {
	if r.dryRun {
		return r.sweep(ctx, listed)
	}
	var manifests, labels []string
	for _, o := range all.labels[r.series] {
		if _, exists := slices.BinarySearch(all.names, path.Base(o.Key)); !exists && TimeOf(path.Base(o.Key)).Before(before) {
			labels = append(labels, o.Key)
		}
	}
	for _, name := range r.old {
		manifests, labels = append(manifests, manifestsDir+name), append(labels, labelOf(r.series, name))
	}
	if len(r.old) > 0 && len(r.searches) > 0 {
		pending, _ := json.Marshal(r.searches) // never fails
		// A full bucket must not keep the call from freeing space. After an interruption, the audit then finds the objects.
		if err := r.bucket.Put(ctx, labels[len(labels)-1], pending); err != nil && !bucket.IsFull(err) {
			return err
		}
	}
	if err := each(ctx, manifests, r.bucket.Delete); err != nil {
		return err
	}
	if err := r.sweep(ctx, listed); err != nil {
		return err
	}
	if err := each(ctx, labels, r.bucket.Delete); err != nil {
		return err
	}
	return r.removeRuns(ctx, before)
}

// removeRuns deletes the marks of the runs from before a time.
func (r *pruner) removeRuns(ctx context.Context, before time.Time) error {
	var keys []string
	for o, err := range list(ctx, r.bucket, runsOf(r.series), "") {
		if err != nil {
			return err
		}
		if path.Base(o.Key) >= before.UTC().Format(nameLayout) {
			break
		}
		keys = append(keys, o.Key)
	}
	return each(ctx, keys, r.bucket.Delete)
}

// sweep deletes the unused objects among those that are listed already, and those that the searches find.
func (r *pruner) sweep(ctx context.Context, listed []bucket.Object) error {
	if err := r.deleteUnused(ctx, listed); err != nil {
		return err
	}
	prefixes := withoutNested(slices.Sorted(maps.Keys(r.searches)))
	return each(ctx, prefixes, func(ctx context.Context, prefix string) error { return r.search(ctx, prefix, listed) })
}

// search deletes the unused objects with a prefix. It leaves out those that were listed already.
func (r *pruner) search(ctx context.Context, prefix string, listed []bucket.Object) error {
	var page []bucket.Object
	for o, err := range list(ctx, r.bucket, prefix, "") {
		if err != nil {
			return err
		}
		if _, s, _ := spanOf(o); s.Start >= r.searches[prefix] {
			break
		}
		if _, isDone := slices.BinarySearchFunc(listed, o.Key, func(x bucket.Object, key string) int { return strings.Compare(x.Key, key) }); !isDone {
			page = append(page, o)
		}
		if len(page) == bucket.PageSize {
			if err := r.deleteUnused(ctx, page); err != nil {
				return err
			}
			page = nil
		}
	}
	return r.deleteUnused(ctx, page)
}

// withoutNested removes the sorted prefixes that begin with another of them.
func withoutNested(prefixes []string) (outer []string) {
	for _, p := range prefixes {
		if len(outer) == 0 || !strings.HasPrefix(p, outer[len(outer)-1]) {
			outer = append(outer, p)
		}
	}
	return outer
}

// isUnused reports whether Prune may delete an object: it has records or is a temporary file, no remaining backup needs its
// offsets or its pack number, and it is older than r.newerStay. For a temporary file, and in a directory that neither the oldest
// kept backup nor a search names, only the object's time protects it. The limit is then earlier by storeClockSlack.
func (r *pruner) isUnused(o bucket.Object) bool {
	dir, s, _ := spanOf(o)
	isKnown := r.ofOldest[dir] != nil || r.searches[dir] > 0 || r.searches[parentOf(dir)] > 0
	isUnfinished := strings.HasPrefix(path.Ext(o.Key), ".tmp") // a killed run leaves such files in a directory
	limit := r.newerStay
	if !isKnown || isUnfinished {
		limit = limit.Add(-storeClockSlack) // only its time tells whether a later run needs this object
	}
	isOld := r.newerStay.IsZero() || o.Modified.Before(limit)
	hasRecords := s.Start < s.End || isUnfinished
	return hasRecords && isOld && len(r.needs[dir].within(s.Start, s.End)) == 0
}

func (r *pruner) deleteUnused(ctx context.Context, objects []bucket.Object) error {
	return each(ctx, objects, func(ctx context.Context, o bucket.Object) error {
		if !r.isUnused(o) {
			return nil
		}
		r.bytes.Add(o.Size)
		if r.dryRun {
			return nil
		}
		return r.bucket.Delete(ctx, o.Key)
	})
}
