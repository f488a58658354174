package lag

import (
	"strings"
	"testing"

	"shardstream/internal/ownstore/assignments"
)

func TestRefusalOfTheStoreIsTheMappingsTrouble(t *testing.T) {
	w := newWorld(t)
	w.addMapping("m")
	w.must(w.Assignments().Leave(t.Context(), "g"))
	w.must(w.Assignments().Offer(t.Context(), "other", assignments.Offer{Refusals: map[string]string{"m": "no room"}}))
	n := w.measured("m")
	if len(n.Troubles) != 1 || !strings.Contains(n.Troubles[0].What, "no room") || !strings.HasPrefix(n.LastResult(), "PROBLEM") {
		t.Errorf("got %+v and %q", n.Troubles, n.LastResult())
	}
}
