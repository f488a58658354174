package controller

import (
	"fmt"
	"slices"
	"testing"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/form"
)

// eachCluster runs a test on seeded clusters of 3 to 100 brokers, with or without zones, and with equal or mixed disks.
// The test calls expand to add the last of these brokers.
func eachCluster(t *testing.T, test func(t *testing.T, w *diskWorld, expand func())) {
	for seed := range form.Size[uint64](12, 120) {
		brokers := []int{3, 4, 6, 7, 9, 12, 15, 5, 24, 8, 48}[seed%11]
		if seed%13 == 11 {
			brokers = 90
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newDiskWorld(t, seed, [][]string{{"a", "b", "c"}, {"a", "b", "c"}, {""}}[seed%3]...)
			w.incremental = seed%4 >= 2
			sizes := []float64{4}
			if seed%2 == 1 && (len(w.zones) == 3 || brokers > 8) { // no disk can have more than a third of the bytes
				sizes = []float64{2, 4, 6}
			}
			add := func(n int) {
				for range n {
					w.addBrokers(sizes[w.random.IntN(len(sizes))])
				}
			}
			add(brokers)
			w.addStreams(20*brokers, 30, 0.6+w.random.Float64()/6)
			test(t, w, func() { add(1 + w.random.IntN(min(brokers, 10))) })
		})
	}
}

func TestSchedulesOfRebalances(t *testing.T) {
	form.Slow(t)
	eachCluster(t, func(t *testing.T, w *diskWorld, expand func()) {
		for round := range 2 {
			w.forget()
			w.view.disks, w.view.nowMs = w.measure(), w.nowMs
			necessary, preview := w.necessary(), previewRebalance(w.state, w.view)
			w.apply(rebalance())
			w.rest()
			ratio := float64(w.copied) / float64(max(1, necessary))
			t.Logf("%d brokers, %d groups: spread %.3f, %.2f TiB copied, %.2f times the necessary, %.2f times the dry run", len(w.capacity),
				len(metadata.Groups(w.state.Cluster())), w.spread(), float64(w.copied)/terabyte, ratio, float64(w.copied+1)/float64(preview.Bytes+1))
			if w.spread() > 0.10 || ratio > 1.5 || w.state.Cluster().RebalancingSinceMs != 0 {
				t.Error("the rebalance has not ended, leaves the disks uneven, or has copied too much")
			}
			w.checkZones()
			w.checkNoReturns()
			if len(w.capacity) > placement.GroupSize {
				w.checkGrouped()
			}
			first := w.copied
			w.forget()
			w.apply(rebalance())
			if w.rest(); w.copied > first/20 { // it may correct the overshoot of shards that the first could not move again
				t.Errorf("a second rebalance copies %d bytes", w.copied)
			}
			if round == 0 {
				expand()
			}
		}
	})
}

func TestSchedulesOfGrowth(t *testing.T) {
	form.Slow(t)
	eachCluster(t, func(t *testing.T, w *diskWorld, expand func()) {
		expand()
		w.rest()
		w.forget()
		before := w.measure()
		w.grow(0.02, 40)
		w.rest()
		w.checkNoReturns()
		w.checkZones()
		for node, r := range w.measure() {
			if r.Used < before[node].Used/2 {
				t.Errorf("%s was emptied from %d to %d bytes", node, before[node].Used, r.Used)
			}
		}
	})
}

