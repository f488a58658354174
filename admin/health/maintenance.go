package health

import (
	"slices"
	"time"

	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// An operator puts a broker into maintenance before stopping it. The broker then hands over the shards that it leads, and
// the cluster does not replace its replicas. This file tells how far that has got, and how far the broker's return has.

// HandOverLeft returns what a broker in maintenance still has to hand over, or "" if it leads no shard
// that another broker could lead, and no shard waits for a replica to take its place in the in-sync set.
func HandOverLeft(v *View, node string) string {
	n, needed := 0, 0
	for shard := range v.shards {
		if metadata.LeaderNode(shard) == node && len(shard.InSync) > 1 {
			n++
		}
		if v.awaitsJoin(shard, node) {
			needed++
		}
	}
	if n > 0 {
		return "it still leads " + text.Plural(n, "shard")
	}
	if needed > 0 {
		return "puts to " + text.Plural(needed, "shard") + " need it until another replica has joined the in-sync set"
	}
	return ""
}

// ReturnLeft returns what keeps a broker from being back in service, or "" if it runs, has caught up and can deduplicate retries.
// It ignores replicas that can't catch up.
func ReturnLeft(v *View, node string) string {
	b := v.Meta.Broker(node)
	process := v.Nodes[node]
	// The metadata may still describe the broker's previous process.
	isRegistered := process != nil && process.Status.GetIncarnation() == b.GetIncarnation()
	isUp := b.GetState() == pb.BrokerState_BROKER_STATE_LIVE || b.GetState() == pb.BrokerState_BROKER_STATE_DRAINING
	if !isRegistered || !isUp {
		return "it is not up: start it, or check its log"
	}
	n, avoided := 0, v.avoidedReplicas()
	for shard := range v.shards {
		behind := func(r *pb.Replica) bool { return r.NodeId == node && avoided.IsBehind(shard, r) }
		if shard.Leader != 0 && !metadata.Stranded(shard) && slices.ContainsFunc(shard.Replicas, behind) {
			n++
		}
	}
	switch {
	case n == 0 && v.Nodes[node].Status.GetRestoring():
		return "it is reading its recent records to deduplicate retries"
	case n == 0:
		return ""
	case v.slowVerdicts()[node] != nil:
		return "it is slow, and stays out of sync until it keeps up; the cluster's status shows the cause"
	}
	return text.Plural(n, "replica") + " of it " + choose(n, "is", "are") + " catching up"
}

// maintenance reports a broker in maintenance. The finding is a warning while the broker is down,
// because the cluster never replaces its replicas.
func (x *examiner) maintenance(b *pb.Broker) {
	leave := "shardstream cluster maintenance leave " + b.NodeId + " --wait"
	since := time.UnixMilli(b.MaintenanceChangedMs).UTC().Format(time.RFC3339)
	if x.answers[b.NodeId] {
		x.find(Note, "when the work is done: "+leave, "broker %s is in maintenance since %s", b.NodeId, since)
	} else {
		x.find(Warning, "start it, and run: "+leave, "broker %s is in maintenance since %s, and is down; no other broker replaces it", b.NodeId, since)
	}
}
