package text

import "testing"

func TestFormats(t *testing.T) {
	for got, want := range map[string]string{
		Count(0): "0", Count(999): "999", Count(1_234_567): "1,234,567", Count(-123_456): "-123,456",
		Plural(1, "shard"): "1 shard", Plural(2000, "batch"): "2,000 batches", Plural(0, "record"): "0 records",
		Bytes(1023): "1023 B", Bytes(1536): "1.5 KiB", Bytes(100 << 20): "100 MiB", Bytes(5 << 30): "5.0 GiB",
		Time(0): "", Time(1_767_323_045_678): "2026-01-02T03:04:05.678Z",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestPrintable(t *testing.T) {
	for in, want := range map[string]string{
		`{"a":"b\n"} it's`:          `{"a":"b\n"} it's`,
		"Zoë 注文 👩\u200d🚀 \ufffd":    "Zoë 注文 👩\u200d🚀 \ufffd",
		"a\tb\r\n\x00\x7f":          `a\tb\r\n\x00\x7f`,
		"\x1b]0;title\a\x1b[2J":     `\x1b]0;title\a\x1b[2J`,
		"\u009b2J \u202egpj \u2028": `\u009b2J \u202egpj \u2028`,
		"\xff\x9b cut: \xe6\xb3":    `\xff\x9b cut: \xe6\xb3`,
	} {
		if got := Printable([]byte(in)); got != want {
			t.Errorf("%q: %s, want %s", in, got, want)
		}
	}
}
