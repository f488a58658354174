package backup

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func backUp(t *testing.T, b bucket.Bucket, source Source) Result {
	t.Helper()
	r, err := Create(t.Context(), b, source, here, new(Progress))
	must(t, err)
	passed(t, TimeOf(r.Name).UnixMilli())
	return r
}

func warns(t *testing.T, r Result, want string) {
	t.Helper()
	if all := strings.Join(r.Warnings, "\n"); !strings.Contains(all, want) || want == "" && all != "" {
		t.Errorf("got the warnings %q, want %q", all, want)
	}
}

// chooses checks which backup a restore takes. An empty name means that it refuses to choose.
func chooses(t *testing.T, b bucket.Bucket, c Choice, want string) {
	t.Helper()
	name, err := c.resolve(t.Context(), b)
	if want == "" {
		fails(t, err, "choose with --from-cluster ID or --backup NAME")
	} else if name != want {
		t.Errorf("%+v chooses %q, %v; want %s", c, name, err, want)
	}
}

func pruneAll(t *testing.T, b bucket.Bucket, series string) int {
	t.Helper()
	d, err := Prune(t.Context(), b, Result{Summary: Summary{Lineage: Lineage{Cluster: series}}}, time.Now().Add(time.Hour), false)
	must(t, err)
	return d.Backups
}

func TestDrillBesideProduction(t *testing.T) {
	t.Parallel()
	production, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	production.put(first, "a")
	backUp(t, b, production)
	source := backUp(t, b, production)
	drill := restore(t, b, "", time.Time{})
	r := backUp(t, b, drill)
	if warns(t, r, ""); r.FromBackup != source.Name || r.FromCluster != source.Cluster {
		t.Errorf("the drill is %v", r.Lineage)
	}
	chooses(t, b, Choice{}, "") // nothing tells the drill from a real restore
	chooses(t, b, Choice{Series: r.Cluster}, r.Name)
	if n := pruneAll(t, b, r.Cluster); n != 0 {
		t.Errorf("the drill has deleted %d of production's backups", n)
	}

	production.put(first, "b")
	newest := backUp(t, b, production)
	chooses(t, b, Choice{}, "")
	if r = backUp(t, b, drill); r.Rival != newest.Cluster || newest.Rival != r.Cluster {
		t.Errorf("the rivals are %q and %q", r.Rival, newest.Rival)
	}
	chooses(t, b, Choice{}, "")
	chooses(t, b, Choice{Until: TimeOf(source.Name).Add(time.Millisecond)}, "")
	chooses(t, b, Choice{Until: TimeOf(source.Name).Add(time.Millisecond), Series: source.Cluster}, newest.Name)
	chooses(t, b, Choice{Series: source.Cluster}, newest.Name)
	_, err := Open(t.Context(), b, Choice{Name: r.Name, Series: source.Cluster})
	fails(t, err, "is not of cluster")
	if entries, err := List(t.Context(), b, ""); err != nil || len(entries) != 5 || entries[3].Lineage != newest.Lineage || entries[4].Lineage != r.Lineage {
		t.Errorf("the list is %v, %v", entries, err)
	}
	if mine, theirs := pruneAll(t, b, r.Cluster), pruneAll(t, b, source.Cluster); mine != 1 || theirs != 2 {
		t.Errorf("the drill has deleted %d backups, and production %d", mine, theirs)
	}
	_, err = Drop(t.Context(), b, r.Cluster, false)
	must(t, err)
	restore(t, b, "", time.Time{}).has("0a 1b|")
}

func TestOnlyAClusterThatStillRunsIsARival(t *testing.T) {
	const layout = "20060102T150405.000Z"
	now := time.Now().UTC()
	recent, old := now.Add(-time.Hour).Format(layout), now.Add(-2*rivalTime).Format(layout)
	before := now.Add(-2 * time.Hour)
	for name, c := range map[string]struct {
		theirs  string // the last backup of cluster a
		own     Lineage
		isRival bool
	}{
		"a restore of the last backup":  {recent, Lineage{Refounded: now, FromCluster: "a", FromBackup: recent}, false},
		"a restore with a slow clock":   {recent, Lineage{Refounded: before, FromCluster: "a", FromBackup: recent}, false},
		"a drill beside production":     {recent, Lineage{Refounded: before, FromCluster: "a", FromBackup: old}, true},
		"a recovery":                    {recent, Lineage{Refounded: now}, false},
		"a copy of the disks":           {recent, Lineage{}, true},
		"a copy that has stopped since": {old, Lineage{}, false},
	} {
		all := new(catalog)
		all.add("a", c.theirs)
		var r Result
		r.Name, r.Lineage = now.Format(layout), c.own
		r.Cluster = "b"
		r.addOthers(all)
		if (r.Rival == "a") != c.isRival {
			t.Errorf("%s: the rival is %q", name, r.Rival)
		}
	}
}

// twins starts two copies of one cluster's disks. The cluster has backed up one record.
func twins(t *testing.T, b bucket.Bucket) (x, y *node) {
	dir, copied := t.TempDir(), t.TempDir()
	n := start(t, dir)
	n.put(first, "a")
	backUp(t, b, n)
	n.stop()
	must(t, os.CopyFS(copied, os.DirFS(dir)))
	return start(t, dir), start(t, copied)
}

