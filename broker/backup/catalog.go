package backup

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"shardstream/internal/bucket"
	"shardstream/metadata"
)

// This file lists the backups of a bucket, groups them by the cluster that made them, and chooses one for a
// restore. A label is an empty object that names a backup's series, so that a listing need not read manifests.

var seriesName = regexp.MustCompile(`^[0-9a-f-]{36}(\.[0-9a-f]{8})?$`)

// IsSeries reports whether a text can be the name of a series.
func IsSeries(name string) bool { return seriesName.MatchString(name) }

// clusterOf returns the id of the cluster that writes a series.
func clusterOf(series string) string {
	id, _, _ := strings.Cut(series, ".")
	return id
}

// series is the backups that one cluster has in a bucket.
type series struct {
	Lineage
	names []string // the oldest first; never empty
	// last is the last backup, and view its metadata. Both are nil if its manifest is lost.
	last *manifest
	view *metadata.View
}

func (s *series) lastName() string { return s.names[len(s.names)-1] }

// catalog describes the backups of a bucket, or some of them.
type catalog struct {
	names      []string                   // the oldest first
	seriesOf   map[string]string          // by name; lacks the lost manifests that have no label
	labels     map[string][]bucket.Object // by series; some may have outlived their manifest
	series     []*series                  // by their first backup
	unlabelled []string
}

// Names returns the names of a bucket's backups, the oldest first. A name is the backup's time.
func Names(ctx context.Context, b bucket.Bucket) ([]string, error) {
	manifests, err := b.List(ctx, manifestsDir)
	return namesIn(manifests), err
}

