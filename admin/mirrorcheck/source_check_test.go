package mirrorcheck

import "testing"

func TestTrimmedRecordsWarnUnlessTheyAreUsual(t *testing.T) {
	for trimmed, warns := range map[TrimmedRecords]bool{
		{Records: 1, Kept: 99}:                       true,
		{Records: 20, Kept: 80, SourceDeletes: true}: false,
		{Records: 21, Kept: 79, SourceDeletes: true}: true,
		{Records: 100, Deliberate: true}:             false,
	} {
		check := SourceCheck{Trimmed: trimmed}
		if warnings, notes := check.Warnings(), check.Notes(); (len(warnings) == 1) != warns || len(warnings)+len(notes) != 1 {
			t.Errorf("%+v: got the warnings %q and the notes %q", trimmed, warnings, notes)
		}
	}
}
