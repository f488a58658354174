// Package values reads durations, sizes, times, addresses, paths and text as people write them.
//
// Flags, variables and files all use it, so a form that works in one place works everywhere.
// Errors say what is wanted. The caller adds the value and where it came from.
package values

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/lazy"
)

// These units have fixed lengths, also when the clocks change and in leap years.
const (
	Day  = 24 * time.Hour
	Week = 7 * Day
	Year = 365 * Day
)

var durationPart = lazy.Regexp(`^(\d+\.?\d*|\.\d+) *(\pL*) *`)

// Duration reads a duration such as 90s, 1h30m, 7d, 1.5w or "2 hours", in any case.
func Duration(s string) (time.Duration, error) {
	s = strings.TrimSpace(s)
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(s, "-")
	var sum time.Duration
	for first := true; first || rest != ""; first = false {
		m := durationPart().FindStringSubmatch(rest)
		if m == nil {
			return 0, errDuration
		}
		number, name := m[1], m[2]
		unit := durationUnit(strings.ToLower(name))
		switch {
		// m[0] == s means that this part is the whole input. A bare zero needs no unit.
		case m[0] == s && strings.Trim(s, "0.") == "":
			return 0, nil
		case name == "" && m[0] == s:
			return 0, fmt.Errorf("add a unit, such as %ss, %[1]sm, %[1]sh or %[1]sd", number)
		// A final M, alone or after whole days, could mean months. 1H30M and 5M30S clearly mean minutes.
		case name == "M" && sum%Day == 0 && m[0] == rest:
			return 0, errMonths
		case unit == 0:
			return 0, errDuration
		}
		part, fits := times(number, int64(unit))
		sum += time.Duration(part)
		if !fits || sum < 0 {
			return 0, errors.New("want at most 292 years")
		}
		rest = rest[len(m[0]):]
	}
	if negative {
		sum = -sum
	}
	return sum, nil
}

var (
	errDuration = errors.New("want a duration such as 500ms, 90s, 10m, 1h30m, 7d or 2w")
	errMonths   = errors.New("the unit M can mean minutes or months: write m for minutes, and months as days, such as 30d")
)

func durationUnit(name string) time.Duration {
	switch name {
	case "ns":
		return time.Nanosecond
	case "us", "µs", "μs":
		return time.Microsecond
	case "ms", "msec", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return Day
	case "w", "week", "weeks":
		return Week
	case "y", "year", "years":
		return Year
	}
	return 0
}

// times multiplies a decimal number by a unit without rounding errors, and drops the fraction.
func times(number string, unit int64) (product int64, fits bool) {
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return 0, false
	}
	n := new(big.Int).Mul(r.Num(), big.NewInt(unit))
	n.Quo(n, r.Denom())
	return n.Int64(), n.IsInt64()
}

// Whole reads a whole number, also as 1_000, 1e6 or 0x10. A leading zero does not make it octal.
func Whole(s string) (*big.Int, error) {
	r, ok := new(big.Rat).SetString(strings.ReplaceAll(strings.TrimSpace(s), "_", ""))
	if !ok || !r.IsInt() || strings.Contains(s, "/") {
		return nil, errors.New("want a whole number")
	}
	return r.Num(), nil
}

var sizeForm = lazy.Regexp(`^\+?((?:\d+\.?\d*|\.\d+)(?:e\+?\d\d?)?) *(?:([kmgtp])(i?)b?|b|bytes?|)$`)

// Size reads a number of bytes such as 4096, 64MiB, 500GB, 500Gi or 1.5GiB, in any case.
// A unit with an i is a power of 1024, and the others are powers of 1000.
func Size(s string) (int64, error) {
	s = strings.ToLower(strings.TrimSpace(s))
	m := sizeForm().FindStringSubmatch(strings.ReplaceAll(s, "_", ""))
	if m == nil {
		if n, err := Whole(s); err == nil && n.Sign() >= 0 && n.IsInt64() { // such as 0x1000
			return n.Int64(), nil
		}
		return 0, errors.New("want a size such as 4096, 64MiB, 1.5GiB or 500GB")
	}
	unit, step := int64(1), int64(1000)
	if m[3] == "i" {
		step = 1024
	}
	if m[2] != "" {
		for range strings.Index("kmgtp", m[2]) + 1 {
			unit *= step
		}
	} else if _, err := Whole(m[1]); err != nil {
		return 0, fmt.Errorf("want whole bytes, or a unit, such as %sMiB", m[1])
	}
	n, fits := times(m[1], unit)
	if !fits {
		return 0, errors.New("want less than 8192PiB")
	}
	return n, nil
}

// FormatSize writes a size exactly, in the largest unit that divides it.
func FormatSize(n int64) string {
	for i := len("KMGTP") - 1; i >= 0 && n != 0; i-- {
		if unit := int64(1) << (10 * (i + 1)); n%unit == 0 {
			return fmt.Sprintf("%d%ciB", n/unit, "KMGTP"[i])
		}
	}
	return strconv.FormatInt(n, 10)
}
