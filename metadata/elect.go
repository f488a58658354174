package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
)

// electable returns a broker's rank in elections, or 0 if the broker cannot
// lead. The lowest rank wins. A stopping broker ranks last, but can lead while
// it runs.
func electable(b *pb.Broker) int {
	switch b.GetState() {
	case pb.BrokerState_BROKER_STATE_LIVE:
		return 1
	case pb.BrokerState_BROKER_STATE_DRAINING:
		return 2
	case pb.BrokerState_BROKER_STATE_STOPPING:
		return 3
	}
	return 0
}

// CanElect reports whether a shard has enough undamaged members on running brokers for a new leader:
// one that leads, and Spare more with which it compares its log (I2).
func (s *State) CanElect(sh *pb.Shard) bool {
	n := 0
	for _, r := range sh.GetReplicas() {
		if s.rank(sh, r) > 0 {
			n++
		}
	}
	return n > int(sh.GetSpare())
}

// rank returns the rank of a replica's broker, or 0 if the replica cannot lead.
func (s *State) rank(sh *pb.Shard, r *pb.Replica) int {
	if r.GetState() != pb.ReplicaState_REPLICA_STATE_CREATED || !slices.Contains(sh.GetInSync(), r.GetId()) {
		return 0
	}
	return electable(s.Broker(r.GetNodeId()))
}

// candidate returns the id of the replica that should lead the shard, or 0 if
// none can. The replica must be in sync (I2), on disk, undamaged, and on a
// running broker. The broker's rank decides first. The order of placement
// breaks ties, which spreads a dead broker's shards over the other brokers.
func (d *draft) candidate(sh *pb.Shard) uint64 {
	if !d.CanElect(sh) {
		return 0
	}
	var best uint64
	bestRank := 0
	for _, r := range sh.GetReplicas() {
		if rank := d.rank(sh, r); rank > 0 && (best == 0 || rank < bestRank) {
			best, bestRank = r.GetId(), rank
		}
	}
	return best
}

// elect makes the candidate the shard's leader, or takes the shard offline if there is no candidate.
// Either way, a new epoch starts (I4). The shard must come from editShard.
func (d *draft) elect(sh *pb.Shard) {
	sh.Leader = d.candidate(sh)
	sh.Epoch++
}

// electOffline elects a leader for an offline shard if one of its replicas can
// lead.
func (d *draft) electOffline(sh *pb.Shard) {
	if sh.GetLeader() == 0 && d.candidate(sh) != 0 {
		d.elect(d.editShard(sh.GetStreamId(), sh.GetNumber()))
	}
}

// finished reports whether a shard will never have replicas again, because it
// has expired or is an intermediate shard of a reshard.
func finished(sh *pb.Shard) bool {
	isIntermediate := sh.GetReplicationFactor() == 0 && len(sh.GetReplicas()) == 0
	return sh.GetState() == pb.ShardState_SHARD_STATE_EXPIRED || isIntermediate
}

// form gives a new shard its in-sync set and leader once all its replicas are on disk. The replicas
// are empty, so none needs to catch up. If the in-sync set existed earlier, a replica that was never
// created would look like a lost replica.
func (d *draft) form(sh *pb.Shard) {
	if IsFormed(sh) || len(sh.GetReplicas()) == 0 {
		return
	}
	var all []uint64
	for _, r := range sh.GetReplicas() {
		if r.GetState() != pb.ReplicaState_REPLICA_STATE_CREATED {
			return
		}
		all = append(all, r.GetId())
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	sh.MinInSync = uint32(min(2, len(all)))
	setInSync(sh, all)
	// Writes must not wait for replicas on dead brokers.
	for _, r := range sh.GetReplicas() {
		if electable(d.Broker(r.GetNodeId())) == 0 {
			shrink(sh, r.GetNodeId())
		}
	}
	d.elect(sh)
}
