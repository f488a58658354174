package health_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestDiskWarningsLeaveTheClusterHealthy(t *testing.T) {
	for _, c := range []struct {
		usedGiB, fullIn int64
		evicts          bool
		want            string
	}{
		{50, 0, false, ""},
		{1, 36_000, false, ""},
		{82, 0, true, ""},
		{50, 36_000, false, "node-1 is filling up: 50 % of 100 GiB used, full in about 10 hours; orders has"},
		{82, 0, false, "above its high-water mark"},
		{82, 600, true, "full in about 10 minutes"},
	} {
		v := healthtest.ThreeNodes(3)
		v.Nodes["node-1"].Status.Disk = &pb.DiskStatus{
			Capacity: 100 << 30, Used: c.usedGiB << 30, HighWaterPercent: 80, FullInSeconds: c.fullIn, Evicts: c.evicts,
			Streams: []*pb.StreamUsage{{StreamId: 1, Bytes: c.usedGiB << 30}},
		}
		if r := health.Examine(v); !r.Healthy() || !strings.Contains(fmt.Sprint(r.Findings), c.want) || c.want == "" && len(r.Findings) > 0 {
			t.Errorf("%+v: got %v", c, r.Findings)
		}
	}
}

func TestRoomForTheReplicasOfALostBroker(t *testing.T) {
	for capacity, missing := range map[int64]int64{1000: 0, 500: 150} {
		v := healthtest.ThreeNodes(3)
		for _, n := range v.Nodes {
			n.Status.Disk = &pb.DiskStatus{Capacity: 1000, Used: 600}
		}
		if rooms := health.RepairRooms(v); len(rooms) > 0 {
			t.Errorf("three brokers can't repair, but got %v", rooms)
		}
		spare := proto.CloneOf(v.Meta.Brokers[0])
		spare.NodeId = "spare"
		v.Meta.Brokers = append(v.Meta.Brokers, spare)
		v.Nodes["spare"] = &health.Node{Status: &pb.NodeStatusResponse{Disk: &pb.DiskStatus{Capacity: capacity}}}
		if rooms := health.RepairRooms(v); len(rooms) != 1 || rooms[0].Missing != missing {
			t.Errorf("with a spare disk of %d bytes: got %v", capacity, rooms)
		}
	}
}

func TestDiskWithoutCapacityIsFull(t *testing.T) {
	if d := (&health.DiskUsage{Capacity: 1}); d.Percent(0) != 100 || !strings.Contains(d.String(), "the journal") {
		t.Errorf("%d %%: %s", d.Percent(0), d)
	}
}
