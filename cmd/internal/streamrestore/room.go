package streamrestore

import (
	"context"
	"fmt"

	"shardstream/admin/health"
	"shardstream/internal/text"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A full disk would refuse the puts of all streams, so a restore stops before that. It can't decide in advance, because
// brokers compress the records, and move them to the archive.

// roomInterval is how many bytes a restore stores between two looks at the disks.
const roomInterval = 256 << 20

// noteStored counts a committed batch, and checks the disks if that is due.
func (r *Restore) noteStored(ctx context.Context, v *health.View, b stream.Batch) error {
	r.Progress.Done.Add(int64(b.Count()))
	stored := r.Progress.Bytes.Add(int64(len(b)))
	// A check is due when the total crosses a multiple of roomInterval.
	if stored/roomInterval == (stored-int64(len(b)))/roomInterval {
		return nil
	}
	return r.checkRoom(ctx, *v)
}

// checkRoom returns an error if the records up to the next check may fill a broker's disk. It assumes that each broker gets all
// of them, and allows for twice roomInterval. It ignores draining brokers, which get no new replicas. v is a copy, because
// asking the nodes changes a view, and several goroutines share the original.
func (r *Restore) checkRoom(ctx context.Context, v health.View) error {
	total := r.Progress.Total.Load()
	leftShare := float64(total-r.Progress.Done.Load()) / float64(max(1, total))
	left := int64(leftShare * float64(r.bytes()))
	next := min(left, 2*roomInterval)
	v.AskNodes(ctx, &pb.NodeStatusRequest{Replicas: true})
	for _, b := range v.Brokers() {
		reported := v.Nodes[b.NodeId].Status.GetDisk()
		disk := placement.Disk{Capacity: reported.GetCapacity(), Used: reported.GetUsed()}
		if !b.Draining && next > 0 && !disk.Fits(next, placement.AbortLimit) && !disk.IsNegligible(next) {
			return fmt.Errorf("broker %s has too little disk space: it has room for %s, and up to %s of the stream are left to restore",
				b.NodeId, text.Bytes(max(0, disk.Room(placement.AbortLimit))), text.Bytes(left))
		}
	}
	return nil
}

// bytes estimates the size of one copy of the restored stream.
func (r *Restore) bytes() (sum int64) {
	for _, s := range r.shards {
		sum += int64(float64(s.stored.Bytes) * float64(s.records()) / float64(max(1, s.stored.Records())))
	}
	return sum
}
