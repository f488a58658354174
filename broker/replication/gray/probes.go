package gray

import (
	"context"

	"shardstream/broker/membership/link"
	"shardstream/internal/netpath"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// callTimeout leaves a slow link the time to carry a request for a measurement, and its result.
const callTimeout = 2 * netpath.MaxDuration

// Brokers is the Network of a real cluster.
type Brokers struct {
	Control *link.Control
	Budget  *netpath.Budget // also for the measurements that other brokers request
}

// Measure uses a new connection, so that no other call waits behind the echoes.
func (b Brokers) Measure(ctx context.Context, from, to stream.NodeID, bytes int64) (*pb.PathTimes, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if string(from) != b.Control.Node {
		client, err := b.client(ctx, from)
		if err != nil {
			return nil, err
		}
		return client.Measure(ctx, &pb.MeasureRequest{NodeId: string(to), Bytes: bytes})
	}
	address := b.Control.Address(string(to))
	if address == "" {
		return nil, stream.Errorf(stream.NotFound, "broker.Measure", "node %q is not known", to)
	}
	conn, err := b.Control.Conns.Open(string(to), address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return netpath.Measure(ctx, conn, b.Budget, bytes, netpath.MaxMeasurement)
}

// Suspect implements Network. It returns false after an error. A lost request does little harm, because a broker also checks
// its own link once it leads busy shards.
func (b Brokers) Suspect(ctx context.Context, node stream.NodeID, peers [2]stream.NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	client, err := b.client(ctx, node)
	if err != nil {
		return false
	}
	response, _ := client.Suspect(ctx, &pb.SuspectRequest{FirstPeer: string(peers[0]), SecondPeer: string(peers[1])})
	return response.GetSlow()
}

func (b Brokers) client(ctx context.Context, node stream.NodeID) (pb.ProbesClient, error) {
	conn, err := b.Control.Conns.To(ctx, string(node), b.Control.Address(string(node)))
	return pb.NewProbesClient(conn), err
}

// Service responds to the probes of other processes. The fields must be set before the first call.
type Service struct {
	pb.UnimplementedProbesServer
	Brokers  Brokers
	Detector *Detector
}

// Echo returns its request.
func (*Service) Echo(_ context.Context, p *pb.Payload) (*pb.Payload, error) { return p, nil }

// Measure times the path from this broker to another.
func (s *Service) Measure(ctx context.Context, r *pb.MeasureRequest) (*pb.PathTimes, error) {
	return s.Brokers.Measure(ctx, stream.NodeID(s.Brokers.Control.Node), stream.NodeID(r.NodeId), r.Bytes)
}

// Suspect makes this broker examine its own link.
func (s *Service) Suspect(_ context.Context, r *pb.SuspectRequest) (*pb.SuspectResponse, error) {
	if r.FirstPeer != "" {
		s.Detector.RequestLinkCheck([2]stream.NodeID{stream.NodeID(r.FirstPeer), stream.NodeID(r.SecondPeer)})
	}
	return &pb.SuspectResponse{Slow: s.Detector.hasFinding(stream.NodeID(s.Brokers.Control.Node))}, nil
}
