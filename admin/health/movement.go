package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"shardstream/admin/avoided"
	"shardstream/internal/text"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Movement is what a drain, a rebalance or the move to groups still has to do. A group is a fixed set of placement.GroupSize
// brokers. Puts are cheaper if each shard has its replicas on exactly the brokers of one group.
type Movement struct {
	Done     bool     `json:"done"`
	Replicas int      `json:"replicasLeft"`
	Leaders  int      `json:"leadersLeft"`
	UnderWay int      `json:"replicasUnderWay"`
	Bytes    uint64   `json:"bytesLeft"`
	Seconds  int64    `json:"secondsLeft"` // -1: unknown
	Blocked  []string `json:"blocked"`     // obstacles to the movement, with their remedies

	lacksPlan bool // Replicas and Bytes count only the copies under way
}

// Drain returns what the drain of a broker still has to move.
//
// For each shard on the broker, Bytes counts the rest of the copy that is under way. If no copy has begun, it counts the whole
// shard, unless the shard already has enough complete replicas without this broker.
func Drain(v *View, node string) Movement {
	m := Movement{Seconds: -1, Blocked: []string{}}
	leaders, avoided := v.Leaders(), v.avoidedReplicas()
	need := make(map[uint32]int) // number of shards by replication factor
	offline := 0
	for shard := range v.shards {
		var mine, coming *pb.Replica
		for _, r := range shard.Replicas {
			switch {
			case r.NodeId == node:
				mine = r
			case avoided.IsBehind(shard, r):
				coming = r
			}
		}
		if mine == nil {
			continue
		}
		m.Replicas++
		if mine.Id == shard.Leader {
			m.Leaders++
		}
		if metadata.IsOffline(shard) {
			offline++
		}
		need[shard.ReplicationFactor]++
		report := leaders[shard.Leader]
		switch {
		case coming != nil:
			m.UnderWay++
			m.Bytes += remaining(report, coming)
		case len(shard.InSync)+metadata.CountReplicas(shard, avoided.Has) <= int(shard.ReplicationFactor):
			m.Bytes += report.GetBytes()
		}
	}
	m.Done = m.Replicas == 0
	live := 0
	for _, b := range v.Meta.Brokers {
		if b.State == pb.BrokerState_BROKER_STATE_LIVE && b.NodeId != node {
			live++
		}
	}
	for _, factor := range slices.Backward(slices.Sorted(maps.Keys(need))) {
		if live < int(factor) {
			m.Blocked = append(m.Blocked, fmt.Sprintf("%s of it: each needs %d other brokers, and only %d are up: start or add one",
				text.Plural(need[factor], "shard"), factor, live))
		}
	}
	if offline > 0 {
		m.Blocked = append(m.Blocked, fmt.Sprintf("%s of it %s offline: see shardstream cluster status", text.Plural(offline, "shard"), choose(offline, "is", "are")))
	}
	m.Blocked = append(m.Blocked, fullDisks(v, node)...)
	if !m.Done && m.UnderWay == 0 {
		m.Blocked = append(m.Blocked, Shortages(v)...)
	}
	return m
}

// Rebalance returns what a rebalance still has to move: the replicas that are being copied, and those of the raft
// leader's plan. A new leader has no plan for a moment.
func Rebalance(v *View) Movement {
	m := Movement{Seconds: -1, Blocked: []string{}, Done: v.Meta.Cluster.GetRebalancingSinceMs() == 0}
	if m.Done {
		return m
	}
	for _, b := range v.Meta.Brokers {
		if b.State == pb.BrokerState_BROKER_STATE_FENCED && !b.Draining {
			m.Blocked = append(m.Blocked, fmt.Sprintf("broker %s is down: start it, drain it, or wait for --replace-after", b.NodeId))
		}
	}
	leaders, avoided, offline := v.Leaders(), v.avoidedReplicas(), 0
	for shard := range v.shards {
		if len(shard.Replicas) > 0 && metadata.IsOffline(shard) {
			offline++
		}
		m.addCopies(v, shard, leaders[shard.Leader], avoided)
	}
	m.lacksPlan = v.Placement() == nil
	m.Replicas += int(v.Placement().GetReplicas())
	m.Bytes += uint64(v.Placement().GetBytes())
	m.Blocked = append(m.Blocked, Shortages(v)...)
	if offline > 0 {
		m.Blocked = append(m.Blocked, fmt.Sprintf("%s %s offline: see shardstream cluster status", text.Plural(offline, "shard"), choose(offline, "is", "are")))
	}
	return m
}

// addCopies adds a shard's replicas that live brokers are copying. leader is the report of its leader, or nil.
func (m *Movement) addCopies(v *View, shard *pb.Shard, leader *pb.ReplicaStatus, set avoided.Set) {
	for _, r := range shard.Replicas {
		if set.IsBehind(shard, r) && v.Meta.Broker(r.NodeId).GetState() == pb.BrokerState_BROKER_STATE_LIVE {
			m.Replicas++
			m.UnderWay++
			m.Bytes += remaining(leader, r)
		}
	}
}

