package gray

import (
	"context"

	"shardstream/broker/replication/replica"
	"shardstream/internal/netpath"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file finds a follower for which this node's leaders persistently wait far longer than for the other
// follower (waits.go). A probe must then show that the path to the other follower has room. Otherwise this node's own
// link is the bottleneck, and the backlog has built up at one follower only by chance.

// recovered is the total of outlying waits (see type waits) up to which the finding about a follower may end. It is far below
// persistTime, which begins a finding, so that findings do not come and go.
const recovered = persistTime / 10

// A suspect is a follower whose finding may begin or end.
type suspect struct {
	node stream.NodeID
	waits
}

// reviewFollowers renews the findings about followers that are still slow, and offers two kinds of suspects for a trial: a
// slow follower that seems to have recovered, and a follower whose outlying waits recur and far exceed the long waits for its
// peer. If a trial is running, the offer is dropped, and the next second repeats it.
func (d *Detector) reviewFollowers(all map[stream.NodeID]waits, suspects chan<- suspect) {
	for node, w := range all {
		peer := all[w.evidence.Peer]
		switch isSlow := d.hasFinding(node); {
		case isSlow && w.anyLane.total() > recovered:
			d.set(node, d.findingOf(node, w.evidence))
		case isSlow, w.outlying.recurs() && netpath.IsFarSlower(w.outlying.total(), peer.long.total(), 0):
			select {
			case suspects <- suspect{node, w}:
			default:
			}
		}
	}
}

func (d *Detector) checkFollowers(ctx context.Context, suspects <-chan suspect) {
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-suspects:
			d.checkFollower(ctx, s)
		}
	}
}

// checkFollower begins or ends the finding about a follower. A finding begins if the follower finds its own link slow. That
// detects packet loss, whose waits recur but do not persist. It also begins if the waits persist, and the path to the other
// follower has room. It ends only when the follower does not find its own link slow.
func (d *Detector) checkFollower(ctx context.Context, s suspect) {
	if d.hasFinding(s.node) {
		if !d.cfg.Network.Suspect(ctx, s.node, [2]stream.NodeID{}) { // a lossy link can be lucky for some seconds
			d.set(s.node, nil)
		}
		return
	}
	if d.cfg.Network.Suspect(ctx, s.node, [2]stream.NodeID{d.cfg.Node, s.evidence.Peer}) {
		d.set(s.node, d.findingOf(s.node, s.evidence))
		return
	}
	if !s.outlying.persists() {
		return
	}
	// If this node's own link is saturated, two followers compete for it, and either can have the backlog.
	sent := traffic(d.cfg.Sent())
	path, err := d.cfg.Network.Measure(ctx, d.cfg.Node, s.evidence.Peer, sent.echoBytes())
	if err != nil || !sent.fitsIn(path) {
		_ = wait.For(ctx, recheckPause)
		return
	}
	d.set(s.node, d.findingOf(s.node, s.evidence))
}

func (d *Detector) findingOf(node stream.NodeID, w replica.Wait) *pb.SlowBroker {
	return &pb.SlowBroker{
		NodeId: string(node), Signal: pb.SlowSignal_SLOW_SIGNAL_REPLICATION, Leader: string(d.cfg.Node),
		Peers: []string{string(w.Peer)}, TookNs: int64(w.Took), PeersTookNs: int64(w.PeerTook),
	}
}
