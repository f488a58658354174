package cli

import (
	"cmp"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/lazy"
	"shardstream/internal/values"

	"github.com/alecthomas/kong"
)

var nameForm = lazy.Regexp(`^[a-zA-Z0-9_.-]{1,128}$`)

// ValidName reports whether a stream, a queue or a channel can have the name.
func ValidName(name string) bool { return nameForm().MatchString(name) }

var accountForm = regexp.MustCompile(`^[0-9]{12}$`)

// CheckAccount returns a usage error unless the value of --account-id is valid or empty.
func CheckAccount(id string) error {
	if id != "" && !accountForm.MatchString(id) {
		return Usagef("--account-id %q: want 12 digits without dashes, such as 111122223333", id)
	}
	return nil
}

// checkRanges returns an error if a flag's value is not what its tag "want" says. Zero turns off an optional flag without a default.
func checkRanges(command *kong.Context) error {
	for _, f := range command.Flags() {
		want, value := f.Tag.Get("want"), reflect.Indirect(f.Target)
		isOff := f.Target.IsZero() && !f.HasDefault && !f.Required
		if want != "" && !isOff && !inRange(value.Convert(reflect.TypeFor[float64]()).Float(), want) {
			return Usagef("--%s %v: want %s", f.Name, value, want)
		}
	}
	return nil
}

// inRange reports whether n meets a rule like "1 to 10", "at least 1h", "more than 0" or "whole seconds from 1s to 1h".
func inRange(n float64, rule string) bool {
	bound := func(word string) float64 {
		d, _ := values.Duration(word)
		plain, _ := strconv.ParseFloat(word, 64)
		return cmp.Or(plain, float64(d))
	}
	if rest, ok := strings.CutPrefix(rule, "whole seconds from "); ok {
		return time.Duration(n)%time.Second == 0 && inRange(n, rest)
	} else if low, high, ok := strings.Cut(rule, " to "); ok {
		return bound(low) <= n && n <= bound(high)
	} else if low, ok := strings.CutPrefix(rule, "at least "); ok {
		return n >= bound(low)
	}
	return rule == "more than 0" && n > 0
}

// ParsePosition parses the value of any flag that takes a position.
func ParsePosition(flag, value string) (values.StreamPosition, error) {
	p, err := values.Position(value, time.Now())
	if err != nil {
		err = Usagef("%s %s: %v", flag, value, err)
	}
	return p, err
}

// ParseFrom parses the --from of a command that needs a position in every shard.
func ParseFrom(value string) (values.StreamPosition, error) {
	from, err := ParsePosition("--from", value)
	if from.Sequence != "" {
		return from, Usagef("--from %s: a sequence number is a position in only one shard: give trim-horizon, latest or a time", value)
	}
	return from, err
}
