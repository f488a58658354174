package iceberg

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/gateway/delivery/channels/iceberg/manifest"
	pb "shardstream/proto/shardstream/v1"
)

// begun returns an attempt on a table that has one round.
func begun(t *testing.T) (*smallLake, *attempt) {
	l := newLake(t)
	deliver(t, l.sink, counters(1))
	a := must(l.begin(t.Context(), counters(2)))
	return l, must(a, a.alter(t.Context()))
}

// Whoever may write to a table's bucket can replace the channel's manifests. A merge holds thousands of them (D8).
func TestMergeRefusesInflatedManifests(t *testing.T) {
	for size, ok := range map[int]bool{1300: true, 1 << 20: false} {
		_, a := begun(t)
		a.limits.mergeAt = 1
		layout, url := must(a.layout()), a.path("/metadata/%sm.avro", a.ownPrefix())
		file := manifest.DataFile{Path: strings.Repeat("a", size), Rows: 1 << 30}
		for column := range 32 {
			file.Describe(1000+column, 1<<30, make([]byte, 17), make([]byte, 17))
		}
		entry := layout.Added(manifest.Snapshot{}, file)
		content, item, err := layout.Write(url, manifest.Snapshot{}, []manifest.Entry{entry})
		_ = must(must(0, err), a.store.put(t.Context(), url, content))
		if _, _, err := a.merge(t.Context(), layout, nil, []manifest.Manifest{item}); (err == nil) != ok {
			t.Errorf("a file of %d bytes holds a path of %d bytes: got %v", len(content), size, err)
		}
	}
}

// The same holds for the lists of expired snapshots, of which a commit reads a hundred (D8).
func TestExpiryHoldsFewBytesOfPaths(t *testing.T) {
	_, a := begun(t)
	layout := must(a.layout())
	var expired []catalog.Snapshot
	for n := range 20 {
		url, inflated := a.path("/metadata/%d.avro", n), a.path("/%s%d%s", a.ownPrefix(), n, strings.Repeat("a", 1<<20))
		_, item, err := layout.Write(inflated, manifest.Snapshot{}, nil)
		_ = must(must(0, err), a.store.put(t.Context(), url, must(manifest.WriteList(manifest.Snapshot{}, nil, []manifest.Manifest{item}))))
		expired = append(expired, catalog.Snapshot{ManifestList: url})
	}
	if unused := a.unusedAfterExpiry(t.Context(), expired); len(unused) > 0 {
		t.Errorf("got %d paths of 1 MiB", len(unused))
	}
}

// Records that are spread over years make up to one file each, and an entry takes ten times the memory of a DataFile (D8).
func TestManyFilesAreSpreadOverManifests(t *testing.T) {
	l, a := begun(t)
	for n := range 2*fullManifest + 1 {
		a.files = append(a.files, manifest.DataFile{Path: fmt.Sprint(n), Hour: int32(n)})
	}
	a.next = new(pb.ChannelMark)
	commit := new(try)
	_ = must(0, a.prepare(t.Context(), commit, true))
	for _, m := range must(a.store.list(t.Context(), commit.snapshot.ManifestList)) {
		if m.Files() > fullManifest {
			t.Errorf("a manifest has %d files", m.Files())
		}
	}
	// The first round has two files and one manifest.
	if data, metadata := l.files(&commit.snapshot); len(data) != len(a.files)+2 || len(metadata) != len(commit.paths)+1 {
		t.Errorf("%d data files and the metadata %v; a clean-up would delete %v", len(data), metadata, commit.paths)
	}
}
