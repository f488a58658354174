package use

import (
	"shardstream/cmd/internal/cli"
	"shardstream/internal/values"
)

// minMirrorRate catches a number that lacks its unit.
const minMirrorRate = 1 << 10

// parseMirrorRate returns the value of --rate as Mirror.shard_rate has it: bytes a second, 0 for the default, or -1 for no limit.
func parseMirrorRate(text string) (int64, error) {
	switch values.Word(text) {
	case "default":
		return 0, nil
	case "unlimited":
		return -1, nil
	}
	rate, err := values.Size(text)
	if err != nil || rate < minMirrorRate {
		return 0, cli.Usagef("--rate %q: want a size of at least 1KiB, such as 512KiB, or default or unlimited", text)
	}
	return rate, nil
}
