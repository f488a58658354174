package shards

import (
	"maps"
	"slices"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// An alarm reports a state that the replication protocol excludes, such as a follower that lacks records which it had
// acknowledged. This file keeps the last alarm about each broker, for `cluster status`.

// alarmsLast is how long the node's status has an alarm.
const alarmsLast = 15 * time.Minute

type alarm struct {
	message *pb.Alarm
	at      time.Duration
}

func (e *env) Alarm(r *replica.Replica, suspect stream.NodeID, what string) {
	id := r.Key().Shard
	e.logger.Error("a broker's copy of a shard lacks records; see `shardstream cluster status`", "broker", suspect, "shard", id, "what", what)
	e.mu.Lock()
	defer e.mu.Unlock()
	message := &pb.Alarm{Suspect: string(suspect), StreamId: uint64(id.Stream), Shard: id.Number, What: what}
	e.alarms[suspect] = alarm{message, e.Elapsed()}
}

func (e *env) Dropped(key stream.ReplicaKey, from, end stream.Offset, lastArrival int64) {
	e.logger.Info("dropped the records of unfinished puts, which the shard leader does not have",
		"shard", key.Shard, "offset", uint64(from), "records", uint64(end-from), "last_arrival", text.Time(lastArrival))
}

// Alarms returns the last alarm about each broker, if it is recent.
func (h *Host) Alarms() (recent []*pb.Alarm) {
	e := h.env
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, node := range slices.Sorted(maps.Keys(e.alarms)) {
		if a := e.alarms[node]; e.Elapsed()-a.at < alarmsLast {
			recent = append(recent, a.message)
		}
	}
	return recent
}

// CountMissingCommitted returns how many shards this node leads although a follower has committed records that it lacks.
func (h *Host) CountMissingCommitted() int { return h.count((*hosted).IsMissingCommitted) }