// Regroup estimates what must be copied until all shards that take records are in groups. It assumes that each shard goes to the
// group that already has most of its replicas. The controller may choose another group, so the figures are lower bounds.
func Regroup(v *View) Movement {
	m := Movement{Seconds: -1, Blocked: []string{}}
	groups, leaders, avoided := metadata.Groups(v.Meta.Cluster), v.Leaders(), v.avoidedReplicas()
	for s := range v.Meta.All {
		for _, shard := range s.Shards {
			if len(groups) < 2 || !metadata.Regroups(s.Stream, shard) || metadata.InGroup(shard, groups) {
				continue
			}
			lacking := placement.GroupSize
			for _, g := range groups {
				lacking = min(lacking, len(slices.DeleteFunc(slices.Clone(g), func(node stream.NodeID) bool { return metadata.ReplicaOn(shard, node) != nil })))
			}
			m.Replicas += lacking
			m.Bytes += uint64(lacking) * leaders[shard.Leader].GetBytes()
			if lacking == 0 {
				m.addCopies(v, shard, leaders[shard.Leader], avoided)
			}
		}
	}
	m.Done = m.Replicas == 0
	if node := v.Meta.Cluster.GetGrouping().GetHaltedBy(); node != "" {
		m.Blocked = append(m.Blocked, fmt.Sprintf("the disk of broker %s became full: make room, and run shardstream cluster rebalance", node))
	}
	return m
}

// regrouping reports the move to groups, unless a rebalance includes that move.
func (x *examiner) regrouping() {
	if x.v.Meta.Cluster.GetRebalancingSinceMs() != 0 {
		return
	}
	m := Regroup(x.v)
	do := "nothing: they move a few at a time, once all brokers have been up for some minutes, as far as the disks stay below their high-water mark; to start at once: shardstream cluster rebalance"
	for _, b := range x.v.Brokers() {
		if b.State != pb.BrokerState_BROKER_STATE_LIVE || b.Maintenance {
			do = fmt.Sprintf("they wait until broker %s is back in service, or removed", b.NodeId)
		}
	}
	if len(m.Blocked) > 0 {
		do = ""
	}
	if !m.Done {
		x.find(Note, do, "shards are moving to the groups of brokers, which makes puts cheaper: %s", m)
	}
}

func (m Movement) String() string {
	parts := []string{text.Plural(m.Replicas, "replica") + " left"}
	if m.Leaders > 0 {
		parts = append(parts, text.Plural(m.Leaders, "leadership"))
	}
	if m.UnderWay > 0 {
		parts = append(parts, fmt.Sprintf("%d being copied", m.UnderWay))
	}
	parts = append(parts, text.Bytes(m.Bytes)+" to copy")
	if m.Seconds >= 0 {
		parts = append(parts, "about "+(time.Duration(m.Seconds)*time.Second).String())
	}
	line := strings.Join(parts, ", ")
	if m.Replicas == 0 { // the last plan may be older than the rebalance
		line = "waiting for the raft leader's next plan"
	} else if m.lacksPlan {
		line = "at least " + line
	}
	if len(m.Blocked) > 0 {
		line += "; it can't finish: " + strings.Join(m.Blocked, "; ")
	}
	return line
}

// remaining returns how many bytes a replica that is being copied still needs.
func remaining(leader *pb.ReplicaStatus, r *pb.Replica) uint64 {
	for _, f := range leader.GetFollowers() {
		if f.ReplicaId == r.Id && f.Attached {
			return f.RemainingBytes
		}
	}
	return leader.GetBytes()
}

func fullDisks(v *View, except string) (all []string) {
	for _, b := range v.Meta.Brokers {
		if b.NodeId != except && v.Nodes[b.NodeId].Status.GetDiskFull() {
			all = append(all, fmt.Sprintf("the disk of broker %s is almost full: it takes no replicas", b.NodeId))
		}
	}
	return all
}

// shards yields the shards of all streams that are not being deleted.
func (v *View) shards(yield func(*pb.Shard) bool) {
	for _, name := range v.Meta.AllNames() {
		s := v.Meta.StreamByName(name)
		if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
			continue
		}
		for _, shard := range s.Shards {
			if !yield(shard) {
				return
			}
		}
	}
}

// MoveRate follows the progress of one movement.
type MoveRate struct{ samples []moveSample }

// moveSample records how many bytes were left to copy.
type moveSample struct {
	at    time.Time
	bytes uint64
}

const rateWindow = 30 * time.Second

// SecondsLeft estimates the time left from the rate of the last half minute. It returns
// -1 if the rate is unknown.
func (r *MoveRate) SecondsLeft(now time.Time, bytes uint64) int64 {
	r.samples = append(r.samples, moveSample{now, bytes})
	for len(r.samples) > 2 && now.Sub(r.samples[1].at) >= rateWindow {
		r.samples = r.samples[1:]
	}
	first := r.samples[0]
	moved, took := float64(first.bytes)-float64(bytes), now.Sub(first.at).Seconds()
	if moved <= 0 || took <= 0 {
		return -1
	}
	return int64(float64(bytes)*took/moved) + 1
}
