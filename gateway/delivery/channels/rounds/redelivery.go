package rounds

import (
	"context"
	"fmt"

	"shardstream/gateway/delivery/channels/objects"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A dead letter names a record that the destination has rejected. A redelivery tries those records again. It is a series of
// rounds that move no cursor, and that alternate with the channel's regular rounds.

// These limits keep a round of a redelivery short, because the channel's new records wait for it.
const (
	redeliveryShards  = 100
	redeliveryObjects = 100      // of dead letters
	redeliveryBytes   = 32 << 20 // of those objects
)

// planRedelivery returns the ranges of the running redelivery's next round, or nil. It ends the redelivery if nothing is left,
// or if the dead letters are unreadable: a planned round would then stop the whole channel.
func (r *runner) planRedelivery(ctx context.Context, m *metadata.View, v *metadata.Stream, c *pb.Channel) []*pb.ChannelRange {
	var ready []*pb.ChannelRange
	finished := true
	for _, sh := range v.Shards {
		next := metadata.NextRedeliveryRange(c, sh)
		if next == nil {
			continue
		}
		finished = false
		if metadata.LeaderNode(sh) != "" && !metadata.AwaitsCopy(sh) && len(ready) < redeliveryShards {
			ready = append(ready, next)
		}
	}
	if finished {
		r.endRedelivery(ctx, c, false)
	}
	if len(ready) == 0 || r.leavesToOthers(c) {
		return nil
	}
	_, letters, err := r.sink(m, v, c)
	if err == nil {
		ready, err = fitRedelivery(ctx, letters, ready)
	}
	if err == nil {
		return ready
	}
	if ctx.Err() == nil {
		err = fmt.Errorf("can't read the dead letters to redeliver them: %w", err)
		r.Log.Warn("a redelivery has failed", "channel", c.Name, "error", describe(err))
		if r.recordFailure(ctx, c, err) == nil {
			r.endRedelivery(ctx, c, true)
		}
	}
	return nil
}

// fitRedelivery shortens or drops the ranges that exceed the limits of a round, and sets the times of the others.
// A range never ends within the offsets of an object of dead letters.
func fitRedelivery(ctx context.Context, letters objects.Letters, ranges []*pb.ChannelRange) ([]*pb.ChannelRange, error) {
	ctx, cancel := bucket.UntilStalled(ctx, checkTimeout)
	defer cancel()
	count, size := 0, int64(0)
	full := func() bool { return count >= redeliveryObjects || size >= redeliveryBytes }
	for i, next := range ranges {
		if full() {
			return ranges[:i], nil
		}
		found, err := letters.List(ctx, next, redeliveryObjects)
		if err == nil && len(found) > 0 {
			next.FirstMs, err = letters.FirstArrival(ctx, found[0])
		}
		if err != nil {
			return nil, err
		}
		for j, o := range found {
			if full() && o.Start > found[j-1].Start {
				next.End = o.Start
				break
			}
			count++
			size += o.Size
		}
	}
	return ranges, nil
}

func (r *runner) endRedelivery(ctx context.Context, c *pb.Channel, failed bool) {
	end := &pb.ChannelEndRedelivery{Id: c.Redelivery.Id, Failed: failed}
	_ = r.propose(ctx, &pb.ChangeChannel{Change: &pb.ChangeChannel_EndRedelivery{EndRedelivery: end}}) // the next step tries again
}
