package controller

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestReplicasCountAsIfEquallyCompressed(t *testing.T) {
	p := &planner{}
	p.view.disks = make(map[string]diskReport)
	shard := &pb.Shard{}
	cases := []struct {
		node                string
		stored, saved, want int64
	}{
		{"compressed", 250, 750, 250},
		{"plain", 1000, 0, 250},
		{"half copied", 500, 0, 125},
		{"tiny, so that its ratio says nothing of the others", 1, 99, 1},
	}
	for i, c := range cases {
		id := uint64(i + 1)
		shard.Replicas = append(shard.Replicas, &pb.Replica{Id: id, NodeId: c.node})
		report := &pb.DiskReport{Replicas: map[uint64]int64{id: c.stored}, BlockSavings: map[uint64]int64{id: c.saved}}
		p.view.disks[c.node] = diskReport{DiskReport: report}
	}
	for i, c := range cases {
		if got := p.bytesOf(shard, shard.Replicas[i]); got != c.want {
			t.Errorf("%s: %d bytes, want %d", c.node, got, c.want)
		}
	}
}
