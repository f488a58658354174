package mirrorcheck

import "testing"

func TestTrimmedRecordsAreALossUnlessTheyAreUsual(t *testing.T) {
	for trimmed, isLoss := range map[TrimmedRecords]bool{
		{Records: 1, Kept: 99}:                       true,
		{Records: 20, Kept: 80, SourceDeletes: true}: false,
		{Records: 21, Kept: 79, SourceDeletes: true}: true,
		{Records: 100, Deliberate: true}:             false,
	} {
		check := SourceCheck{Trimmed: trimmed}
		if losses, notes := check.Losses(), check.Notes(); (len(losses) == 1) != isLoss || len(losses)+len(notes) != 1 {
			t.Errorf("%+v: got the losses %q and the notes %q", trimmed, losses, notes)
		}
	}
}
