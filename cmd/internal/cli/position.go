package cli

import (
	"time"

	"shardstream/internal/values"
)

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
