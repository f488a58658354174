package use

import (
	"fmt"
	"io"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
	"shardstream/stream"
)

type streamScaleCmd struct {
	settingFlags
	Shards int32 `arg:"" help:"The new number of open shards."`
}

func (streamScaleCmd) Help() string {
	return `Gives a provisioned stream this many shards with equal ranges. Puts and reads continue, and each key keeps its order.
One step can at most double or halve the number, so the command may take several. AWS allows 10 steps a day.
If you interrupt the command, the current step completes; run the command again for the rest.

Examples:
  shardstream stream scale orders 16`
}

func (c *streamScaleCmd) Run(e *cli.Env) error {
	if c.Shards < 1 || c.Shards > 10_000 {
		return cli.Usagef("%d: want 1 to 10000 shards", c.Shards)
	}
	// Any value that is not empty makes showOrSet run the change.
	return c.showOrSet(e, "scale", func(s *sdk.Stream) error {
		return s.Scale(e.Ctx, c.Shards, func(from, to int32) {
			fmt.Fprintf(e.Stderr, "scaling from %d to %s\n", from, text.Plural(int(to), "shard"))
		})
	}, func(r settingsRow) string { return "has " + text.Plural(r.Open, "open shard") })
}

// shardArg is the number of a shard. It can also be written as the shard's id.
type shardArg struct{ number uint32 }

func (s *shardArg) UnmarshalText(b []byte) error {
	n, err := strconv.ParseUint(strings.TrimPrefix(string(b), "shardId-"), 10, 32)
	s.number = uint32(n)
	if err != nil {
		return fmt.Errorf("%s is no shard: want a number such as 3, or an id such as %s", b, stream.ShardName(3))
	}
	return nil
}

type streamSplitCmd struct {
	settingFlags
	Shard shardArg `arg:"" help:"The open shard, by its number or id."`
	At    string   `env:"-" placeholder:"HASH" help:"The first hash key of the second new shard (default: the middle of the shard's range)."`
}

func (streamSplitCmd) Help() string {
	return `Closes a shard of a provisioned stream, and opens two that share its range. The closed shard keeps its records.

Examples:
  shardstream stream split orders 0`
}

func (c *streamSplitCmd) Run(e *cli.Env) error {
	at, isNumber := new(big.Int).SetString(c.At, 10)
	if c.At != "" && (!isNumber || at.Sign() < 0) {
		return cli.Usagef("--at %s: want a hash key as a decimal number; 'shardstream stream describe --json' shows the ranges", c.At)
	}
	return c.reshard(e, func(s *sdk.Stream) ([]sdk.Shard, error) { return s.Split(e.Ctx, c.Shard.number, at) })
}

type streamMergeCmd struct {
	settingFlags
	Shard     shardArg `arg:"" help:"An open shard, by its number or id."`
	Neighbour shardArg `arg:"" help:"The open shard whose range comes just before or after it."`
}

func (streamMergeCmd) Help() string {
	return `Closes two shards of a provisioned stream, and opens one with both ranges. The closed shards keep their records.

Examples:
  shardstream stream merge orders 2 3`
}

func (c *streamMergeCmd) Run(e *cli.Env) error {
	return c.reshard(e, func(s *sdk.Stream) ([]sdk.Shard, error) { return s.Merge(e.Ctx, c.Shard.number, c.Neighbour.number) })
}

// reshard runs a split or a merge, and prints the new shards.
func (f *settingFlags) reshard(e *cli.Env, change func(*sdk.Stream) ([]sdk.Shard, error)) error {
	s, err := f.find(e)
	if err != nil {
		return err
	}
	children, err := change(s)
	if err != nil {
		return err
	}
	result := struct {
		settingsRow
		NewShards []control.Shard `json:"newShards"`
	}{settingsRowOf(s), control.ShardsInKinesis(children)}
	return f.Print(e, result, func(w io.Writer) {
		fmt.Fprintf(w, "stream %s has %s; new:\n", result.Name, text.Plural(result.Open, "open shard"))
		printListedShards(w, result.NewShards)
	})
}

// hashShare returns a range of decimal hash keys as percentages of all hash keys.
func hashShare(keys [2]string) string {
	percent := func(key string) float64 {
		f, _ := strconv.ParseFloat(key, 64)
		return f / (1 << 128) * 100
	}
	return fmt.Sprintf("%.4g-%.4g %%", percent(keys[0]), percent(keys[1]))
}

// printListedShards writes a table's text.
func printListedShards(w io.Writer, rows []control.Shard) {
	withNodes := slices.ContainsFunc(rows, func(r control.Shard) bool { return r.Leader != nil })
	fmt.Fprint(w, "SHARD\tSTATE\t")
	if withNodes {
		fmt.Fprint(w, "LEADER\tIN SYNC\t")
	}
	fmt.Fprintln(w, "HASH KEYS\tPARENTS")
	for _, r := range rows {
		if r.Offline != nil && *r.Offline {
			r.State += ", OFFLINE"
		}
		fmt.Fprintf(w, "%s\t%s\t", r.Shard, r.State)
		if withNodes {
			fmt.Fprintf(w, "%s\t%s\t", known(r.Leader), inSyncText(r.InSync, r.Acknowledge))
		}
		fmt.Fprintf(w, "%s\t%s\n", hashShare(r.HashRange), cli.Dash(strings.Join(r.Parents, ",")))
	}
}
