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

// recovered is the most outlying time in the window with which a slow follower counts as well again.
const recovered = persistTime / 10

// A suspect is a follower whose finding may begin or end.
type suspect struct {
	node stream.NodeID
	waits
}

// reviewFollowers updates the findings about followers, and offers suspects for a trial.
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

// checkFollower begins or ends the finding about a follower.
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
