package health

import (
	"fmt"
	"slices"

	"shardstream/admin/lag"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A restore from a backup gives each shard one copy, on one broker. The shards that a broker has got are its share. This
// file reports missing shares, and the deliveries that wait for an operator after the restore.

// onlyRestored returns the copy that a restore has given a shard, or nil if there is none or if
// another broker has copied it.
func onlyRestored(s *pb.Shard) *pb.Replica {
	if r, restored := metadata.LastRecovery(s); restored && s.ReplicationFactor > 1 && slices.Equal(s.InSync, []uint64{r.ReplicaId}) {
		return metadata.ReplicaByID(s, r.ReplicaId)
	}
	return nil
}

// lacksShare reports whether a shard's only copy is from a restore, and is missing or damaged.
func lacksShare(s *pb.Shard) bool {
	r := onlyRestored(s)
	return r != nil && r.State != pb.ReplicaState_REPLICA_STATE_CREATED
}

// RestoreRemedy returns the remedy for a broker that lacks its share of a restore.
func RestoreRemedy(node, cluster string) string {
	return fmt.Sprintf("while the other brokers run, stop broker %s, move its data directory aside, run its 'shardstream restore' again "+
		"with the same --backup and with --cluster-id %s, and start it; when all brokers have their shares, run: shardstream cluster recover", node, cluster)
}

// shares reports the brokers that lack their shares of a restore.
func (x *examiner) shares() {
	missing, newDisk := groups[string]{}, make(map[string]bool)
	for s := range x.v.shards {
		if r := onlyRestored(s); lacksShare(s) {
			missing.add(r.NodeId, x.v.shardTitle(s))
			newDisk[r.NodeId] = r.State == pb.ReplicaState_REPLICA_STATE_LOST
		}
	}
	for node, t := range sorted(missing) {
		cause, do := "lacks its share of the restore", "the backup has the records: "+RestoreRemedy(node, x.v.Meta.Cluster.GetId())
		if newDisk[node] { // the metadata can't know whether the operator has restored this disk
			cause, do = "has a new disk, and no broker has copied its share of the restore", "if you have restored this disk, run: shardstream cluster recover; otherwise "+do
		}
		x.find(Critical, do, "broker %s %s, so %s offline: %s", node, cause, t.subject("is", "are"), t)
	}
}

// waitingDeliveries reports that mappings and channels wait after a restore. They count as consumers in trouble, because
// their records continue to expire.
func (x *examiner) waitingDeliveries() {
	if x.v.Meta.DeliveriesWait() {
		x.noteOn(Consumer{Reason: lag.Unattended}, lag.ResumeAdvice, "all mappings and channels wait, because the cluster was restored from a backup")
	}
}
