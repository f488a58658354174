package health

import (
	"context"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Examination is what the brokers' disks have of the shards that can't recover without an operator.
type Examination struct {
	Unresponsive []string `json:"silent"`  // brokers that did not answer or are fenced: their disks may have more
	Reading      []string `json:"reading"` // brokers that are still reading their files: there may be more damage
	Shards       []*Loss  `json:"shards"`
	// Starting names the silent brokers that run, but accept no calls yet.
	Starting []string `json:"starting,omitempty"`
}

// Examine asks all brokers for their copies and their damage. gone names the brokers whose disks are lost for good.
func (v *View) Examine(ctx context.Context, gone []string) Examination {
	v.AskNodes(ctx, &pb.NodeStatusRequest{Replicas: true, OnDisk: true})
	report := Examination{Unresponsive: []string{}, Reading: []string{}}
	corruption := make(map[string][]*pb.Damage)
	for _, b := range v.Brokers() {
		list, err := listDamage(ctx, v, b)
		if rpc.ReasonOf(err) == stream.BrokerStarting {
			report.Starting = append(report.Starting, b.NodeId)
		}
		if err != nil || !v.showsCopies(b) {
			v.Nodes[b.NodeId].Status = nil // a copy whose damage is unknown can't be compared
			report.Unresponsive = append(report.Unresponsive, b.NodeId)
			continue
		}
		if !list.GetScanComplete() {
			report.Reading = append(report.Reading, b.NodeId)
		}
		corruption[b.NodeId] = list.GetDamage()
	}
	report.Shards = Losses(v, corruption, gone)
	return report
}

// IsRunning reports whether a broker responds, if only to say that it is starting.
func (v *View) IsRunning(ctx context.Context, b *pb.Broker) bool {
	_, err := listDamage(ctx, v, b)
	return err == nil || rpc.ReasonOf(err) == stream.BrokerStarting
}

func listDamage(ctx context.Context, v *View, b *pb.Broker) (*pb.ListDamageResponse, error) {
	conn, err := v.Dial(b)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return pb.NewClusterClient(conn).ListDamage(ctx, &pb.ListDamageRequest{})
}