func namesIn(manifests []bucket.Object) (names []string) {
	for _, o := range manifests {
		if name := strings.TrimPrefix(o.Key, manifestsDir); !TimeOf(name).IsZero() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// newCatalog assigns backups to their series. It reads only the manifests that have no label.
func newCatalog(ctx context.Context, b bucket.Bucket, names []string, labels []bucket.Object) (*catalog, error) {
	c := &catalog{names: names, seriesOf: make(map[string]string), labels: make(map[string][]bucket.Object)}
	for _, o := range labels {
		if series, name, ok := strings.Cut(strings.TrimPrefix(o.Key, seriesDir), "/"); ok && !TimeOf(name).IsZero() {
			c.seriesOf[name], c.labels[series] = series, append(c.labels[series], o)
		}
	}
	var mu sync.Mutex
	unknown := slices.DeleteFunc(slices.Clone(c.names), func(name string) bool { return c.seriesOf[name] != "" })
	err := each(ctx, unknown, func(ctx context.Context, name string) error {
		m, err := readManifest(ctx, b, name)
		if err != nil {
			return unlessLost(err)
		}
		mu.Lock()
		defer mu.Unlock()
		c.seriesOf[name], c.unlabelled = m.Cluster, append(c.unlabelled, name)
		return nil
	})
	for _, name := range c.names {
		if id := c.seriesOf[name]; id != "" {
			c.add(id, name)
		}
	}
	return c, err
}

// readNames returns a catalog of all backups, without the series' last manifests.
func readNames(ctx context.Context, b bucket.Bucket) (*catalog, error) {
	labels, err := b.List(ctx, seriesDir)
	if err != nil {
		return nil, err
	}
	names, err := Names(ctx, b)
	if err != nil {
		return nil, err
	}
	return newCatalog(ctx, b, names, labels)
}

// readCatalog returns a catalog of all backups.
func readCatalog(ctx context.Context, b bucket.Bucket) (*catalog, error) {
	c, err := readNames(ctx, b)
	if err != nil {
		return nil, err
	}
	return c, c.readLast(ctx, b)
}

// readLast reads the last manifest of each series.
func (c *catalog) readLast(ctx context.Context, b bucket.Bucket) error {
	return each(ctx, c.series, func(ctx context.Context, s *series) (err error) {
		if s.last, err = readManifest(ctx, b, s.lastName()); err != nil {
			return unlessLost(err)
		}
		if _, s.view, err = s.last.state(); err == nil {
			s.Lineage = lineageOf(s.Cluster, s.view.Cluster)
		}
		return err
	})
}

func unlessLost(err error) error {
	if isLost(err) {
		return nil
	}
	return err
}

// add appends a backup to the series with an ID, which it creates if necessary.
func (c *catalog) add(id, name string) {
	s := c.find(id)
	if s == nil {
		s = &series{Lineage: Lineage{Cluster: id}}
		c.series = append(c.series, s)
	}
	s.names = append(s.names, name)
}

func (c *catalog) find(id string) *series {
	if i := slices.IndexFunc(c.series, func(s *series) bool { return s.Cluster == id }); i >= 0 {
		return c.series[i]
	}
	return nil
}

// addLabels labels the backups of earlier releases, so that the next run need not read their manifests.
func (c *catalog) addLabels(ctx context.Context, b bucket.Bucket) error {
	return each(ctx, c.unlabelled, func(ctx context.Context, name string) error {
		return b.Put(ctx, labelOf(c.seriesOf[name], name), nil)
	})
}

// Choice selects a backup. If it has no name, it selects the first backup that reaches Until, or else
// the newest.
type Choice struct {
	Name   string
	Series string // may be empty if the bucket has only one series
	Until  time.Time
}

// resolve returns the name of the chosen backup. It refuses to choose between several series. Its last line turns the index -1,
// which means that no backup reaches Until, into that of the newest backup.
func (o Choice) resolve(ctx context.Context, b bucket.Bucket) (string, error) {
	names, err := Names(ctx, b)
	switch {
	case err != nil:
		return "", err
	case len(names) == 0:
		return "", errors.New("there is no backup at this location")
	case o.Name != "" && !slices.Contains(names, o.Name):
		return "", fmt.Errorf("there is no backup %s: see 'shardstream restore --list'", o.Name)
	case o.Name != "" && o.Series == "":
		return o.Name, nil
	}
	all, err := readCatalog(ctx, b)
	if err != nil {
		return "", err
	}
	if s := all.find(o.Series); s != nil {
		names = s.names
	} else if o.Series != "" {
		return "", errNoSeries(o.Series)
	} else if len(all.series) > 1 {
		// Nothing tells a cluster that has replaced another one from a test of its restore.
		var list strings.Builder
		for _, s := range all.series {
			fmt.Fprintf(&list, "\n  the last backup is %s for cluster %s", s.lastName(), s.Lineage)
		}
		return "", fmt.Errorf("%d clusters have backups here, and each may have records that the others lack: choose with --from-cluster ID or --backup NAME%s", len(all.series), &list)
	}
	if o.Name != "" {
		if !slices.Contains(names, o.Name) {
			return "", fmt.Errorf("the backup %s is not of cluster %s: see 'shardstream restore --list --long'", o.Name, o.Series)
		}
		return o.Name, nil
	}
	i := slices.IndexFunc(names, func(n string) bool { return !o.Until.IsZero() && !TimeOf(n).Before(o.Until) })
	return names[(i+len(names))%len(names)], nil
}

func errNoSeries(id string) error {
	return fmt.Errorf("there is no backup of cluster %s: see 'shardstream restore --list --long'", id)
}

// Entry is a backup in a list.
type Entry struct {
	Name string `json:"name"`
	Lineage
	Problem string `json:"problem,omitempty"` // "incomplete" or "unreadable"
	Level   uint32 `json:"level,omitempty"`   // of the metadata; 0 if that is unreadable
}

// List describes the backups of a series, or all backups if series is empty. The oldest comes first.
func List(ctx context.Context, b bucket.Bucket, series string) ([]Entry, error) {
	all, err := readCatalog(ctx, b)
	if err != nil {
		return nil, err
	}
	names := all.names
	if s := all.find(series); s != nil {
		names = s.names
	} else if series != "" {
		return nil, errNoSeries(series)
	}
	entries, pending := make([]Entry, len(names)), make([]*Entry, len(names))
	for i, name := range names {
		entries[i].Name, pending[i] = name, &entries[i]
		if s := all.find(all.seriesOf[name]); s != nil {
			entries[i].Lineage = s.Lineage
		}
	}
	return entries, each(ctx, pending, func(ctx context.Context, e *Entry) error {
		m, err := readManifest(ctx, b, e.Name)
		if err != nil {
			e.Problem = "unreadable"
			return unlessLost(err)
		}
		if len(m.omissions()) > 0 {
			e.Problem = "incomplete"
		}
		if _, view, err := m.state(); err == nil {
			e.Level = metadata.LevelOf(view.Brokers)
		}
		return nil
	})
}
