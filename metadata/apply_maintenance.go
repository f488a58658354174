package metadata

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// setMaintenance starts or ends a broker's maintenance. At most one broker is in maintenance, so two
// operators can't take two brokers out at once.
func (d *draft) setMaintenance(node string, on bool) *pb.CommandResult {
	old, res := d.member(node)
	if res != nil {
		return res
	}
	if old.GetMaintenance() != on {
		if i := slices.IndexFunc(d.brokers, (*pb.Broker).GetMaintenance); on && i >= 0 {
			other := d.brokers[i].GetNodeId()
			return refuse(stream.Unavailable, "broker %q is in maintenance: wait for it, or run 'shardstream cluster maintenance leave %s'", other, other)
		}
		b := proto.CloneOf(old)
		b.Maintenance, b.MaintenanceChangedMs = on, d.now
		d.putBroker(b)
	}
	return &pb.CommandResult{Incarnation: old.GetIncarnation()}
}