func TestSchedulesOfFailuresAndCommands(t *testing.T) {
	form.Slow(t)
	eachCluster(t, func(t *testing.T, w *diskWorld, expand func()) {
		for range form.Size(4, 8) {
			b := w.state.Brokers()[w.random.IntN(len(w.capacity))]
			terabytes := func(node string) float64 { return float64(w.capacity[node]) / terabyte }
			switch event := w.random.IntN(7); event {
			case 0, 1:
				lost := []string{b.NodeId}
				if event == 1 && b.Zone != "" {
					lost = w.inZone(b.Zone)
				}
				w.fence(lost...)
				w.grow(0.005, 12)
				for _, node := range lost {
					w.start(node, b.Zone, terabytes(node))
				}
			case 2:
				w.start(b.NodeId, b.Zone, terabytes(b.NodeId)*3/4)
			case 3:
				w.try(&pb.Command{Op: &pb.Command_DrainBroker{DrainBroker: &pb.DrainBroker{NodeId: b.NodeId}}})
				w.grow(0.005, 10)
				w.try(&pb.Command{Op: &pb.Command_UndrainBroker{UndrainBroker: &pb.UndrainBroker{NodeId: b.NodeId}}})
			case 4:
				expand()
			default:
				w.try(&pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{End: w.state.Cluster().RebalancingSinceMs != 0}}})
			}
			w.grow(0.005, 1+w.random.IntN(8))
		}
		w.rest()
		if len(w.plan().outlook.space.Shortages()) == 0 && !slices.ContainsFunc(w.shards(), metadata.IsOffline) {
			w.check()
		}
	})
}

func sixBrokers(t *testing.T, usage float64) *diskWorld {
	w := newDiskWorld(t, 1, "a", "b", "c")
	w.addBrokers(1, 1, 1, 1, 1, 1)
	w.addStreams(64, 1, usage)
	return w
}

func TestRepairLeavesHeadroomAndNamesTheMissingBytes(t *testing.T) {
	w := sixBrokers(t, 0.73)
	w.fence(w.inZone("c")...)
	w.rest()
	if most := slices.Max(w.usages("")); w.copied == 0 || most > placement.CopyLimit {
		t.Errorf("%d bytes were copied, and a disk is at %.2f", w.copied, most)
	}
	for _, s := range w.plan().outlook.space.Shortages() {
		w.capacity[string(s.Node)] += int64(float64(s.Missing)/placement.CopyLimit) + 1000
	}
	w.rest()
	w.check()
}

func TestCopiesAreAbortedBeforeWritesFail(t *testing.T) {
	w := sixBrokers(t, 0.55)
	w.fence(w.inZone("c")...)
	for w.copied == 0 {
		w.tick()
	}
	for node := range w.capacity { // another program takes space
		w.capacity[node] = terabyte * 3 / 4
	}
	w.rest()
	w.checkNoReturns()
	if most := slices.Max(w.usages("")); most > placement.AbortLimit {
		t.Errorf("a disk is at %.2f", most)
	}
}

func TestShardsLeaveADiskAboveTheMark(t *testing.T) {
	for _, auto := range []bool{true, false} {
		w := newDiskWorld(t, 1, "a", "b", "c")
		w.view.autoBalance = auto
		w.addBrokers(1, 1, 1)
		w.addStreams(32, 1, 0.95)
		w.addBrokers(1, 1, 1)
		w.rest()
		if most := slices.Max(w.usages("")); (most <= placement.DefaultHighWater) != auto || most < 0.7 {
			t.Errorf("with automatic moves %t, the fullest disk is at %.2f", auto, most)
		}
		for _, shard := range w.state.Shards(w.create("new", 100)) {
			if !auto && metadata.ReplicaOn(shard, "n000") != nil {
				t.Fatalf("a new shard is on a full disk: %v", shard)
			}
		}
	}
}

func TestTrimLetsABlockedShardBeRepaired(t *testing.T) {
	w := sixBrokers(t, 0.96)
	shard := w.shards()[0]
	w.fence(shard.Replicas[1].NodeId, shard.Replicas[2].NodeId)
	w.rest()
	last := w.measure()
	for id := range w.size {
		w.size[id] /= 100
	}
	w.write()
	w.view.disks = w.measure()
	for _, r := range shard.Replicas[1:] {
		w.view.disks[r.NodeId] = last[r.NodeId]
	}
	for node := range w.capacity { // only the trimmed size fits
		w.view.disks[node].Capacity = terabyte / 10
	}
	if shortages := w.plan().outlook.space.Shortages(); len(shortages) > 0 {
		t.Errorf("the reports of dead brokers still count: %v", shortages)
	}
}
