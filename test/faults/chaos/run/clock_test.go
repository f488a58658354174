//go:build linux

package run

import "testing"

// TestSetClocksFits fails if the code has changed where SetClocks edits it.
func TestSetClocksFits(t *testing.T) {
	if _, err := SetClocks.Overlay("../../../..", t.TempDir()); err != nil {
		t.Error(err)
	}
}
