package objects

import (
	"context"
	"fmt"
	"math"
	"strings"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/keys"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// markerName has the marker's inverted sequence, round, plan id and cluster id. The sequence is inverted so that a listing
	// begins with the newest markers.
	markerName = "%016x-%d-%016x-%s"
	// keptMarkers leaves room for the markers of a few clusters that deliver at the same moment.
	keptMarkers = 4
)

// markers are the empty objects whose names record a channel's last rounds (D11). A role that may not
// list or write them delivers without them.
type markers struct {
	Sink
	prefix string
	old    []string        // the keys, newest first
	own    *pb.ChannelMark // nil if the role may not list
}

// inspect lists the bucket's markers, compares them with the channel's last one, and chooses the marker for this round.
func (s Sink) inspect(ctx context.Context, round delivery.Round) (m markers, err error) {
	m = markers{Sink: s, prefix: keys.MarkerPrefix(s.Keys.Channel.Id)}
	listed, err := s.Bucket.ListAfter(ctx, m.prefix, "")
	if err != nil {
		return m, unlessRefused(err)
	}
	var found []*pb.ChannelMark
	for _, key := range listed {
		f := new(pb.ChannelMark)
		if _, err := fmt.Sscanf(strings.TrimPrefix(key, m.prefix), markerName, &f.Sequence, &f.Round, &f.Plan, &f.Cluster); err == nil {
			f.Sequence = math.MaxUint64 - f.Sequence
			found = append(found, f)
			m.old = append(m.old, key)
		}
	}
	m.own, err = round.Inspect(ctx, found, "bucket "+s.Keys.Channel.Settings.GetObjects().GetBucket().GetName(), "delete the objects below "+m.prefix)
	return m, err
}

// add stores the round's marker and returns it. It returns nil if that fails, so that the next round expects none.
func (m markers) add(ctx context.Context) *pb.ChannelMark {
	if m.own == nil {
		return nil
	}
	key := m.prefix + fmt.Sprintf(markerName, math.MaxUint64-m.own.Sequence, m.own.Round, m.own.Plan, m.own.Cluster)
	if m.Bucket.touch(ctx, key, m.Keys.Channel) != nil {
		return nil
	}
	// Keep the newest keptMarkers of the old markers. Delete the oldest first, and at most keptMarkers in one round.
	for i := len(m.old) - 1; i >= max(keptMarkers, len(m.old)-keptMarkers); i-- {
		if m.old[i] != key && m.Bucket.Delete(ctx, m.old[i]) != nil {
			break
		}
	}
	return m.own
}
