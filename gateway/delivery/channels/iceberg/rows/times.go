package rows

import (
	"bytes"
	"strconv"
	"time"

	"github.com/parquet-go/parquet-go"

	"shardstream/internal/jsonscan"
)

const (
	dayMicros = 86400e6
	// Python and many databases can't read a table that has a time outside the years 1 to 9999.
	firstSecond, lastSecond = -62135596800, 253402300799
)

// isNumber reports whether text is a JSON number without space around it.
func isNumber(text []byte) bool {
	return jsonscan.IsNumber(text) && text[len(text)-1] > ' ' && jsonscan.Valid(text)
}

// timestamp converts the text of a string or of a number.
func timestamp(text []byte) (v parquet.Value, complaint string) {
	if isNumber(text) {
		micros, ok := parseUnixTime(text)
		return parquet.Int64Value(micros), unless(ok, "is a number, but not a Unix time with 10 digits (seconds), 13 (milliseconds), 16 or 19")
	}
	micros, ok := parseDateTime(text)
	return parquet.Int64Value(micros), unless(ok, "is not a date and time of the form 2026-01-31T12:00:00Z, in the years 1 to 9999")
}

// parseUnixTime parses a JSON number as a Unix time. The count of its integer digits shows the unit, which works for the years
// 2001 to 2286. It refuses other numbers, such as 20260131, because they are ambiguous. In each unit, the first 10 digits are
// the seconds, so the first 16 digits, padded with zeros, are the microseconds.
func parseUnixTime(number []byte) (micros int64, ok bool) {
	if bytes.ContainsAny(number, "eE") { // Java prints its doubles this way
		x, _ := strconv.ParseFloat(string(number), 64) // an overflow gives +Inf, which has too few digits
		number = strconv.AppendFloat(nil, x, 'f', -1, 64)
	}
	whole, fraction, _ := bytes.Cut(number, []byte("."))
	n := len(whole)
	showsUnit := n == 10 || n == 13 || n == 16 || n == 19 // seconds, milliseconds, microseconds or nanoseconds
	if number[0] == '-' || !showsUnit {
		return 0, false
	}
	digits := []byte("0000000000000000")
	copy(digits[copy(digits, whole):], fraction)
	micros, err := strconv.ParseInt(string(digits), 10, 64)
	return micros, err == nil
}

// parseDateTime parses RFC 3339, and what languages and databases print instead. A time without a zone is
// in UTC, because all gateways must make the same row.
func parseDateTime(text []byte) (micros int64, ok bool) {
	const minutes = len("2006-01-02T15:04")
	if len(text) < minutes {
		return 0, false
	}
	zone := bytes.TrimLeft(text[minutes:], "0123456789:.,")
	clock, rest := text[:len(text)-len(zone)], make([]byte, 0, 16)
	if len(clock) == minutes {
		rest = append(rest, ":00"...)
	}
	zone = bytes.TrimPrefix(zone, []byte(" "))
	if i := bytes.IndexByte(zone, '['); i > 0 && zone[len(zone)-1] == ']' { // Java adds the zone's name to its offset
		zone = zone[:i]
	}
	switch {
	case len(zone) == 0 || string(zone) == "UTC":
		rest = append(rest, 'Z')
	case len(zone) == len("+01"):
		rest = append(append(rest, zone...), ":00"...)
	case len(zone) == len("+0100"):
		rest = append(rest, zone[0], zone[1], zone[2], ':', zone[3], zone[4])
	default:
		rest = append(rest, zone...)
	}
	return parseTime("", clock, string(rest))
}

// parseTime parses the RFC 3339 date-time that its arguments make together.
func parseTime(before string, text []byte, after string) (micros int64, ok bool) {
	const size = 64
	if len(before)+len(text)+len(after) > size {
		return 0, false
	}
	b := append(append(append(make([]byte, 0, size), before...), text...), after...)
	if len(b) < len("2006-01-02T15:04:05Z") {
		return 0, false
	}
	// RFC 3339 allows these forms, but package time does not.
	if b[10] == 't' || b[10] == ' ' {
		b[10] = 'T'
	}
	if b[len(b)-1] == 'z' {
		b[len(b)-1] = 'Z'
	}
	if string(b[16:19]) == ":60" {
		copy(b[16:], ":59")
	}
	var t time.Time
	err := t.UnmarshalText(b)
	return t.UnixMicro(), err == nil && t.Unix() >= firstSecond && t.Unix() <= lastSecond
}
