package use

import (
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/values"
)

// positionFlag parses the value of any flag that takes a position.
func positionFlag(flag, value string) (values.StreamPosition, error) {
	p, err := values.Position(value, time.Now())
	if err != nil {
		err = cli.Usagef("%s %s: %v", flag, value, err)
	}
	return p, err
}

// parseStart parses the --from of a command that reads records.
func parseStart(value string) (sdk.Position, error) {
	p, err := positionFlag("--from", value)
	return sdk.PositionOf(p), err
}

// parsePosition parses the --from of a command that needs a position in every shard.
func parsePosition(value string) (sdk.Position, error) {
	from, err := parseStart(value)
	if from.IsSequence() {
		return from, cli.Usagef("--from %s: a sequence number is a position in only one shard: give trim-horizon, latest or a time", value)
	}
	return from, err
}
