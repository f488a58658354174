package delivery

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	pb "shardstream/proto/shardstream/v1"
)

// Each round of deliveries leaves a commit marker in the destination, with a sequence number above that of all markers
// there. The metadata has the channel's last marker. Comparing them shows whether a copy of this cluster delivers too, and
// whether the destination is an older copy.

// Forked is the cause and the cure if a destination has deliveries of this cluster that the cluster does not know.
const Forked = "This cluster was started from an older copy of its disks, or a copy of it delivers too. " +
	"Some records can be in the destination twice. If a copy runs, restart its gateways with --no-deliver."

// HashRanges returns a hash of a plan's ranges. Tables have stored it, so it must never change.
func HashRanges(plan *pb.ChannelRound) uint64 {
	h := sha256.New()
	for _, r := range plan.GetRanges() {
		fmt.Fprintln(h, r.GetShard(), r.GetStart(), r.GetEnd(), r.GetFirstMs(), r.GetRecoveries())
	}
	return binary.BigEndian.Uint64(h.Sum(nil))
}

// PlanID distinguishes the round's plan from those that copies of the cluster have made under the same number.
func (r Round) PlanID() uint64 { return cmp.Or(r.Plan.GetId(), HashRanges(r.Plan)) }

// Inspect compares the markers of a destination with the channel's last one, and returns the marker for
// this round (D11). It warns of other writers. It returns an error if the destination is an older copy.
// place names the destination, and removal tells an operator how to remove its markers.
//
// It distinguishes four cases, and reports only the first that applies:
//   - All markers are older than the channel's last one. The destination is a stale copy, and the round fails, so that a
//     gateway that reaches the current copy can take over.
//   - There is no marker, although the channel has written one.
//   - A marker has this cluster's id, but is of a round that the metadata does not know: the cluster has forked.
//   - Another cluster has written a marker since this cluster's last one.
//
// The last three only warn, because a channel that stopped would let its records expire. If an earlier attempt at this round
// has written its marker, Inspect returns that marker.
func (r Round) Inspect(ctx context.Context, found []*pb.ChannelMark, place, removal string) (own *pb.ChannelMark, err error) {
	last := r.LastMarker
	next := &pb.ChannelMark{Sequence: last.GetSequence() + 1, Cluster: r.Cluster, Round: r.Number, Plan: r.PlanID()}
	var newest uint64 // the highest sequence of this cluster
	for _, m := range found {
		next.Sequence = max(next.Sequence, m.Sequence+1)
		if m.Cluster == r.Cluster {
			newest = max(newest, m.Sequence)
		}
	}
	behind := last != nil // the destination has only markers from before the last one
	var forked bool       // it has a round under this cluster's id that the metadata does not know
	var rival string      // another cluster that has delivered since the last marker
	for _, m := range found {
		later := last != nil && m.Sequence > last.Sequence
		behind = behind && !later && (m.Cluster != last.Cluster || m.Round < last.Round)
		switch {
		case sameRound(m, next):
			own = m
		case sameRound(m, last):
		case m.Cluster == r.Cluster:
			if later || (m.Sequence == newest && m.Round >= r.Number) {
				forked = true
			}
		case later && last.Cluster == r.Cluster: // otherwise this cluster is new, and m may be older than it
			rival = m.Cluster
		}
	}
	switch {
	case behind && len(found) > 0:
		return nil, fmt.Errorf("%s is an older copy: it lacks round %d, which the channel has delivered. "+
			"Point all gateways to the current copy, or bring this one up to date. To go on without the missing records, %s", place, last.Round, removal)
	case behind:
		err = r.Warn(ctx, place+" has no mark of the channel's previous rounds, so it may lack their records. "+
			"Unless you have removed the marks, check that all gateways deliver to the same copy.", false)
	case forked:
		err = r.Warn(ctx, place+" has a round that this cluster does not know. "+Forked, true)
	case rival != "":
		err = r.Warn(ctx, "cluster "+rival+" delivers to "+place+" too, because one of the two clusters was restored from the other. "+
			"The destination gets the records of both. Restart the gateways of the trial cluster with --no-deliver.", false)
	}
	return cmp.Or(own, next), err
}

func sameRound(a, b *pb.ChannelMark) bool {
	return a.GetCluster() == b.GetCluster() && a.GetRound() == b.GetRound() && a.GetPlan() == b.GetPlan()
}
