package gray

import (
	"context"
	"slices"
	"time"

	"shardstream/internal/netpath"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// If this node's leaders wait long for two followers, the cause is its own link or a general overload. This file tells
// them apart: it has the same probe run on all three paths between this node and those followers.

const (
	// goodChecksToClear is how many comparisons in a row must find nothing before this node's link counts as good again.
	goodChecksToClear = 2
	// minStall is a little below the time after which TCP retransmits a lost packet.
	minStall = 150 * time.Millisecond
	// maxInconclusive is how many comparisons may fail before a finding ends without a good check. A peer may be gone.
	maxInconclusive = 12
)

// slowToTwo returns the two followers for which this node's leaders wait longest, and whether that casts doubt on its link.
func slowToTwo(all map[stream.NodeID]waits) (peers [2]stream.NodeID, ok bool) {
	var first, second window
	for node, w := range all {
		if w.long.total() > first.total() {
			peers = [2]stream.NodeID{node, peers[0]}
			first, second = w.long, first
		} else if w.long.total() > second.total() {
			peers[1], second = node, w.long
		}
	}
	return peers, first.recurs() && second.total() > 0
}

// checkOwnLink handles requests for link checks until ctx ends. Two comparisons in a row must agree.
func (d *Detector) checkOwnLink(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case peers := <-d.linkChecks:
			sent := traffic(d.cfg.Sent()) // before the probes add to it
			finding, _ := d.compare(ctx, peers, sent)
			if finding != nil {
				finding, _ = d.compare(ctx, peers, sent)
			}
			if finding != nil {
				d.reportOwnLink(ctx, peers, sent, finding)
			}
			_ = wait.For(ctx, recheckPause)
		}
	}
}

// reportOwnLink reports this node as slow until its link is good.
func (d *Detector) reportOwnLink(ctx context.Context, peers [2]stream.NodeID, sent traffic, finding *pb.SlowBroker) {
	d.set(d.cfg.Node, finding)
	defer d.set(d.cfg.Node, nil)
	for good, failed := 0, 0; good < goodChecksToClear && failed < maxInconclusive && wait.For(ctx, recheckPause) == nil; {
		switch finding, err := d.compare(ctx, peers, sent); {
		case err != nil:
			failed++
		case finding == nil:
			good++
		default:
			good, failed = 0, 0
			d.set(d.cfg.Node, finding)
		}
	}
}

// compare returns a finding if this node's paths to two peers are both far slower than the path between those peers. A path
// is slower if its echoes take far longer on average (it is narrow), or if its slowest echo stalls (it loses packets). Both
// tests allow for the distance to the peer, and for this process's scheduling delay.
//
// compare returns nil if the path between the peers has little room either, which indicates a general overload. It fails if
// it can't measure that path.
func (d *Detector) compare(ctx context.Context, peers [2]stream.NodeID, sent traffic) (*pb.SlowBroker, error) {
	between, err := d.cfg.Network.Measure(ctx, peers[0], peers[1], sent.echoBytes())
	if err != nil || !sent.fitsIn(between) {
		return nil, err
	}
	var took [len(peers)]time.Duration
	var isSlow [len(peers)]bool
	parallel.Each(peers[:], len(peers), func(i int, peer stream.NodeID) {
		began := time.Now()
		own, err := d.cfg.Network.Measure(ctx, d.cfg.Node, peer, sent.echoBytes())
		took[i] = time.Duration(own.GetMeanNs())
		if err != nil {
			took[i] = time.Since(began) // a link can be too bad even to connect
		}
		distance, lag := d.Follower(peer).current().distance, d.cfg.Lag()
		isNarrow := netpath.IsFarSlower(took[i]-lag, time.Duration(between.MeanNs), distance.RoundTrip())
		stall := time.Duration(own.GetSlowestNs()) - lag
		isLossy := stall > minStall && netpath.IsFarSlower(stall, time.Duration(between.SlowestNs), 2*distance.RoundTrip())
		isSlow[i] = isNarrow || isLossy
	})
	if slices.Contains(isSlow[:], false) {
		return nil, nil
	}
	least := min(took[0], took[1])
	return &pb.SlowBroker{
		NodeId: string(d.cfg.Node), Signal: pb.SlowSignal_SLOW_SIGNAL_LINK,
		Peers: []string{string(peers[0]), string(peers[1])}, TookNs: int64(least), PeersTookNs: between.MeanNs,
	}, nil
}
