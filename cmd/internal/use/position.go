package use

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
	"shardstream/internal/values"
)

// positionFlag parses the value of any flag that takes a position.
func positionFlag(e *cli.Env, flag, value string) (values.StreamPosition, error) {
	p, err := values.Position(value, time.Now())
	if err != nil {
		err = cli.Usagef("%s %s: %v", flag, value, err)
	}
	return p, cmp.Or(checkOffset(e, flag, value), err)
}

// parseStart parses the --from of a command that reads records.
func parseStart(e *cli.Env, value string) (sdk.Position, error) {
	p, err := positionFlag(e, "--from", value)
	return sdk.PositionOf(p), err
}

// parsePosition parses the --from of a command that needs a position in every shard.
func parsePosition(e *cli.Env, value string) (sdk.Position, error) {
	from, err := parseStart(e, value)
	if from.IsSequence() {
		return from, cli.Usagef("--from %s: a sequence number is a position in only one shard: give trim-horizon, latest or a time", value)
	}
	return from, err
}

// checkOffset detects a number that is too small for the Unix time of any record, and so is probably an offset. Scripts
// may rely on such a time, so they get only a warning. On a terminal, the records would push a warning off the screen.
func checkOffset(e *cli.Env, flag, value string) error {
	n, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 64) // 0 unless value is a number
	if n <= 0 || n >= 1e9 {
		return nil
	}
	problem := fmt.Sprintf("%s %d is a Unix time in %d, not an offset: give an age such as %[2]ds, or @%[2]d for that Unix time. "+
		"rewind, tail and search also take a sequence number", flag, n, time.Unix(n, 0).UTC().Year())
	if e.IsInteractive() && text.IsTerminal(e.Stdout) {
		return cli.Usagef("%s", problem)
	}
	fmt.Fprintln(e.Stderr, "warning:", problem)
	return nil
}
