package metadata

import (
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// fenceBroker moves all leaderships away from a dead broker and removes it from
// the in-sync sets, in one raft entry. Repeating the command removes replicas
// that min-in-sync required the first time.
func (d *draft) fenceBroker(c *pb.FenceBroker) *pb.CommandResult {
	if res := d.checkIncarnation(c.GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	switch d.Broker(c.GetNodeId()).GetState() {
	case pb.BrokerState_BROKER_STATE_GONE:
		return refuse(stream.WrongState, "broker %q is gone", c.GetNodeId())
	case pb.BrokerState_BROKER_STATE_FENCED:
	default:
		if c.GetAgain() {
			return refuse(stream.WrongState, "broker %q was readmitted", c.GetNodeId())
		}
		d.setBrokerState(c.GetNodeId(), pb.BrokerState_BROKER_STATE_FENCED, c.GetReason())
	}
	for _, at := range d.shardsOn(c.GetNodeId()) {
		d.vacate(d.at(at), c.GetNodeId())
	}
	return &pb.CommandResult{Incarnation: c.GetIncarnation()}
}

// vacate moves a shard's leadership away from a fenced node. It also removes
// the node's replicas from the in-sync set, as far as min-in-sync allows, so
// that writes do not wait for them. If the node is only a follower, the epoch
// stays.
//
// An offline shard keeps its whole in-sync set, so that whichever member returns first can lead.
func (d *draft) vacate(sh *pb.Shard, node string) {
	led := ReplicaByID(sh, sh.GetLeader()).GetNodeId() == node
	switch {
	case led:
		sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
		// Without a candidate, the shard goes offline and keeps its whole in-sync set.
		if d.candidate(sh) != 0 {
			shrink(sh, node)
		}
		d.elect(sh)
	case sh.GetLeader() != 0 && AboveMinInSync(sh) && inSyncOn(sh, node):
		shrink(d.editShard(sh.GetStreamId(), sh.GetNumber()), node)
	}
}

// unfenceBroker readmits a fenced broker to elections and in-sync sets. The
// broker at once becomes the leader of offline shards for which it is in sync.
func (d *draft) unfenceBroker(c *pb.UnfenceBroker) *pb.CommandResult {
	if res := d.checkIncarnation(c.GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	if d.Broker(c.GetNodeId()).GetState() == pb.BrokerState_BROKER_STATE_FENCED {
		state, reason := upState(d.Broker(c.GetNodeId()))
		d.setBrokerState(c.GetNodeId(), state, reason)
		for _, at := range d.shardsOn(c.GetNodeId()) {
			d.electOffline(d.at(at))
		}
	}
	return &pb.CommandResult{Incarnation: c.GetIncarnation()}
}

// stopBroker prepares a running broker for shutdown. The broker gives up each
// leadership that another broker can take, and leaves each in-sync set that is
// above min-in-sync. Repeating the command retries the remaining shards.
func (d *draft) stopBroker(c *pb.StopBroker) *pb.CommandResult {
	node := c.GetNodeId()
	if res := d.checkIncarnation(node, c.GetIncarnation()); res != nil {
		return res
	}
	switch d.Broker(node).GetState() {
	case pb.BrokerState_BROKER_STATE_GONE, pb.BrokerState_BROKER_STATE_FENCED:
		return refuse(stream.WrongState, "broker %q is %s", node, d.Broker(node).GetState())
	case pb.BrokerState_BROKER_STATE_STOPPING:
	default:
		d.setBrokerState(node, pb.BrokerState_BROKER_STATE_STOPPING, "asked to stop")
	}
	for _, at := range d.shardsOn(node) {
		d.release(d.at(at), node)
	}
	return &pb.CommandResult{Incarnation: c.GetIncarnation()}
}

// release is like vacate for a stopping broker. That broker still runs, so it keeps a leadership that no other broker can take.
func (d *draft) release(sh *pb.Shard, node string) {
	moves := false
	if ReplicaByID(sh, sh.GetLeader()).GetNodeId() == node {
		next := ReplicaByID(sh, d.candidate(sh))
		// Two stopping brokers would pass the leadership back and forth.
		if d.Broker(next.GetNodeId()).GetState() == pb.BrokerState_BROKER_STATE_STOPPING || next == nil {
			return
		}
		moves = true
	}
	leaves := sh.GetLeader() != 0 && AboveMinInSync(sh) && inSyncOn(sh, node)
	if !moves && !leaves {
		return
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	if leaves {
		shrink(sh, node)
	}
	if moves {
		d.elect(sh)
	}
}
