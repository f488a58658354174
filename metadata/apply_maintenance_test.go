package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestOneBrokerIsInMaintenance(t *testing.T) {
	enter := func(node string) *pb.Command {
		return &pb.Command{Op: &pb.Command_EnterMaintenance{EnterMaintenance: &pb.EnterMaintenance{NodeId: node}}}
	}
	leave := func(node string) *pb.Command {
		return &pb.Command{Op: &pb.Command_LeaveMaintenance{LeaveMaintenance: &pb.LeaveMaintenance{NodeId: node}}}
	}
	w := newCluster(t, "a", "b", "c")
	w.refuses(stream.NotFound, enter("x"))
	w.must(enter("a"))
	w.must(enter("a"))
	w.must(leave("b"))
	w.refuses(stream.Unavailable, enter("b"))

	// The maintenance survives a stop, a restart and a new disk.
	w.must(stop("a", 1))
	w.must(fence("a", 1))
	w.must(rejoin("a", "disk-a", 1))
	w.must(rejoin("a", "new disk", 0))
	w.refuses(stream.Unavailable, enter("b"))
	w.must(leave("a"))
	w.must(enter("b"))

	// Nobody can end the maintenance of a removed broker, so the removal does.
	w.must(fence("b", 1))
	w.must(&pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: "b"}}})
	w.must(enter("c"))
}
