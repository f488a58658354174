package controller

import (
	"iter"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file has what a plan decides about whole brokers.

// beginStops moves leaderships away from brokers that report that they are stopping.
func (p *planner) beginStops() {
	for _, b := range p.state.Brokers() {
		up := b.State == pb.BrokerState_BROKER_STATE_LIVE || b.State == pb.BrokerState_BROKER_STATE_DRAINING
		if up && p.view.health[b.NodeId].Stopping {
			p.changeBroker(b, stopCommand(b))
		}
	}
}

// repeatStops proposes StopBroker or FenceBroker again for brokers that the first command could not remove from these shards.
// That command leaves a leadership in place if no replica can take over, and a replica in the in-sync set if the set would
// become too small. Once other replicas have caught up, the same command finishes the work.
func (p *planner) repeatStops(shards iter.Seq[*pb.Shard]) {
	stopAgain, fenceAgain := p.leftovers(shards)
	for _, b := range p.state.Brokers() {
		switch {
		case stopAgain[b.NodeId]:
			p.changeBroker(b, stopCommand(b))
		case fenceAgain[b.NodeId]:
			c := fenceCommand(decision{b.NodeId, b.Incarnation, b.Reason})
			c.GetFenceBroker().Again = true
			p.changeBroker(b, c)
		}
	}
}

// changeBroker adds a command that changes all shards with a replica on the broker.
func (p *planner) changeBroker(b *pb.Broker, c *pb.Command) {
	p.touched[b.NodeId] = true
	p.urgent = append(p.urgent, c)
}

// leftovers returns the stopping brokers that lead a shard which another broker could lead
// now, and the stopping and fenced brokers in an in-sync set that may shrink now.
func (p *planner) leftovers(shards iter.Seq[*pb.Shard]) (stopAgain, fenceAgain map[string]bool) {
	stopping := make(map[string]bool)
	fenced := make(map[string]bool)
	some := false
	for node, b := range p.brokers {
		stopping[node] = b.State == pb.BrokerState_BROKER_STATE_STOPPING
		fenced[node] = b.State == pb.BrokerState_BROKER_STATE_FENCED
		some = some || stopping[node] || fenced[node]
	}
	stopAgain, fenceAgain = make(map[string]bool), make(map[string]bool)
	if !some {
		return stopAgain, fenceAgain
	}
	for shard := range shards {
		if shard.Leader == 0 {
			continue
		}
		mayShrink := metadata.AboveMinInSync(shard)
		for _, r := range shard.Replicas {
			leads := r.Id == shard.Leader
			mayLeave := mayShrink && inSync(shard, r)
			switch {
			case stopping[r.NodeId] && leads && p.successor(shard, nil) != 0,
				stopping[r.NodeId] && !leads && mayLeave:
				stopAgain[r.NodeId] = true
			case fenced[r.NodeId] && mayLeave:
				fenceAgain[r.NodeId] = true
			}
		}
	}
	return stopAgain, fenceAgain
}

// unfit reports whether a broker should lead no shards.
func (p *planner) unfit(node string) bool { return p.view.health[node].Slow || p.mustNotLead(node) }

// unready reports whether a broker should get no more shard leaders.
func (p *planner) unready(node string) bool { return p.unfit(node) || p.restoring(node) }

// mustNotLead reports whether a broker's disk hangs or is full, it is being drained or in maintenance, or it can't stay up.
func (p *planner) mustNotLead(node string) bool {
	h, b := p.view.health[node], p.brokers[node]
	return h.Stalled || h.Full || b.GetState() == pb.BrokerState_BROKER_STATE_DRAINING || b.GetMaintenance() || p.givenUp[node]
}

// brokerStays reports whether a broker is expected to keep its replicas, even if it is down now.
func (p *planner) brokerStays(node string) bool {
	b := p.brokers[node]
	switch b.GetState() {
	case pb.BrokerState_BROKER_STATE_LIVE, pb.BrokerState_BROKER_STATE_FENCED, pb.BrokerState_BROKER_STATE_STOPPING:
		return !b.Draining && !p.givenUp[node]
	}
	return false
}

// giveUpBrokers sets givenUp, and schedules a plan for when the next broker has been away
// for too long.
func (p *planner) giveUpBrokers() {
	for node, b := range p.brokers {
		away := p.view.away[node]
		switch {
		case b.Maintenance, b.State == pb.BrokerState_BROKER_STATE_GONE, b.State == pb.BrokerState_BROKER_STATE_LIVE && away == 0:
			continue
		case b.State != pb.BrokerState_BROKER_STATE_LIVE:
			away = max(away, unchanged(p.state, b, p.view.nowMs))
		}
		if b.MaintenanceChangedMs != 0 { // the time in maintenance does not count
			away = min(away, metadata.Uptime(p.state.Cluster(), b.MaintenanceChangedMs, p.view.nowMs))
		}
		// The whole cluster may have been down before this process started. An outage of up to
		// MaxStep leaves no gap in the metadata, so that much of the earlier time does not count.
		away = min(away, max(away-metadata.MaxStep, time.Duration(p.view.nowMs-p.view.startedMs)*time.Millisecond))
		giveUpMs := p.view.nowMs + (p.view.replaceAfter - away).Milliseconds()
		p.planAgainAt(giveUpMs)
		p.givenUp[node] = p.isDue(giveUpMs)
	}
}

// unchanged returns how long a broker has been in its state. It ignores the metadata's gaps, in
// which the whole cluster was down. So after a power cut, brokers that start a little later than
// the others keep their replicas.
func unchanged(state *metadata.State, b *pb.Broker, nowMs int64) time.Duration {
	return metadata.Uptime(state.Cluster(), b.ChangedMs, nowMs)
}
