package controller

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const terabyte = 1 << 40

// diskWorld adds disks to a planWorld. Copies take several ticks, and each plan sees the reports of the previous tick.
type diskWorld struct {
	*planWorld
	random   *rand.Rand
	zones    []string
	capacity map[string]int64
	size     map[stream.ShardID]int64
	growth   map[stream.ShardID]int64 // for each tick
	has      map[uint64]int64         // bytes by replica id
	complete map[uint64]bool          // the replica has been in sync, so what it lacks are writes, and no copy
	reports  map[string]diskReport

	copied  int64
	left    map[placement.Place]bool // the shard has left this broker since forget
	returns []placement.Place
}

func newDiskWorld(t *testing.T, seed uint64, zones ...string) *diskWorld {
	w := &diskWorld{
		planWorld: newPlanWorld(t), random: rand.New(rand.NewPCG(seed, 0)), zones: zones, capacity: make(map[string]int64),
		size: make(map[stream.ShardID]int64), growth: make(map[stream.ShardID]int64), has: make(map[uint64]int64),
		complete: make(map[uint64]bool),
	}
	w.view.highWater, w.view.autoBalance, w.view.balance = placement.DefaultHighWater, true, false
	w.forget()
	return w
}

func (w *diskWorld) forget() { w.copied, w.left, w.returns = 0, make(map[placement.Place]bool), nil }

// addBrokers adds brokers with these sizes in terabytes to the zones in turn.
func (w *diskWorld) addBrokers(sizes ...float64) {
	for _, size := range sizes {
		w.start(fmt.Sprintf("n%03d", len(w.capacity)), w.zones[len(w.capacity)%len(w.zones)], size)
	}
}

// start registers a broker. Another size than before is a new disk.
func (w *diskWorld) start(node, zone string, terabytes float64) {
	w.capacity[node] = int64(terabytes * terabyte)
	c := registerCommand(node, fmt.Sprint(node, w.capacity[node]), metadata.FeatureLevel)
	c.GetRegisterBroker().Broker.Zone, c.GetRegisterBroker().LastIncarnation = zone, w.state.Broker(node).GetIncarnation()
	w.apply(c)
	w.reports = w.measure() // the controller waits for the first report
}

// addStreams creates streams whose shards differ in size by up to skew times, and fills the fullest disk to a usage.
func (w *diskWorld) addStreams(shards int, skew, usage float64) {
	w.settle()
	for shards > 0 {
		n, weight := min(shards, 4<<w.random.IntN(5)), math.Pow(skew, w.random.Float64())
		for _, shard := range w.state.Shards(w.create(fmt.Sprint("s", w.state.Index()), n)) {
			w.size[metadata.ShardID(shard)] = int64(1e9 * weight * (1 + w.random.Float64()/4))
		}
		shards -= n
	}
	w.settle()
	w.write()
	scale := usage / slices.Max(w.usages(""))
	for id := range w.size {
		w.size[id] = int64(scale * float64(w.size[id]))
	}
	w.write()
	w.reports = w.measure()
}

func (w *diskWorld) measure() map[string]diskReport {
	all := make(map[string]diskReport)
	for node, capacity := range w.capacity {
		all[node] = diskReport{DiskReport: &pb.DiskReport{Capacity: capacity, Replicas: make(map[uint64]int64)}, capacities: []int64{capacity}}
	}
	for _, shard := range w.shards() {
		for _, r := range shard.Replicas {
			if r.State != pb.ReplicaState_REPLICA_STATE_LOST {
				all[r.NodeId].Replicas[r.Id] = w.has[r.Id]
				all[r.NodeId].Used += w.has[r.Id]
			}
		}
	}
	return all
}

// usages returns those of the live brokers of a zone, or of all if zone is empty.
func (w *diskWorld) usages(zone string) (all []float64) {
	for node, r := range w.measure() {
		if b := w.state.Broker(node); b.State == pb.BrokerState_BROKER_STATE_LIVE && (zone == "" || b.Zone == zone) {
			all = append(all, r.disk().Usage())
		}
	}
	return all
}

// write lets the shards grow whose disks are not full.
func (w *diskWorld) write() {
	for _, shard := range w.shards() {
		id := metadata.ShardID(shard)
		if !slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return inSync(shard, r) && w.view.health[r.NodeId].Full }) {
			w.size[id] += w.growth[id]
		}
		for _, replica := range shard.InSync {
			w.has[replica], w.complete[replica] = w.size[id], true
		}
	}
}

