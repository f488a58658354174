package metadata

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file creates the cluster, and registers its brokers. A broker registers at each start, and gets a higher
// incarnation number. The metadata then refuses the commands of its earlier processes.

// FormatVersion is the version of a new cluster's metadata. Also see formatForgotten.
const FormatVersion = 1

const tokenKeySize = 32

func (d *draft) initCluster(c *pb.InitCluster) *pb.CommandResult {
	switch {
	case d.cluster != nil:
		return refuse(stream.AlreadyExists, "the cluster already has the id %s", d.cluster.GetId())
	case c.GetClusterId() == "":
		return refuse(stream.Invalid, "no cluster id")
	case len(c.GetTokenKey()) != tokenKeySize:
		return refuse(stream.Invalid, "token key of %d bytes instead of %d", len(c.GetTokenKey()), tokenKeySize)
	}
	d.cluster = &pb.ClusterInfo{
		Id: c.GetClusterId(), FormatVersion: FormatVersion, TokenKey: c.GetTokenKey(), NowMs: d.now,
		NextStreamId: 1, NextReplicaId: 1, AccountId: c.GetAccountId(), Limits: c.GetLimits(),
	}
	return &pb.CommandResult{}
}

// registerBroker starts a broker's new incarnation. Every shard that the previous process led gets a
// new epoch (I4). If the disk has changed since the last registration, all the broker's replica ids
// become invalid (I8, I11).
//
// The metadata cannot distinguish a restart from a second running broker with the same node id. The
// controller tells them apart by their beats.
func (d *draft) registerBroker(c *pb.RegisterBroker) *pb.CommandResult {
	b := c.GetBroker()
	if b.GetNodeId() == "" || b.GetDiskId() == "" {
		return refuse(stream.Invalid, "a broker needs a node id and a disk id")
	}
	old := d.Broker(b.GetNodeId())
	if c.ExpectedIncarnation != nil && c.GetExpectedIncarnation() != old.GetIncarnation() {
		return refuse(stream.Stale, "broker %q is in incarnation %d, not in %d: another registration came first",
			b.GetNodeId(), old.GetIncarnation(), c.GetExpectedIncarnation())
	}
	if why := d.TooOld(b.GetNodeId(), b.GetFeatureLevel()); why != "" {
		return refuse(stream.WrongState, "%s", why)
	}
	renewed := &pb.Broker{
		NodeId: b.GetNodeId(), Incarnation: old.GetIncarnation() + 1, DiskId: b.GetDiskId(),
		GrpcAddress: b.GetGrpcAddress(), RaftAddress: b.GetRaftAddress(), GossipAddress: b.GetGossipAddress(),
		HttpAddress: b.GetHttpAddress(), Zone: b.GetZone(), FeatureLevel: b.GetFeatureLevel(), ShardLimits: b.GetShardLimits(),
		State: pb.BrokerState_BROKER_STATE_FENCED, ChangedMs: d.now, NotedFrame: c.GetJournalFrame(),
	}
	if old.GetState() == pb.BrokerState_BROKER_STATE_GONE && old.GetDiskId() == b.GetDiskId() {
		return refuse(stream.WrongState, "broker %q was removed from the cluster: to add it again, start it with an empty data directory", b.GetNodeId())
	}
	if old.GetState() != pb.BrokerState_BROKER_STATE_GONE {
		renewed.Draining = old.GetDraining()
		renewed.Maintenance, renewed.MaintenanceChangedMs = old.GetMaintenance(), old.GetMaintenanceChangedMs()
	}
	d.putBroker(renewed)
	gone := old != nil && !sameDisk(old, c)
	hosted := d.shardsOn(b.GetNodeId())
	for _, at := range hosted {
		d.vacate(d.at(at), b.GetNodeId())
		if gone {
			d.void(d.at(at), b.GetNodeId())
		}
	}
	// Changing renewed in place is safe, because only this draft refers to it.
	renewed.State, renewed.Reason = upState(renewed)
	for _, at := range hosted {
		d.electOffline(d.at(at))
	}
	return &pb.CommandResult{Incarnation: renewed.GetIncarnation()}
}

