package compat

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// startMirrors leaves two mirrors of the stream source, which has a split. The mirror copy is encrypted
// and still runs. The mirror moved is promoted, and has records of its own.
func (w *work) startMirrors(t *testing.T, s *site) {
	t.Helper()
	s.change(t, "CreateStream", "source", m{"ShardCount": 1})
	w.put(t, s, "source")
	s.run(t, "mirror", "create", "copy", "--role", "self", "--source", "source", "--kms-key", "alias/second")
	s.run(t, "mirror", "create", "moved", "--role", "self", "--source", "source")
	s.split(t, "source")
	w.put(t, s, "source")
	s.awaitMirror(t, "copy")
	s.awaitMirror(t, "moved")
	promote := []string{"mirror", "promote", "moved", "--force", "--yes"}
	if strings.Contains(string(s.run(t, "mirror", "promote", "--help")), "--new-shards") { // release 1.1.0 always closes the shards
		promote = append(promote, "--new-shards")
	}
	s.run(t, promote...)
	w.written["moved"] = slices.Clone(w.written["source"])
	w.put(t, s, "moved")
}

// awaitMirror checks that a mirror catches up, and then has the records of the stream source with their numbers and times.
func (s *site) awaitMirror(t *testing.T, name string) {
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