// copy lets each broker copy a twentieth of its capacity, and reports whether any did. No copy may fill a disk.
func (w *diskWorld) copy() (busy bool) {
	w.makeReplicas()
	disks, received := w.measure(), make(map[string]int64)
	for _, shard := range w.shards() {
		for _, r := range shard.Replicas {
			if inSync(shard, r) || shard.Leader == 0 || !w.state.MayJoin(r) {
				continue
			}
			lacks := w.size[metadata.ShardID(shard)] - w.has[r.Id]
			bytes := min(lacks, w.capacity[r.NodeId]/20-received[r.NodeId])
			w.has[r.Id] += bytes
			received[r.NodeId] += bytes
			w.copied, busy = w.copied+bytes, true
			if bytes > 0 && !w.complete[r.Id] && disks[r.NodeId].Used+received[r.NodeId] >= w.capacity[r.NodeId] {
				w.t.Fatalf("a copy has filled the disk of %s: %v", r.NodeId, shard)
			}
			if bytes == lacks {
				w.expand(shard.StreamId, shard.Number, r)
			}
		}
	}
	return busy
}

// tick simulates five minutes, and reports whether anything but the sizes has changed.
func (w *diskWorld) tick() bool {
	w.nowMs += 5 * time.Minute.Milliseconds()
	w.write()
	busy := w.copy()
	w.view.disks, w.reports = w.reports, w.measure()
	for node, r := range w.reports {
		w.view.health[node] = link.Health{Full: r.Used >= r.Capacity}
	}
	w.view.rebalance.follow(w.state)
	before, p := w.state, planned{}
	if w.survey != nil { // every other plan of an incremental world
		p, w.survey = incrementalPlan(w.state, w.viewNow(), w.survey), nil
	}
	if p.survey == nil {
		p = w.plan()
		if w.incremental {
			w.survey = p.survey
		}
	}
	w.loads.space.Store(p.outlook.space)
	w.carryOut(p)
	w.compare(before, map[string]bool{})
	for _, shard := range w.shards() {
		old := before.Shard(shard.StreamId, shard.Number)
		for _, r := range slices.Concat(old.Replicas, shard.Replicas) {
			place := placement.Place{Shard: metadata.ShardID(shard), Node: stream.NodeID(r.NodeId)}
			if metadata.ReplicaByID(shard, r.Id) == nil {
				w.left[place] = true
			} else if metadata.ReplicaByID(old, r.Id) == nil && w.left[place] {
				w.returns = append(w.returns, place)
			}
		}
	}
	return busy || len(p.commands) > 0
}

// rest runs until nothing has happened for longer than the controller ever waits.
func (w *diskWorld) rest() {
	w.t.Helper()
	for ticks, calm := 0, 0; calm < 4; ticks++ {
		if calm++; w.tick() {
			calm = 0
		}
		if ticks == 1000 {
			w.t.Fatalf("the plans do not end: %v", w.planned)
		}
	}
}

// grow lets a random third of the streams grow by a share of their size in each of some ticks.
func (w *diskWorld) grow(share float64, ticks int) {
	third := stream.StreamID(w.random.IntN(3))
	for id, size := range w.size {
		if id.Stream%3 == third {
			w.growth[id] = int64(share * float64(size))
		}
	}
	for range ticks {
		w.tick()
	}
	clear(w.growth)
}

func (w *diskWorld) inZone(zone string) (nodes []string) {
	for _, b := range w.state.Brokers() {
		if b.Zone == zone && b.State == pb.BrokerState_BROKER_STATE_LIVE {
			nodes = append(nodes, b.NodeId)
		}
	}
	return nodes
}

// necessary returns the bytes that the disks below their zone's average lack. No rebalance to equal usage can copy less.
func (w *diskWorld) necessary() (bytes int64) {
	disks := w.measure()
	for _, zone := range w.zones {
		var total placement.Disk
		for _, node := range w.inZone(zone) {
			total = placement.Disk{Capacity: total.Capacity + disks[node].Capacity, Used: total.Used + disks[node].Used}
		}
		for _, node := range w.inZone(zone) {
			bytes += max(0, disks[node].disk().Room(total.Usage()))
		}
	}
	return bytes
}

// spread returns the largest difference of usage within a zone. Each of three zones has all shards, whatever its capacity is.
func (w *diskWorld) spread() (most float64) {
	for _, zone := range w.zones {
		usages := w.usages(zone)
		most = max(most, slices.Max(usages)-slices.Min(usages))
	}
	return most
}

func (w *diskWorld) checkZones() {
	w.t.Helper()
	for _, shard := range w.shards() {
		zones := make(map[string]bool)
		for _, r := range shard.Replicas {
			zones[w.state.Broker(r.NodeId).Zone] = true
		}
		if len(zones) != len(w.zones) {
			w.t.Fatalf("a shard is in %d zones: %v", len(zones), shard)
		}
	}
}

func (w *diskWorld) checkNoReturns() {
	w.t.Helper()
	if len(w.returns) > 0 {
		w.t.Errorf("%d replicas have returned to a broker that they had left, such as %v", len(w.returns), w.returns[0])
	}
}
