package saboteur

import "testing"

// TestEditsFit fails if the code has changed where a saboteur edits it.
func TestEditsFit(t *testing.T) {
	for _, s := range All() {
		if _, err := s.Overlay("../../../..", t.TempDir()); err != nil {
			t.Error(err)
		}
	}
}
