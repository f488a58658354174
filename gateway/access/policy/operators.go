package policy

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// matcher reports whether a fact matches one value of a condition.
type matcher func(fact) bool

type operator struct {
	kinds   kind // of the keys that the operator can test
	negated bool // the clause holds if no value matches
	// compile returns nil if a value is malformed.
	compile func(value string) matcher
}

const (
	kindsOfText = kindString | kindARN | kindBool
	allKinds    = kindsOfText | kindAddress | kindDate
)

var operators = map[string]operator{
	"StringEquals":              {kindsOfText, false, onText(isEqual)},
	"StringNotEquals":           {kindsOfText, true, onText(isEqual)},
	"StringEqualsIgnoreCase":    {kindsOfText, false, onText(strings.EqualFold)},
	"StringNotEqualsIgnoreCase": {kindsOfText, true, onText(strings.EqualFold)},
	"StringLike":                {kindsOfText, false, onText(Match)},
	"StringNotLike":             {kindsOfText, true, onText(Match)},
	"ArnEquals":                 {kindARN, false, onARN},
	"ArnNotEquals":              {kindARN, true, onARN},
	"ArnLike":                   {kindARN, false, onARN},
	"ArnNotLike":                {kindARN, true, onARN},
	"Bool":                      {kindBool, false, onBool},
	"IpAddress":                 {kindAddress, false, onAddress},
	"NotIpAddress":              {kindAddress, true, onAddress},
	"DateEquals":                {kindDate, false, onDate(0)},
	"DateNotEquals":             {kindDate, true, onDate(0)},
	"DateLessThan":              {kindDate, false, onDate(-1)},
	"DateLessThanEquals":        {kindDate, false, onDate(-1, 0)},
	"DateGreaterThan":           {kindDate, false, onDate(1)},
	"DateGreaterThanEquals":     {kindDate, false, onDate(0, 1)},
	"Null":                      {allKinds, false, onNull},
}

func isEqual(a, b string) bool { return a == b }

func onText(match func(value, text string) bool) func(string) matcher {
	return func(value string) matcher { return func(f fact) bool { return match(value, f.text) } }
}

// onARN matches each part separately, as IAM does, and ignores the partition, as MatchARN does.
func onARN(value string) matcher {
	if value == "*" {
		return func(fact) bool { return true }
	}
	patterns, ok := splitARN(value)
	if !ok || !Match(patterns[0], "arn") {
		return nil
	}
	patterns[1] = "*"
	return func(f fact) bool {
		parts, _ := splitARN(f.text)
		return slices.EqualFunc(patterns[:], parts[:], Match)
	}
}

func onBool(value string) matcher {
	value = strings.ToLower(value)
	if value != "true" && value != "false" {
		return nil
	}
	return onText(isEqual)(value)
}

func onNull(value string) matcher {
	is := onBool(value)
	if is == nil {
		return nil
	}
	return func(f fact) bool { return is(fact{text: strconv.FormatBool(f.isMissing())}) }
}

// onAddress accepts a range in CIDR form or one address. An IPv4-mapped range stands for its IPv4 range.
func onAddress(value string) matcher {
	if a, err := netip.ParseAddr(value); err == nil {
		value += "/" + strconv.Itoa(a.BitLen())
	}
	p, err := netip.ParsePrefix(value)
	if err == nil && p.Addr().Is4In6() {
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	if !p.IsValid() {
		return nil
	}
	return func(f fact) bool { return p.Contains(f.address) }
}

// onDate matches if time.Compare of the fact with the value returns one of the results.
func onDate(results ...int) func(string) matcher {
	return func(value string) matcher {
		date, ok := parseDate(value)
		if !ok {
			return nil
		}
		return func(f fact) bool { return slices.Contains(results, f.date.Compare(date)) }
	}
}

// parseDate parses the W3C's forms of ISO 8601, and Unix seconds. Seconds must have 9 to 11 digits,
// because a shorter number is probably a date without dashes, and a longer number counts milliseconds.
func parseDate(value string) (time.Time, bool) {
	if seconds, err := strconv.ParseUint(value, 10, 63); err == nil && len(value) >= 9 && len(value) <= 11 {
		return time.Unix(int64(seconds), 0), true
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", time.DateOnly, "2006-01", "2006"} {
		if date, err := time.Parse(layout, value); err == nil {
			return date, true
		}
	}
	return time.Time{}, false
}