// withoutNotes is a cluster that has missed the notes of its backups.
type withoutNotes struct{ Source }

func (withoutNotes) Note(context.Context, *pb.NoteBackup) error { return errOffline }

func TestCopyOfTheDisksGetsItsOwnSeries(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, theirs, ours, why string
		notes                   bool
	}{
		{"the same records", "", "", "it has not made the backup", true},
		{"fewer records", "b", "", "lacks records that the location has", false},
		{"other records", "b", "cd", "lacks records that the location has", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			b := bucket.Dir(t.TempDir())
			x, y := twins(t, b)
			var theirs, ours Source = x, y
			if !c.notes {
				theirs, ours = withoutNotes{x}, withoutNotes{y}
			}
			passed(t, x.put(first, c.theirs))
			y.put(first, c.ours)
			other := backUp(t, b, theirs)
			for range 10 { // so that the age of the metadata does not decide
				must(t, y.Note(t.Context(), &pb.NoteBackup{Location: "elsewhere", Step: &pb.NoteBackup_Outcome{Outcome: &pb.BackupOutcome{}}}))
			}
			r := backUp(t, b, ours)
			warns(t, r, c.why)
			if again := backUp(t, b, theirs); again.Cluster != other.Cluster || again.Rival != r.Cluster || r.Cluster == other.Cluster {
				t.Errorf("the series are %s, %s and %s", other.Cluster, r.Cluster, again.Cluster)
			}
			if again := backUp(t, b, ours); again.Cluster != r.Cluster {
				t.Errorf("the copy has moved from %s to %s", r.Cluster, again.Cluster)
			}
			chooses(t, b, Choice{}, "")
			if n := pruneAll(t, b, r.Cluster); n != 1 {
				t.Errorf("the copy has deleted %d backups", n)
			}
			if got := letters(t, b, other.Name) + " " + letters(t, b, lastOf(t, b, r.Cluster)); got != "a"+c.theirs+" a"+c.ours {
				t.Errorf("the backups have %q", got)
			}
		})
	}
}

func lastOf(t *testing.T, b bucket.Bucket, series string) string {
	name, err := Choice{Series: series}.resolve(t.Context(), b)
	must(t, err)
	return name
}

// letters returns the records that a backup has of the first shard.
func letters(t *testing.T, b bucket.Bucket, name string) (all string) {
	t.Helper()
	k, err := Open(t.Context(), b, Choice{Name: name})
	must(t, err)
	p := k.parts[slices.IndexFunc(k.parts, func(p *part) bool { return p.Shard == first })]
	must(t, k.chunks(t.Context(), []*part{p}, new(Progress), func(_ context.Context, _ *part, _ object, batches []stream.Batch) error {
		for _, b := range batches {
			all += string(b[len(b)-1:])
		}
		return nil
	}))
	return all
}

func TestCopiesThatBackUpAtTheSameTimeKeepTheirRecords(t *testing.T) {
	t.Parallel()
	b := bucket.Dir(t.TempDir())
	x, y := twins(t, b)
	passed(t, x.put(first, "x"))
	y.put(first, "y")
	var inner Result
	outer := backUp(t, b, &scripted{Source: x, beforeLocate: func() {
		if inner.Name == "" {
			inner = backUp(t, b, y)
		}
	}})
	if got := letters(t, b, outer.Name) + " " + letters(t, b, inner.Name); got != "ax ay" {
		t.Errorf("the backups have %q", got)
	}
	for _, n := range []*node{x, y} {
		warns(t, backUp(t, b, n), "a copy of its disks backs up here too")
	}
}

func TestClusterThatLostAStreamHasGoneBackInTime(t *testing.T) {
	t.Parallel()
	b := bucket.Dir(t.TempDir())
	x, y := twins(t, b)
	must(t, x.broker.EnsureStream(t.Context(), "new", 1))
	backUp(t, b, withoutNotes{x})
	warns(t, backUp(t, b, withoutNotes{y}), "its metadata is older")
	must(t, y.broker.EnsureStream(t.Context(), "other", 1))
	must(t, y.broker.EnsureStream(t.Context(), "third", 1))
	if r := backUp(t, b, withoutNotes{y}); r.Cluster == clusterOf(r.Cluster) {
		t.Error("another stream with the same id has passed for the lost one")
	}
}

func TestOlderCopyOfTheLocationIsNoticed(t *testing.T) {
	t.Parallel()
	n, b, copied := start(t, t.TempDir()), bucket.Dir(t.TempDir()), bucket.Dir(t.TempDir())
	n.put(first, "a")
	backUp(t, b, n)
	must(t, os.CopyFS(string(copied), os.DirFS(string(b))))
	must(t, os.RemoveAll(string(copied)+"/"+seriesDir)) // earlier releases wrote no labels
	n.put(first, "b")
	newest := backUp(t, b, n)
	must(t, NoteOutcome(t.Context(), n, here.Location, newest, nil, 0))
	r := backUp(t, copied, n)
	if warns(t, r, "lacks the backup "+newest.Name); r.Cluster != newest.Cluster || letters(t, copied, "") != "ab" {
		t.Errorf("the copy continues with %+v", r)
	}
	if labels, err := copied.List(t.Context(), seriesDir); len(labels) != 2 {
		t.Errorf("the labels are %v, %v", labels, err)
	}
}
