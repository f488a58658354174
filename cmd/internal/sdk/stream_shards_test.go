package sdk

import (
	"fmt"
	"testing"
)

func TestScaleSteps(t *testing.T) {
	for counts, want := range map[[2]int32]string{{1, 9}: "[2 4 8 9]", {9, 1}: "[5 3 2 1]", {4, 4}: "[4]", {7, 3}: "[4 3]", {4, 8}: "[8]"} {
		if got := fmt.Sprint(scaleSteps(counts[0], counts[1])); got != want {
			t.Errorf("%v: got %s, want %s", counts, got, want)
		}
	}
}
