package backup

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"shardstream/internal/bucket"
	"shardstream/metadata"
)

func TestNotesHaveNoSecretsAndABoundedSize(t *testing.T) {
	for _, c := range [][3]string{
		{"s3://bucket/prefix/", "", "s3://bucket/prefix"},
		{"s3://key:se/cret@bucket/prefix?token=secret", "https://key:secret@minio:9000/?secret", "s3://bucket/prefix at minio:9000"},
		{"/mnt//backups/\n\xff/", "", "/mnt/backups/ \ufffd"},
	} {
		if got := LocationName(c[0], c[1]); got != c[2] {
			t.Errorf("%q is named %q, want %q", c[0], got, c[2])
		}
	}
	long := "/" + strings.Repeat("ä", maxLocation)
	if x, y := LocationName(long+"x", ""), LocationName(long+"y", ""); x == y || len(x) > maxLocation || !utf8.ValidString(x) {
		t.Errorf("got %q and %q", x, y)
	}
}

func TestOutcomesReachTheCluster(t *testing.T) {
	t.Parallel()
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	_, err := Create(t.Context(), b, n, Options{Location: "here", DryRun: true}, new(Progress))
	if must(t, err); len(n.view().Cluster.Backups) > 0 {
		t.Error("a dry run has left a note")
	}
	must(t, NoteOutcome(t.Context(), n, "here", backUp(t, b, n), nil, time.Hour))
	stopped, stop := context.WithCancel(t.Context())
	stop()
	must(t, NoteOutcome(stopped, n, "here", Result{}, errors.New("can't reach https://me:secret@host/"+strings.Repeat("x", 5000)), time.Hour))
	if note := metadata.BackupNote(n.view().Cluster, "here"); note.GetCompletedMs() == 0 || !strings.HasPrefix(note.Outcome.Problem, "can't reach https://host/") {
		t.Errorf("the note is %v", note)
	}
	backUp(t, b, n)
	if notes := restore(t, b, "", time.Time{}).view().Cluster.GetBackups(); len(notes) > 0 {
		t.Errorf("the restored cluster has inherited %v", notes)
	}

	fails(t, Forget(t.Context(), n, "there"), `it knows ["here"]`)
	must(t, Forget(t.Context(), n, "here"))
	if notes := n.view().Cluster.GetBackups(); len(notes) > 0 {
		t.Errorf("the cluster still has %v", notes)
	}
	warns(t, backUp(t, b, n), "") // the cluster still knows its own backups
}
