package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// atLevel is a cluster that seems to have another feature level.
type atLevel struct {
	Source
	level uint32
}

func (s atLevel) Metadata(ctx context.Context) (*metadata.View, error) {
	v, err := s.Source.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	changed := *v
	changed.Brokers = []*pb.Broker{{NodeId: "n", FeatureLevel: s.level}}
	return &changed, nil
}

func TestNoReleaseRestoresALevelThatItDoesNotKnow(t *testing.T) {
	n := start(t, t.TempDir())
	for _, level := range []uint32{metadata.MinLevel, metadata.FeatureLevel, metadata.FeatureLevel + 1} {
		b := bucket.Dir(t.TempDir())
		name, _ := create(t, b, atLevel{n, level})
		m, err := readManifest(t.Context(), b, name)
		must(t, err)
		entries, err := List(t.Context(), b, "")
		must(t, err)
		if m.Format != formatVersion || m.Packed != (level >= packLevel) || entries[0].Level != level {
			t.Errorf("level %d: got format %d and %+v", level, m.Format, entries)
		}
		_, err = Open(t.Context(), b, Choice{})
		if level > metadata.FeatureLevel {
			fails(t, err, fmt.Sprint("has metadata level ", level))
		} else {
			must(t, err)
		}
	}
}

func TestHeldUpgradeWritesNoPacks(t *testing.T) {
	t.Parallel()
	s, b := newSynthetic(t, 2), newMemory()
	for range 3 {
		s.grow()
		backUp(t, b, atLevel{s, metadata.MinLevel})
	}
	objects := b.find(recordsDir, "", 100)
	if len(objects) != 9 || slices.ContainsFunc(objects, func(o stored) bool { return strings.Contains(o.Key, "packs") }) {
		t.Errorf("the location has %v", describeAll(objects))
	}
}

func TestStatusNotesABackupByAnOlderRelease(t *testing.T) {
	n := start(t, t.TempDir())
	expect := func(noted bool) {
		t.Helper()
		n.view()
		n.Cluster.view.AskNodes(t.Context(), &pb.NodeStatusRequest{})
		if got := fmt.Sprint(health.Examine(n.Cluster.view).Findings); strings.Contains(got, "an older release") != noted {
			t.Errorf("want a note: %t, got %s", noted, got)
		}
	}
	old := &pb.NoteBackup{Location: "here", Step: &pb.NoteBackup_Outcome{Outcome: &pb.BackupOutcome{}}}
	_, err := n.broker.Cluster().Propose(t.Context(), &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_NoteBackup{NoteBackup: old}}})
	must(t, err)
	expect(true)
	must(t, NoteOutcome(t.Context(), n, "here", Result{}, nil, 0))
	expect(false)
}
