package values

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/lazy"
)

const timeForms = `a time like 2026-01-31T12:00:00Z, "2026-01-31 12:00", 2026-01-31, 1769860800 or 10m (ago)`

var (
	errTime    = errors.New("want " + timeForms)
	errInstant = errors.New(`want a time like 2027-01-31T12:00:00Z, "2027-01-31 12:00" or 2027-01-31`)
)

// minBareUnixTime is in 2001. A smaller number without a unit is more likely an offset or an age than a Unix time.
const minBareUnixTime = 1e9

// Time reads an Instant in now's zone, now, today, yesterday, a time of today such as 14:30, or a duration before now:
// 10m, -10m or "10m ago".
func Time(s string, now time.Time) (time.Time, error) {
	s = strings.TrimSpace(s)
	t, err := Instant(s, now.Location())
	_, notNumber := strconv.ParseFloat(s, 64)
	isBareNumber := err == nil && notNumber == nil
	if isBareNumber && t.UnixMilli() > 0 && t.Unix() < minBareUnixTime {
		return time.Time{}, fmt.Errorf("this is a Unix time in %d, not an offset: write %ss for an age, or @%[2]s for that time", t.UTC().Year(), s)
	}
	if err != errInstant {
		return t, err
	}
	if timeOfDay().MatchString(s) {
		return Instant(now.Format(time.DateOnly)+" "+s, now.Location())
	}
	year, month, day := now.Date()
	switch strings.ToLower(s) {
	case "now":
		return now, nil
	case "today":
		return time.Date(year, month, day, 0, 0, 0, 0, now.Location()), nil
	case "yesterday":
		return time.Date(year, month, day-1, 0, 0, 0, 0, now.Location()), nil
	}
	if ago := len(s) - len("ago"); ago > 0 && strings.EqualFold(s[ago:], "ago") {
		s = s[:ago]
	}
	d, err := Duration(strings.TrimPrefix(s, "-"))
	if err == errMonths {
		return time.Time{}, err
	}
	if err != nil || d < 0 || strings.HasPrefix(s, "+") {
		return time.Time{}, errTime
	}
	return now.Add(-d), nil
}

// IsDay reports whether a valid Time names a whole day. As the end of a range, it could mean the day's start or its end.
func IsDay(s string) bool {
	s = strings.ToUpper(strings.TrimSpace(s))
	m := dateForm().FindStringSubmatch(s)
	return (m != nil && m[4] == "") || s == "TODAY" || s == "YESTERDAY"
}

// Instant reads a date with or without a time and a zone, or Unix seconds or milliseconds.
// A time without a zone is in the given zone.
func Instant(s string, zone *time.Location) (time.Time, error) {
	s = strings.TrimSpace(s)
	if t, err := time.Parse(time.RFC3339, s); err == nil {
		return t, nil
	}
	if m := dateForm().FindStringSubmatch(strings.ToUpper(s)); m != nil {
		return date(m[1:], zone)
	}
	number, marked := strings.CutPrefix(strings.ReplaceAll(s, "_", ""), "@")
	n, err := strconv.ParseFloat(number, 64)
	if err != nil || n < 0 {
		return time.Time{}, errInstant
	}
	if reading := asDate(s); reading != "" && !marked {
		return time.Time{}, fmt.Errorf("this can be a date or a Unix time: write %s for the date, or @%s for the Unix time", reading, s)
	}
	return unix(number, n)
}

var (
	dateForm = lazy.Regexp(`^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:(?:T| +)(\d\d?):(\d\d)(?::(\d\d)([.,]\d+)?)?)?` +
		` *(?:(Z|UTC|GMT)|([+-]\d\d):?(\d\d)?(?: [A-Z]+)?)?$`)
	timeOfDay = lazy.Regexp(`^\d\d?:\d\d(:\d\d)?$`)
)

// date returns the time for the groups of dateForm.
func date(m []string, zone *time.Location) (time.Time, error) {
	two := func(s string) string { return "00"[len(s):] + s }
	wall := m[0] + "-" + two(m[1]) + "-" + two(m[2]) + "T" + two(m[3]) + ":" + two(m[4]) + ":" + two(m[5])
	fraction, utcName := m[6], m[7]
	offsetHours, offsetMinutes := m[8], m[9]
	offset := "Z"
	if offsetHours != "" {
		offset = offsetHours + ":" + two(offsetMinutes)
	}
	t, err := time.Parse(time.RFC3339, wall+fraction+offset)
	if err != nil {
		return time.Time{}, errors.New("there is no such day or time: the order is year-month-day hour:minute:second")
	}
	if utcName != "" || offsetHours != "" {
		return t, nil
	}
	// t has the wall time as if it were UTC. On the day when the clocks change, a local time can occur twice or never. So try the
	// zone's offsets of a day earlier and a day later, and keep each result at which that offset really applies.
	var readings []time.Time
	for _, near := range []time.Duration{-Day, Day} {
		_, seconds := t.Add(near).In(zone).Zone()
		r := t.Add(-time.Duration(seconds) * time.Second).In(zone)
		if _, then := r.Zone(); then == seconds {
			readings = append(readings, r)
		}
	}
	switch {
	case len(readings) == 0:
		return time.Time{}, fmt.Errorf("the clocks skip this time in your zone: add an offset, as in %sZ", wall)
	case !readings[0].Equal(readings[len(readings)-1]):
		return time.Time{}, fmt.Errorf("this time occurs twice in your zone: write %s or %s",
			readings[0].Format(time.RFC3339), readings[1].Format(time.RFC3339))
	}
	return readings[0], nil
}

// asDate returns the date that a number spells, "" if it spells none. A number of ten digits is
// always a Unix time of our age.
func asDate(number string) string {
	layout := "20060102150405"
	if n := len(number); n > len(layout) || n < 4 || n%2 != 0 || n == 10 {
		return ""
	}
	t, err := time.Parse(layout[:len(number)], number)
	switch {
	case err != nil || t.Year() < 1970 || t.Year() > 2200:
		return ""
	case len(number) > 8:
		return t.Format("2006-01-02T15:04:05")
	}
	return t.Format(time.DateOnly)
}

// unix reads a Unix time, whose size tells seconds from milliseconds.
func unix(number string, n float64) (time.Time, error) {
	switch {
	case n < 1e11: // the year 5138 as seconds, and 1973 as milliseconds
		if ms, ok := times(number, 1000); ok {
			return time.UnixMilli(ms), nil
		}
	case n < 1e14:
		return time.UnixMilli(int64(n)), nil
	case n < 1e20:
		return time.Time{}, errors.New("want a Unix time in seconds or milliseconds, not in smaller units")
	}
	return time.Time{}, errInstant
}
