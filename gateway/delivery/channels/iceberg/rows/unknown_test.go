package rows

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"shardstream/internal/columns"
	"shardstream/test/harness/testkit"
)

// tally returns a function that converts a record with these further fields, and adds it to u.
func tally(t *testing.T, u *UnknownFields) func(fields string) {
	s, err := columns.Compile(`{"properties":{"at":{"type":"string","format":"date-time"},"any":{},"map":{"type":"object"},
		"list":{"type":"array","items":{"properties":{"known":{}},"shardstream:ignore":["debug"]}},
		"open":{"properties":{"known":{}},"shardstream:ignore":["*"]}}}`, "at")
	testkit.Must(t, err)
	c := NewConverter(s, false)
	return func(fields string) {
		row, problem := c.Convert([]byte(`{"at":"2026-01-01T00:00:00Z",` + fields + `}`))
		if problem != nil {
			t.Fatal(problem)
		}
		u.Add(row)
	}
}

func TestUnknownFieldsAreCountedAndNamed(t *testing.T) {
	var u UnknownFields
	add := tally(t, &u)
	add(`"any":{"a":1},"map":{"b":1},"list":[{"known":1}]`)
	add(`"n\u0065w":{"c":1},"list":[{"new":1},{"new":2}]`)
	if got, want := u.Names(), []string{"list.element.new", "new"}; u.Count != 3 || !slices.Equal(got, want) {
		t.Errorf("got %d values of %q, want 3 of %q", u.Count, got, want)
	}
}

func TestIgnoredFieldsAreNotCounted(t *testing.T) {
	var u UnknownFields
	tally(t, &u)(`"debug":1,"list":[{"debug":1,"new":1}],"open":{"a":1,"b":1}`)
	if got, want := u.Names(), []string{"debug", "list.element.new"}; u.Count != 2 || !slices.Equal(got, want) {
		t.Errorf("got %d values of %q, want 2 of %q", u.Count, got, want)
	}
}

func TestAMillionUnknownNamesTakeBoundedMemory(t *testing.T) {
	var u UnknownFields
	add := tally(t, &u)
	for record := range 20_000 {
		var fields strings.Builder
		for i := range 50 {
			fmt.Fprintf(&fields, `"f%d":0,`, 50*record+i)
		}
		add(fields.String() + `"campaign":0`)
		if len(u.counts) > maxTallied {
			t.Fatalf("the tally has %d names", len(u.counts))
		}
	}
	add(`"x` + strings.Repeat("é", 100_000) + `":0`)
	names := u.Names()
	if size := len(strings.Join(names, "")); u.Count != 1_020_001 || names[0] != "campaign" || size > maxTallied*maxNameBytes {
		t.Errorf("got %d values, %d bytes of names, and first %q", u.Count, size, names[0])
	}
}
