// Package relay lets gateways and queue leaders reach a broker through another one, and keeps the gateways' reports for the status.
package relay

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"shardstream/broker/api/access"
	"shardstream/broker/membership/link"
	"shardstream/internal/netpath"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// forgetAfter is how long the status lists a gateway after its last report.
	forgetAfter = 5 * time.Second
	maxGateways = 1000
	maxReport   = 16 << 10
	// maxTunnels bounds the buffers of the relay. A gateway needs up to five tunnels for each broker.
	maxTunnels = 512
)

// Service makes this broker a relay. The exported fields must be set before the first call.
type Service struct {
	pb.UnimplementedRelayServer
	Brokers func() []*pb.Broker
	// Dial must not add TLS: the other broker has to see the gateway's own certificate (I23).
	Dial    link.Dialer
	Life    context.Context // ends when the broker stops
	Running *sync.WaitGroup // owns the goroutines that outlast a call for a moment

	tunnels    atomic.Int64
	ownGateway atomic.Pointer[func(pb.RelayServer)]

	mu        sync.Mutex
	reports   map[string]timedReport // by id
	digestKey []byte                 // random, and never leaves the process
}

type timedReport struct {
	*pb.GatewayReport
	at time.Time
}

// Report stores a gateway's report, unless the broker has too many.
func (s *Service) Report(ctx context.Context, r *pb.GatewayReport) (*pb.GatewayReportAnswer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reports == nil {
		s.reports = make(map[string]timedReport)
		s.digestKey = []byte(rand.Text())
	}
	setDigests(ctx, r, s.digestKey)
	r.CertificateName = certificateName(ctx)
	_, known := s.reports[r.Id]
	if !known {
		s.forgetLocked()
	}
	if (known || len(s.reports) < maxGateways) && proto.Size(r) <= maxReport {
		s.reports[r.Id] = timedReport{r, time.Now()}
	}
	return &pb.GatewayReportAnswer{}, nil
}

// certificateName returns the common name of the caller's certificate, or "".
func certificateName(ctx context.Context) string {
	from, isRemote := peer.FromContext(ctx)
	if !isRemote {
		return ""
	}
	caller, _ := from.AuthInfo.(access.Caller)
	_, name, _ := strings.Cut(caller.Name, " ")
	return name
}

// setDigests adds keyed digests of the gateway's files to its report. A reader of the status can compare them, but can't
// test guesses of a secret against them.
func setDigests(ctx context.Context, r *pb.GatewayReport, key []byte) {
	digests := metadata.ValueFromIncomingContext(ctx, rpc.FileDigestHeader)
	for i := range min(len(digests), len(r.Files)) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(digests[i]))
		r.Files[i].Digest = mac.Sum(nil)
	}
}

func (s *Service) forgetLocked() {
	maps.DeleteFunc(s.reports, func(_ string, r timedReport) bool { return time.Since(r.at) > forgetAfter })
}

// AddOwnGateway makes Gateways call report first, which must send the report of the gateway in this process.
func (s *Service) AddOwnGateway(report func(to pb.RelayServer)) { s.ownGateway.Store(&report) }

// Gateways returns the recent reports.
func (s *Service) Gateways() (all []*pb.GatewayReport) {
	if report := s.ownGateway.Load(); report != nil {
		(*report)(s)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetLocked()
	for _, r := range s.reports {
		all = append(all, r.GatewayReport)
	}
	return all
}

// Tunnel copies bytes between the caller and a broker of this cluster, until one of the three stops.
// The caller's first message is the broker's address, and an empty reply confirms the connection. The address must be in the
// metadata, so that the relay is no open proxy.
func (s *Service) Tunnel(tunnel grpc.BidiStreamingServer[pb.Payload, pb.Payload]) error {
	const op = "broker.Tunnel"
	first, err := tunnel.Recv()
	if err != nil {
		return err
	}
	address := string(first.Data)
	isTarget := func(b *pb.Broker) bool {
		return b.GrpcAddress == address && b.State != pb.BrokerState_BROKER_STATE_GONE
	}
	if !slices.ContainsFunc(s.Brokers(), isTarget) {
		return stream.Errorf(stream.Invalid, op, "%.100q is not the address of a broker of this cluster", address)
	}
	defer s.tunnels.Add(-1)
	if s.tunnels.Add(1) > maxTunnels {
		return stream.Errorf(stream.Unavailable, op, "this broker already relays %d connections", maxTunnels)
	}
	conn, err := s.Dial(tunnel.Context(), address)
	if err != nil {
		return stream.Errorf(stream.Unavailable, op, "%w", err)
	}
	hangUp := func() { _ = conn.Close() }
	defer hangUp()
	defer context.AfterFunc(s.Life, hangUp)()
	defer context.AfterFunc(tunnel.Context(), hangUp)()
	if err := tunnel.Send(&pb.Payload{}); err != nil {
		return err
	}
	s.Running.Go(func() { netpath.CopyOut(conn, tunnel) }) // its Recv ends only after Tunnel has returned
	if err := netpath.CopyIn(tunnel, conn); err != io.EOF {
		return stream.Errorf(stream.Unavailable, op, "%w", err)
	}
	return nil
}
