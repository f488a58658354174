package brokers

import (
	"context"
	"math/rand/v2"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// If a broker does not answer a read in time, eachBroker asks the next broker. The timeout
	// doubles after each round over all brokers, because all may be slow.
	minAttempt = 500 * time.Millisecond
	maxAttempt = 4 * time.Second

	// connectTimeout is how long eachBroker waits for a connection before it tries the
	// next broker.
	connectTimeout = 500 * time.Millisecond

	// These limits bound the backoff between rounds over all brokers.
	minPause = 10 * time.Millisecond
	maxPause = 200 * time.Millisecond
)

// mayAsk reports whether a read that failed with this kind may succeed at another broker, or later.
func mayAsk(k stream.Kind) bool {
	switch k {
	case stream.NotLeader, stream.Unavailable, stream.Timeout, stream.Offline, stream.Stale:
		return true
	}
	return false
}

// eachBroker calls f for each broker in turn, until f reports done or ctx ends, and returns the last
// attempt's error. The context that f gets ends when f returns.
func (p *Pool) eachBroker(ctx context.Context, f func(ctx context.Context, c *grpc.ClientConn) (done bool, err error)) error {
	timeouts := wait.Backoff{First: minAttempt, Max: maxAttempt}
	pauses := wait.Backoff{First: minPause, Max: maxPause}
	timeout, pause := timeouts.First, pauses.First
	last := error(stream.Errorf(stream.Unavailable, "brokers", "no broker is known"))
	for {
		for _, address := range p.candidates(ctx, false) {
			conn, err := p.controlConn(anyBrokerAt(address))
			if err != nil {
				return err
			}
			p.chosen(address)
			if err := awaitReady(ctx, conn); err != nil {
				last = stream.Errorf(stream.Unavailable, "brokers", "%s: %w", address, err)
			} else {
				attempt, cancel := context.WithTimeout(ctx, timeout)
				done, err := f(attempt, conn)
				cancel()
				if err == nil {
					p.answered()
				}
				if done {
					return err
				}
				last = err
			}
			if ctx.Err() != nil {
				return last
			}
		}
		if wait.For(ctx, pause/2+rand.N(pause)) != nil {
			return last
		}
		timeout, pause = timeouts.Next(timeout), pauses.Next(pause)
	}
}

// awaitReady waits until the connection is ready. It returns an error if that fails or
// takes longer than connectTimeout.
func awaitReady(ctx context.Context, c *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for {
		s := c.GetState()
		switch s {
		case connectivity.Ready:
			return nil
		case connectivity.Idle:
			c.Connect()
		case connectivity.TransientFailure, connectivity.Shutdown:
			return stream.Errorf(stream.Unavailable, "brokers.connect", "cannot connect")
		}
		if !c.WaitForStateChange(ctx, s) {
			return stream.Errorf(stream.Timeout, "brokers.connect", "no connection within %v", connectTimeout)
		}
	}
}

// ReadIndex tries each broker in turn until it gets an answer. Repeating a read is safe.
func (p *Pool) ReadIndex(ctx context.Context, in *pb.ReadIndexRequest, o ...grpc.CallOption) (out *pb.ReadIndexResponse, err error) {
	err = p.eachBroker(ctx, func(ctx context.Context, c *grpc.ClientConn) (bool, error) {
		var err error
		out, err = pb.NewClusterClient(c).ReadIndex(ctx, in, o...)
		return err == nil || !mayAsk(rpc.KindOf(err)), err
	})
	return out, err
}

// Propose sends a command to a broker. It tries another broker only if there was no
// connection, or if the broker answered that it has not proposed the command. If the answer
// is lost, Propose returns an error, because the command may have been applied.
func (p *Pool) Propose(ctx context.Context, in *pb.ProposeRequest, o ...grpc.CallOption) (out *pb.ProposeResponse, err error) {
	// All attempts are for the same cluster and share the caller's timeout. Another
	// cluster may have a different stream with the same id.
	whole := p.named(ctx)
	err = p.eachBroker(ctx, func(_ context.Context, c *grpc.ClientConn) (bool, error) {
		var err error
		out, err = pb.NewClusterClient(c).Propose(whole, in, o...)
		k := rpc.ExplicitKind(err)
		return k != stream.NotLeader && k != stream.Unavailable, err
	})
	return out, err
}

// WatchMetadata opens a watch at the broker that was tried longest ago. If the watch fails
// or becomes silent, the caller calls WatchMetadata again and gets another broker.
func (p *Pool) WatchMetadata(ctx context.Context, in *pb.WatchMetadataRequest, o ...grpc.CallOption) (grpc.ServerStreamingClient[pb.MetadataEvent], error) {
	list := p.candidates(ctx, true)
	if len(list) == 0 {
		return nil, stream.Errorf(stream.Unavailable, "brokers.WatchMetadata", "no broker is known")
	}
	address := list[0]
	conn, err := p.controlConn(anyBrokerAt(address))
	if err != nil {
		return nil, err
	}
	p.chosen(address)
	w, err := pb.NewClusterClient(conn).WatchMetadata(ctx, in, o...)
	if err != nil {
		advice := ""
		if p.tls == nil && !strings.Contains(err.Error(), "while dialing") {
			advice = "; if the brokers have --certs, this gateway needs --certs too"
		}
		return nil, stream.Errorf(rpc.KindOf(err), "brokers.WatchMetadata", "%s: %w%s", address, err, advice)
	}
	return &watch{ServerStreamingClient: w, pool: p, address: address}, nil
}

// watch returns a broker's events to the caller, and updates the pool's list of brokers.
type watch struct {
	grpc.ServerStreamingClient[pb.MetadataEvent]
	pool    *Pool
	address string
	cluster string // the cluster id that calls use once the current change is complete, or ""
	more    bool   // the next event belongs to the same change
}

func (w *watch) Recv() (*pb.MetadataEvent, error) {
	// The caller has now applied the previous event and routes by it. Until then, its calls
	// needed the id of the previous cluster, which may have had the same addresses.
	if w.cluster != "" && !w.more {
		w.pool.use(w.cluster)
		w.cluster = ""
	}
	e, err := w.ServerStreamingClient.Recv()
	if err != nil {
		w.pool.lost(w.address)
		return nil, stream.Errorf(rpc.KindOf(err), "brokers.WatchMetadata", "%s: %w", w.address, err)
	}
	if e.Cluster != nil {
		if err := w.pool.accept(w.Context(), w.address, e.Cluster); err != nil {
			return nil, err
		}
		w.cluster = e.Cluster.Id
	}
	w.more = e.More
	w.pool.alive(w.address)
	w.pool.learn(e.Brokers)
	return e, nil
}

// The calls below need one particular broker, so the pool refuses them.

func (p *Pool) NodeStatus(context.Context, *pb.NodeStatusRequest, ...grpc.CallOption) (*pb.NodeStatusResponse, error) {
	return nil, errOneBroker
}

func (p *Pool) ListDamage(context.Context, *pb.ListDamageRequest, ...grpc.CallOption) (*pb.ListDamageResponse, error) {
	return nil, errOneBroker
}

func (p *Pool) AcceptDamage(context.Context, *pb.AcceptDamageRequest, ...grpc.CallOption) (*pb.AcceptDamageResponse, error) {
	return nil, errOneBroker
}

var errOneBroker = stream.Errorf(stream.Invalid, "brokers", "this call needs a connection to one particular broker")
