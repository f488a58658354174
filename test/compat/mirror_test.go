package compat

import (
	"reflect"
	"slices"
	"syscall"
	"testing"
)

// startMirrors leaves two mirrors of the stream source, which has a split and a merge. The mirror copy is encrypted
// and still runs. The mirror moved is promoted, and has records of its own.
func (w *work) startMirrors(t *testing.T, s *installation) {
	t.Helper()
	s.change(t, "CreateStream", "source", m{"ShardCount": 1})
	w.put(t, s, "source")
	s.run(t, "mirror", "create", "copy", "--role", "self", "--source", "source", "--kms-key", "alias/second")
	s.run(t, "mirror", "create", "moved", "--role", "self", "--source", "source")
	s.split(t, "source")
	w.put(t, s, "source")
	s.change(t, "MergeShards", "source", m{"ShardToMerge": shardID(1), "AdjacentShardToMerge": shardID(2)})
	w.put(t, s, "source")
	s.awaitMirror(t, "copy")
	s.awaitMirror(t, "moved")
	s.run(t, append([]string{"mirror", "promote", "moved", "--force"}, s.program().acceptLoss(t, "unfenced", "--yes")...)...)
	w.written["moved"] = slices.Clone(w.written["source"])
	w.put(t, s, "moved")
}

// awaitMirror checks that a mirror catches up, and then has the records of the stream source with their numbers and times.
func (s *installation) awaitMirror(t *testing.T, name string) {
	t.Helper()
	s.run(t, "mirror", "status", name, "--wait")
	got, want := s.records(t, name), s.records(t, "source")
	for _, r := range slices.Concat(got, want) {
		delete(r.(m), "EncryptionType")
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the %d records of the mirror %s are not the %d of its source", len(got), name, len(want))
	}
}

// breakMirror creates the mirror copy, and breaks it by giving the name of its source to a new stream.
func (w *work) breakMirror(t *testing.T, s *installation) {
	t.Helper()
	s.change(t, "CreateStream", "source", m{"ShardCount": 1})
	w.put(t, s, "source")
	s.run(t, "mirror", "create", "copy", "--role", "self", "--source", "source")
	s.awaitMirror(t, "copy")
	s.run(t, "stream", "delete", "source", "--yes")
	s.run(t, "stream", "create", "source", "--shards", "1")
	s.awaitField(t, "state", "BROKEN", "mirror", "status", "copy")
}

// resumeBrokenMirror lets a release break a mirror. Once the source is back, the program under test must resume the copy.
func resumeBrokenMirror(t *testing.T, s *installation) {
	s.start(t, s.program())
	w := newWork()
	w.breakMirror(t, s)
	original := text(list(s.json(t, "stream", "list", "--deleted"), "streams")[0], "id")
	s.run(t, "stream", "delete", "source", "--yes")
	s.run(t, "stream", "undelete", "source", "--id", original)
	s.stop(t, syscall.SIGKILL)

	s.start(t, today)
	s.awaitFeatureLevel(t)
	w.put(t, s, "source")
	s.run(t, "mirror", "update", "copy", "--resume")
	s.awaitMirror(t, "copy")
}
