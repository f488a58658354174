package chaos

import (
	"context"
	"slices"
	"time"

	"shardstream/cmd/internal/sdk"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// A node fault can fail a reshard, or lose its response.
const (
	reshardAttempts = 4
	reshardPause    = 2 * time.Second
)

// reshard splits an open shard, or merges two.
func (p *Player) reshard(ctx context.Context, step Step) (err error) {
	if p.Stream.OnDemand() {
		p.skip(step, "an on-demand stream chooses its shards itself")
		return nil
	}
	var parents []string // chosen once, so that no retry reshards a second time
	for attempt := range reshardAttempts {
		if attempt > 0 && wait.For(ctx, reshardPause) != nil {
			return ctx.Err()
		}
		var open []string
		if open, err = p.openShards(ctx); err != nil {
			continue
		}
		if parents == nil {
			parents = chooseParents(step, open)
		}
		if parents == nil {
			p.skip(step, "the stream has too few open shards")
			return nil
		}
		// If the first parent is no longer open, an earlier attempt has succeeded, and only its response was lost.
		if slices.Contains(open, parents[0]) {
			err = p.closeParents(ctx, parents)
		}
		if err == nil {
			p.note(Played{Step: step, Text: describeReshard(parents)})
			return nil
		}
	}
	return err
}

// openShards returns the ids of the open shards, in the order of their hash keys.
func (p *Player) openShards(ctx context.Context) (ids []string, _ error) {
	all, err := p.Stream.Shards(ctx)
	slices.SortFunc(all, func(a, b sdk.Shard) int { return a.Start.Cmp(b.Start) })
	for _, s := range all {
		if s.Open {
			ids = append(ids, s.Name)
		}
	}
	return ids, err
}

// chooseParents returns one shard for a split and two neighbours for a merge, or nil if there are too few.
func chooseParents(step Step, open []string) []string {
	needed := 1
	if step.Kind == Merge {
		needed = 2
	}
	if len(open) < needed {
		return nil
	}
	first := step.shard % (len(open) - needed + 1)
	return open[first : first+needed]
}

func (p *Player) closeParents(ctx context.Context, parents []string) (err error) {
	first, _ := stream.ParseShardName(parents[0])
	if len(parents) == 1 {
		_, err = p.Stream.Split(ctx, first, nil)
		return err
	}
	second, _ := stream.ParseShardName(parents[1])
	_, err = p.Stream.Merge(ctx, first, second)
	return err
}

func describeReshard(parents []string) string {
	if len(parents) == 1 {
		return "split " + parents[0]
	}
	return "merged " + parents[0] + " and " + parents[1]
}
