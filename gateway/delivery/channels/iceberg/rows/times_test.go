package rows

import (
	"strings"
	"testing"
)

func TestSpellingsOfTimes(t *testing.T) {
	const (
		notATime    = `SCHEMA_MISMATCH: field "x" is not a date and time of the form 2026-01-31T12:00:00Z`
		notUnixTime = `SCHEMA_MISMATCH: field "x" is a number, but not a Unix time with 10 digits`
	)
	c := NewConverter(withField(t, `{"type":"string","format":"date-time"}`), false)
	for want, spellings := range map[string][]string{
		"1769860800000000": {
			`"2026-01-31T12:00:00"`, `"2026-01-31 12:00:00"`, `"2026-01-31T12:00"`, `"2026-01-31T12:00Z"`, `"2026-01-31 12:00:00 UTC"`,
			`"2026-01-31T13:00:00+0100"`, `"2026-01-31 13:00:00+01"`, `"2026-01-31 06:30:00 -0530"`, `"2026-01-31T13:00+01:00[Europe/Paris]"`,
			`1769860800`, `1769860800000`, `1769860800000000`, `1769860800000000999`, `1769860800.0`, `1.7698608E9`, `"1769860800000"`,
		},
		"1769860800123456": {
			`"2026-01-31T12:00:00.123456"`, `"2026-01-31 12:00:00,123456"`, `"2026-01-31T13:00:00.1234567+0100"`, `1769860800.1234567`, `1769860800123.456`,
		},
		notATime: {
			`"2026-01-31"`, `"01/02/2026 12:00:00"`, `"2026-01-31 12:00:00 CET"`, `"2026-01-31 01:00:00 PM"`, `"2026-01-31T12:00:00+1"`, `""`,
			`"2026-01-31T12:00:00[Europe/Paris]"`, `"2026-01-31T25:00"`, `"1769860800 "`, `true`, `"2026-01-31T12:00:00` + strings.Repeat("0", 100) + `"`,
		},
		notUnixTime: {`0`, `20260131`, `"20260131120000"`, `176986080000`, `-176986080`, `-1769860800`, `1e999`, `1e300`},
	} {
		for _, x := range spellings {
			if got := show(c.Convert(record(x))); !strings.HasPrefix(got, want) {
				t.Errorf("%s: got %s, want %s", x, got, want)
			}
		}
	}
}
