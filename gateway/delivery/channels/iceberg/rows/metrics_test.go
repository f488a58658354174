package rows

import (
	"fmt"
	"strings"
	"testing"
)

func TestMetrics(t *testing.T) {
	const text, decimal, binary = `{"type":"string"}`, `{"type":"number","multipleOf":1}`, `{"type":"string","format":"byte"}`
	a15 := strings.Repeat("a", 15)
	for _, c := range []struct {
		field, values string
		nulls         int64
		lower, upper  string // "?" means unknown
	}{
		{text, `null null`, 2, "?", "?"},
		{text, `"b" null "" "é"`, 1, "", "é"},
		{text, `"` + a15 + `b"`, 0, a15 + "b", a15 + "b"},
		{text, `"` + a15 + `b" "` + a15 + `bzz"`, 0, a15 + "b", a15 + "c"},
		{text, `"` + a15 + `é"`, 0, a15, a15[1:] + "b"},
		{text, `"` + a15[2:] + `\ud7ffz"`, 0, a15[2:] + "\ud7ff", a15[3:] + "b"},
		{text, `"` + strings.Repeat("\U0010ffff", 5) + `"`, 0, strings.Repeat("\U0010ffff", 4), "?"},
		{binary, `"Af//////////////////////"`, 0, "\x01" + strings.Repeat("\xff", 15), "\x02"},
		{binary, `"////////////////////////"`, 0, strings.Repeat("\xff", 16), "?"},
		{decimal, `0 128 -129 5`, 0, "\xff\x7f", "\x00\x80"},
		{decimal, `-1 0`, 0, "\xff", "\x00"},
		{`{"type":"boolean"}`, `true false`, 0, "\x00", "\x01"},
		{`{"type":"integer","maximum":9}`, `1 -2`, 0, "\xfe\xff\xff\xff", "\x01\x00\x00\x00"},
		{`{"type":"integer"}`, `-1 256`, 0, strings.Repeat("\xff", 8), "\x00\x01\x00\x00\x00\x00\x00\x00"},
		{`{"type":"number"}`, `0 -0.0 0`, 0, "\x00\x00\x00\x00\x00\x00\x00\x80", strings.Repeat("\x00", 8)},
		{`{"type":"string","format":"uuid"}`, `"f81d4fae-7dec-11d0-a765-00a0c91e6bf6"`, 0, "?", "?"},
	} {
		converter := NewConverter(withField(t, c.field), false)
		file := converter.NewFile("NONE")
		for value := range strings.FieldsSeq(c.values) {
			data := record(value)
			if row, p := converter.Convert(data); p != nil || file.Add(row) != nil {
				t.Fatal(value, p)
			}
			clear(data) // the file must not keep it
		}
		show := func(bound []byte) string {
			if bound == nil {
				return "?"
			}
			return string(bound)
		}
		if m := file.Metrics()[1]; m.Column != 1 || m.Nulls != c.nulls || show(m.Lower) != c.lower || show(m.Upper) != c.upper {
			t.Errorf("%s: got %d nulls and %q to %q, want %d and %q to %q", c.values, m.Nulls, show(m.Lower), show(m.Upper), c.nulls, c.lower, c.upper)
		}
	}
}

func TestMetricsOfWideTable(t *testing.T) {
	fields := `"list":{"type":"array"},`
	for i := range 2 * maxMetrics {
		fields += fmt.Sprintf(`"f%d":{},`, i)
	}
	s := compile(t, `{"properties":{`+fields+`"at":{"type":"string","format":"date-time"}}}`)
	if m := NewConverter(s, false).NewFile("NONE").Metrics(); len(m) != maxMetrics || m[0].Column != s.Partition.ID || m[1].Column != 2 {
		t.Errorf("got %v", m)
	}
}
