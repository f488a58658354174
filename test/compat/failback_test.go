package compat

import (
	"fmt"
	"strings"
	"testing"
)

// startFailback leaves the stream fenced, and the mirror replaced, which has taken the place of a stream with records.
func (w *work) startFailback(t *testing.T, s *installation) {
	t.Helper()
	s.change(t, "CreateStream", "fenced", m{"ShardCount": 1})
	s.change(t, "CreateStream", "replaced", m{"ShardCount": 1, "Tags": m{"site": "first"}})
	w.put(t, s, "replaced")
	w.replaced = w.written["replaced"]
	delete(w.written, "replaced")
	s.run(t, "stream", "fence", "fenced")
	s.run(t, "stream", "fence", "replaced")
	replace := []string{"mirror", "create", "replaced", "--role", "self", "--source", "source", "--replace"}
	s.run(t, append(replace, s.program().acceptLoss(t, fmt.Sprint("unrelated,", batch), "--discard", fmt.Sprint(batch))...)...)
	s.awaitMirror(t, "replaced")
	// The Raft leader notices a few seconds later. That changes the list, and must not happen between two views.
	s.await(t, func() error {
		if list := string(s.run(t, "stream", "list", "--deleted", "--json")); strings.Contains(list, "awaitsMirror") {
			return fmt.Errorf("the replaced stream still awaits its mirror: %s", list)
		}
		return nil
	})
}

func (s *installation) checkFence(t *testing.T) {
	t.Helper()
	response, _ := s.try(t, admin, kinesis+"PutRecord", m{"StreamName": "fenced", "PartitionKey": "k", "Data": []byte("late")})
	if !strings.Contains(text(response, "message"), "is fenced") {
		t.Errorf("a put into the fenced stream: %v", response)
	}
}

// undoReplacement checks that the replaced stream comes back with its records.
func (w *work) undoReplacement(t *testing.T, s *installation) {
	t.Helper()
	s.awaitFeatureLevel(t)
	s.run(t, "stream", "undelete", "replaced", "--undo-replace", "--accept-loss", "hidden", "--yes")
	sameData(t, "the replaced stream", dataOf(t, s.records(t, "replaced")), w.replaced)
}
