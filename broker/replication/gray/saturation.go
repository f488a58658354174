package gray

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/netpath"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file recognises a disk that is slow only because of its load. Readers of old records saturate the disk of whichever
// broker leads their shards. A verdict then moves the shard leaders, and the next broker's disk becomes slow in turn.
//
// So the Judge remembers the latency of a slow broker whose leaders it moves, as a LoadedDisk (track). If another broker then
// gains leaders and shows a similar latency, while the first broker recovers, the LoadedDisk passes to that broker, and
// counts one move (review). After saturationMoves moves, the disk counts as saturated, and findings about it cause no
// verdict. A LoadedDisk's age is the time since it last explained its broker's latency.

const (
	// saturationMoves is how many moves of shard leaders a high latency must follow. One move can be a coincidence of two faults.
	saturationMoves = 2
	// settleTime is how long the findings about a disk can outlast its load.
	settleTime = 10 * time.Second
	// loadMemory is how long a load may pause, or take to reach the next shard leader.
	loadMemory = time.Minute
)

// A loadTracker tells disks that the load on their shard leaders saturates from disks that are slow by themselves. It has an entry
// for each broker. Entries survive a broker's restart, because a restart moves the load too.
type loadTracker map[string]*brokerLoad

type brokerLoad struct {
	leads      int            // how many shards the broker leads
	gainedAt   time.Time      // when leads last rose
	unloadedAt time.Time      // when leads last fell while the disk was loaded
	sync       time.Duration  // the disk's current latency; 0 if unknown
	disk       *pb.LoadedDisk // nil unless load may explain a high latency
}

func (b *brokerLoad) isSlowLeader() bool { return b.leads > 0 && b.sync >= minSlowSync }

// isExplainedBy reports whether the broker's disk is slow, and a known load can be the cause.
func (b *brokerLoad) isExplainedBy(load *pb.LoadedDisk) bool {
	return b.isSlowLeader() && !netpath.IsFarSlower(b.sync, time.Duration(load.SyncNs), 0)
}

func ageOf(disk *pb.LoadedDisk) time.Duration { return time.Duration(disk.AgeSeconds) * time.Second }

// observe records each broker's latency and number of shard leaders.
func (t loadTracker) observe(brokers map[string]*brokerState, leads map[string]int) {
	maps.DeleteFunc(t, func(node string, _ *brokerLoad) bool { return brokers[node] == nil })
	for node, state := range brokers {
		b := t[node]
		switch {
		case b == nil:
			b = new(brokerLoad)
			t[node] = b
		case leads[node] > b.leads:
			b.gainedAt = time.Now()
		case leads[node] < b.leads && b.disk != nil && ageOf(b.disk) <= syncWindow:
			b.unloadedAt = time.Now()
		}
		b.leads, b.sync = leads[node], syncTimeOf(state.evidence.GetDisk())
	}
}

// track starts to follow the latency of a broker whose shard leaders a verdict is about to move.
func (t loadTracker) track(node string) {
	if b := t[node]; b.disk == nil && b.isSlowLeader() {
		b.disk = &pb.LoadedDisk{NodeId: node, SyncNs: int64(b.sync)}
	}
}

// review counts one round, which lasts a second.
func (t loadTracker) review() {
	for _, node := range slices.Sorted(maps.Keys(t)) {
		b := t[node]
		for _, from := range t {
			if b.hasTakenLoadOf(from) && from.disk.Moves >= b.disk.GetMoves() {
				b.disk = &pb.LoadedDisk{NodeId: node, SyncNs: from.disk.SyncNs, Moves: from.disk.Moves + 1}
			}
		}
		if b.disk != nil {
			b.reviewDisk()
		}
	}
}

// hasTakenLoadOf reports whether shard leaders and a high latency have both moved to this broker from another.
func (b *brokerLoad) hasTakenLoadOf(from *brokerLoad) bool {
	leadersMoved := time.Since(from.unloadedAt) < loadMemory && time.Since(b.gainedAt) < loadMemory
	return leadersMoved && from.disk != nil && b.isExplainedBy(from.disk) && netpath.IsFarSlower(b.sync, from.sync, 0)
}

// reviewDisk forgets a load that has ended, or that does not explain the disk's latency.
func (b *brokerLoad) reviewDisk() {
	if b.isExplainedBy(b.disk) {
		b.disk.AgeSeconds = 0
	} else {
		b.disk.AgeSeconds++
	}
	isCurrent := ageOf(b.disk) < settleTime
	b.disk.Saturated = isCurrent && b.disk.Moves >= saturationMoves
	isSlowByItself := !isCurrent && b.sync >= minSlowSync
	if isSlowByItself || ageOf(b.disk) >= loadMemory {
		b.disk = nil
	}
}

// explains reports whether a saturated disk causes a finding. Such a disk also delays its broker's acknowledgements.
func (t loadTracker) explains(finding *pb.SlowBroker) bool {
	b := t[finding.NodeId]
	return b != nil && b.disk.GetSaturated() && finding.Signal != pb.SlowSignal_SLOW_SIGNAL_LINK
}

// disks returns a copy of what the next Raft leader must adopt.
func (t loadTracker) disks() (disks []*pb.LoadedDisk) {
	for _, b := range t {
		if b.disk != nil {
			disks = append(disks, proto.CloneOf(b.disk))
		}
	}
	return disks
}

func (t loadTracker) adopt(disks []*pb.LoadedDisk) {
	for _, b := range t {
		b.disk = nil
	}
	for _, disk := range disks {
		if b := t[disk.NodeId]; b != nil {
			b.disk = proto.CloneOf(disk)
		}
	}
}

// IsSaturated reports whether a broker's disk is slow because of the load on its shard leaders. It takes no lock.
func (j *Judge) IsSaturated(node stream.NodeID) bool {
	return slices.ContainsFunc(j.Verdicts().GetLoadedDisks(), func(d *pb.LoadedDisk) bool { return d.NodeId == string(node) && d.Saturated })
}

// isOverloadLocked reports whether a new finding compares a broker with a peer whose disk is saturated. In such a cluster, the
// queue builds up at one disk by chance, and puts would be no faster without it.
func (j *Judge) isOverloadLocked(finding *pb.SlowBroker) bool {
	b := j.brokers[finding.NodeId]
	if b == nil || b.verdict != nil || finding.Signal == pb.SlowSignal_SLOW_SIGNAL_LINK {
		return false
	}
	return slices.ContainsFunc(finding.Peers, func(node string) bool {
		peer := j.brokers[node]
		return peer != nil && peer.evidence.GetDisk().GetSaturated()
	})
}

func anySaturated(verdicts *pb.SlowVerdicts) bool {
	return slices.ContainsFunc(verdicts.GetLoadedDisks(), (*pb.LoadedDisk).GetSaturated)
}
