package use

import (
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
)

// parseStart parses the --from of a command that reads records.
func parseStart(value string) (sdk.Position, error) {
	p, err := cli.ParsePosition("--from", value)
	return sdk.PositionOf(p), err
}

// parsePosition is like cli.ParseFrom for package sdk.
func parsePosition(value string) (sdk.Position, error) {
	from, err := cli.ParseFrom(value)
	return sdk.PositionOf(from), err
}
