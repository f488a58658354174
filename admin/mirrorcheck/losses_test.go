package mirrorcheck

import (
	"slices"
	"testing"
)

func TestReleaseLosses(t *testing.T) {
	for name, c := range map[string]struct {
		problem string
		table   MirrorTable
		want    []string
	}{
		"idle":         {table: MirrorTable{ScannedMs: 30, ComparedMs: 20, ActiveMs: 20}},
		"active":       {table: MirrorTable{ScannedMs: 30, ComparedMs: 20, ActiveMs: 30}, want: []string{"duplicates"}},
		"one scan":     {table: MirrorTable{ScannedMs: 30}, want: []string{"unchecked"}},
		"never copied": {want: []string{"records", "unchecked"}},
		"old":          {table: MirrorTable{ScannedMs: 30, ComparedMs: 20, AgeSeconds: 90}, want: []string{"duplicates", "unchecked"}},
		"no status":    {problem: "down", want: []string{"unchecked"}},
		"before start": {table: MirrorTable{ScannedMs: 30, ComparedMs: 20, BeforeStart: true}, want: []string{"records"}},
		"trimmed":      {table: MirrorTable{ScannedMs: 30, ComparedMs: 20, Trimmed: 5}, want: []string{"records"}},
		"unmirrored":   {table: MirrorTable{ScannedMs: 30, ComparedMs: 20, Unmirrored: []string{"a"}}, want: []string{"streams"}},
	} {
		var got []string
		for _, l := range (&Mirror{Problem: c.problem}).ReleaseLosses(c.table) {
			got = append(got, l.Name)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