// sameDisk reports whether a registration comes from the previously registered disk, and that disk was not rolled back to a
// snapshot. A disk that was rolled back has an older incarnation than the metadata, or its journal (the broker's write-ahead log)
// ends before the frame that noteFrames has recorded. Below FeatureIncarnation, a disk may have stored no incarnation, so its id
// alone decides.
func sameDisk(old *pb.Broker, c *pb.RegisterBroker) bool {
	if old.GetIncarnation() == 0 { // a restore has named the broker, and could not know its disk
		return true
	}
	if old.GetDiskId() != c.GetBroker().GetDiskId() {
		return false
	}
	if c.GetLastIncarnation() == 0 && old.GetFeatureLevel() < FeatureIncarnation {
		return true
	}
	return c.GetLastIncarnation() == old.GetIncarnation() && c.GetJournalFrame() >= old.GetNotedFrame()
}

// noteFrames records the last durable frame of each broker's journal. sameDisk
// uses the frame to detect a disk that was restored from a backup.
func (d *draft) noteFrames(c *pb.NoteFrames) *pb.CommandResult {
	for _, note := range c.GetNotes() {
		old := d.Broker(note.GetNodeId())
		if old == nil || old.GetIncarnation() != note.GetIncarnation() || old.GetNotedFrame() >= note.GetFrame() {
			continue
		}
		b := proto.Clone(old).(*pb.Broker)
		b.NotedFrame = note.GetFrame()
		d.putBroker(b)
	}
	return &pb.CommandResult{}
}

// void removes a node's lost or damaged replicas from a shard. A replica that the in-sync set needs
// for min-in-sync (I1) stays as LOST until another replica replaces it. Unless the stream is being
// deleted, the node gets a replica with a new id (I8) at the same position in the list, because the
// order decides elections.
func (d *draft) void(sh *pb.Shard, node string) {
	if finished(sh) {
		return
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	var kept, lost []*pb.Replica
	place := -1
	for _, r := range sh.GetReplicas() {
		switch {
		case r.GetNodeId() != node:
			kept = append(kept, r)
			continue
		// A replica outside the in-sync set is simply dropped.
		case !slices.Contains(sh.GetInSync(), r.GetId()):
		case AboveMinInSync(sh):
			sh.InSync = without(sh.GetInSync(), r.GetId())
		default:
			lost = append(lost, &pb.Replica{Id: r.GetId(), NodeId: node, State: pb.ReplicaState_REPLICA_STATE_LOST})
		}
		if place < 0 {
			place = len(kept)
		}
	}
	if d.Stream(sh.GetStreamId()).GetStatus() != pb.StreamStatus_STREAM_STATUS_DELETING {
		kept = slices.Insert(kept, place, d.newReplica(node))
	}
	sh.Replicas = append(kept, lost...)
}

// newReplica returns a replica with an id that was never used before (I8).
func (d *draft) newReplica(node string) *pb.Replica {
	cluster := d.editCluster()
	id := cluster.GetNextReplicaId()
	cluster.NextReplicaId++
	return &pb.Replica{Id: id, NodeId: node, State: pb.ReplicaState_REPLICA_STATE_NEW}
}

// putBroker adds or replaces a broker. No earlier state may refer to b.
func (d *draft) putBroker(b *pb.Broker) {
	i, known := findBroker(d.brokers, b.GetNodeId())
	d.brokers = slices.Clone(d.brokers)
	if known {
		d.brokers[i] = b
	} else {
		d.brokers = slices.Insert(d.brokers, i, b)
	}
}

// setBrokerState sets the state of a broker, which must exist.
func (d *draft) setBrokerState(node string, to pb.BrokerState, reason string) {
	b := proto.CloneOf(d.Broker(node))
	b.State, b.Reason = to, reason
	b.ChangedMs = d.now
	d.putBroker(b)
}

// shardPosition is a shard's position in the state.
type shardPosition struct {
	stream uint64
	shard  uint32
}

func (d *draft) at(p shardPosition) *pb.Shard { return d.Shard(p.stream, p.shard) }

// shardsOn returns the shards that have a replica on the node, in a deterministic order.
func (d *draft) shardsOn(node string) []shardPosition {
	var found []shardPosition
	for e := range d.table.all {
		for _, sh := range e.shards {
			for _, r := range sh.GetReplicas() {
				if r.GetNodeId() == node {
					found = append(found, shardPosition{e.stream.GetId(), sh.GetNumber()})
					break
				}
			}
		}
	}
	return found
}
