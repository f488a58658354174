package metadata

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file keeps the copies that have committed records which their shard has lost (I29). Such a copy is no
// replica any more, so no repair, move or drain touches it. broker/replication/replica/missing_committed.go finds them.

// LastCopies returns a shard's last copies that wait for an operator.
func LastCopies(sh *pb.Shard) (kept []*pb.LastCopy) {
	for _, c := range sh.GetLastCopies() {
		if c.GetReleasedMs() == 0 && !finished(sh) {
			kept = append(kept, c)
		}
	}
	return kept
}

// LastCopy returns the entry of a copy, whether it is released or not, or nil.
func LastCopy(sh *pb.Shard, id uint64) *pb.LastCopy {
	for _, c := range sh.GetLastCopies() {
		if c.GetReplicaId() == id {
			return c
		}
	}
	return nil
}

// handOver begins a new epoch with the member that the leader has named, if that member may lead. It raises the shard's version
// in any case, because the leader learns the outcome by waiting for a newer version.
func (d *draft) handOver(sh *pb.Shard, successor uint64) {
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber()) // after a refusal too, the leader waits for a new version
	if d.rank(sh, ReplicaByID(sh, successor)) > 0 && d.CanElect(sh) {
		sh.Leader = successor
		sh.Epoch++
	}
}

// retire turns a replica outside the in-sync set into a last copy. Its broker gets a new replica.
func (d *draft) retire(sh *pb.Shard, c *pb.LastCopy) stream.Kind {
	r := ReplicaByID(sh, c.GetReplicaId())
	if r == nil || r.GetNodeId() != c.GetNodeId() || slices.Contains(sh.GetInSync(), r.GetId()) {
		return stream.Invalid
	}
	if c.GetStart() < c.GetEnd() { // otherwise its records have expired
		d.putLastCopy(sh, c)
	}
	d.void(d.Shard(sh.GetStreamId(), sh.GetNumber()), r.GetNodeId())
	return 0
}

// keepCopy records a last copy that had left its shard before anybody could compare it.
func (d *draft) keepCopy(c *pb.KeepCopy) *pb.CommandResult {
	if res := d.checkIncarnation(c.GetCopy().GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	sh, id := d.Shard(c.GetStreamId(), c.GetShard()), c.GetCopy().GetReplicaId()
	if sh != nil && !finished(sh) && ReplicaByID(sh, id) == nil && LastCopy(sh, id) == nil {
		d.putLastCopy(sh, c.GetCopy())
	}
	return &pb.CommandResult{}
}

// releaseCopy ends the wait for an operator. The entry stays as the record of the loss.
func (d *draft) releaseCopy(c *pb.ReleaseCopy) *pb.CommandResult {
	sh := d.Shard(c.GetStreamId(), c.GetShard())
	kept := LastCopy(sh, c.GetReplicaId())
	if kept == nil {
		return refuse(stream.NotFound, "shard %d of stream %d has no last copy %d", c.GetShard(), c.GetStreamId(), c.GetReplicaId())
	}
	if kept.GetReleasedMs() == 0 {
		kept = proto.CloneOf(kept)
		kept.ReleasedMs, kept.ReleasedBy = d.now, c.GetBy()
		d.putLastCopy(sh, kept)
	}
	return &pb.CommandResult{}
}

func (d *draft) putLastCopy(sh *pb.Shard, c *pb.LastCopy) {
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	sh.LastCopies = append(otherLastCopies(sh, c.GetReplicaId()), c)
}

func otherLastCopies(sh *pb.Shard, id uint64) []*pb.LastCopy {
	return slices.DeleteFunc(slices.Clone(sh.GetLastCopies()), func(c *pb.LastCopy) bool { return c.GetReplicaId() == id })
}

// LastCopiesOn returns how many last copies on a broker wait for an operator.
func (s *State) LastCopiesOn(node string) (n int) {
	for _, of := range s.Streams() {
		for _, sh := range s.Shards(of.GetId()) {
			for _, c := range LastCopies(sh) {
				if c.GetNodeId() == node {
					n++
				}
			}
		}
	}
	return n
}
