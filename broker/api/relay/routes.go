package relay

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker/membership/link"
	"shardstream/internal/mtls"
	"shardstream/internal/netpath"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

// checkEvery is the pause between two attempts to find a relay, and between two checks of the relay in use.
const checkEvery = time.Second

// Routes connects this broker to other brokers: directly, or through a relay while the direct path is down.
type Routes struct {
	control *link.Control
	tls     *mtls.Identity
	logger  *slog.Logger

	life    context.Context
	stop    context.CancelFunc
	running sync.WaitGroup // a goroutine for each key of detours

	mu      sync.Mutex
	detours map[string]*grpc.ClientConn // by node; nil while no relay works
}

// NewRoutes returns routes that the caller must close. tls is nil without certificates.
func NewRoutes(control *link.Control, tls *mtls.Identity, logger *slog.Logger) *Routes {
	r := &Routes{control: control, tls: tls, logger: logger, detours: make(map[string]*grpc.ClientConn)}
	r.life, r.stop = context.WithCancel(context.Background())
	return r
}

// To returns a connection to a node. A failure starts the search for a relay, so a retry may succeed. Calls through a
// relay fail when the direct path recovers.
func (r *Routes) To(ctx context.Context, node string) (*grpc.ClientConn, error) {
	conn, err := r.direct(ctx, node)
	if err == nil {
		return conn, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	conn, started := r.detours[node]
	if conn != nil {
		return conn, nil
	}
	if !started && r.life.Err() == nil {
		r.detours[node] = nil
		r.running.Go(func() { r.keepDetour(node) })
	}
	return nil, err
}

// Close closes the relayed connections.
func (r *Routes) Close() {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.running.Wait()
}

func (r *Routes) direct(ctx context.Context, node string) (*grpc.ClientConn, error) {
	return r.control.Conns.To(ctx, node, r.control.Address(node))
}

// keepDetour tries one random relay after another, for as long as the node needs one.
func (r *Routes) keepDetour(node string) {
	for pause := time.Duration(0); wait.For(r.life, pause) == nil && r.needsDetour(node); pause = checkEvery {
		var relays []string
		for _, b := range r.control.Meta.State().Brokers() {
			if isRunning(b) && b.NodeId != node && b.NodeId != r.control.Node {
				relays = append(relays, b.NodeId)
			}
		}
		if len(relays) > 0 {
			via := relays[rand.N(len(relays))]
			if err := r.useRelay(node, via); err != nil {
				r.logger.Debug("can't reach a broker through a relay", "broker", node, "relay", via, "error", err)
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.detours, node)
}

func (r *Routes) needsDetour(node string) bool {
	if !isRunning(r.control.Meta.State().Broker(node)) {
		return false
	}
	_, err := r.direct(r.life, node)
	return err != nil
}

func isRunning(b *pb.Broker) bool {
	return b != nil && b.State != pb.BrokerState_BROKER_STATE_FENCED && b.State != pb.BrokerState_BROKER_STATE_GONE
}

// useRelay offers a connection through one relay to the callers of To, until it fails or is no longer needed.
func (r *Routes) useRelay(node, via string) error {
	tunnel := func(ctx context.Context, address string) (net.Conn, error) {
		relay, err := r.control.Conns.Open(via, r.control.Address(via))
		if err != nil {
			return nil, err
		}
		return netpath.DialThrough(ctx, relay, address)
	}
	// A relay knows a broker only by its address in the metadata.
	conn, err := link.NewConns(r.tls.Dialer(tunnel)).Open(node, r.control.Meta.State().Broker(node).GetGrpcAddress())
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := netpath.Check(r.life, conn); err != nil {
		return err
	}
	r.logger.Warn("can't reach a broker directly, and uses a relay for queues", "broker", node, "relay", via)
	r.setDetour(node, conn)
	defer r.setDetour(node, nil)
	for wait.For(r.life, checkEvery) == nil && r.needsDetour(node) {
		// TCP does not notice a relay whose process hangs.
		if err := netpath.Ping(r.life, conn); err != nil {
			return err
		}
	}
	return nil
}

func (r *Routes) setDetour(node string, conn *grpc.ClientConn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.detours[node] = conn
}
