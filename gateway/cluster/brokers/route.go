package brokers

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/mtls"
	"shardstream/internal/netpath"
	"shardstream/internal/rpc"
	"shardstream/internal/tcp"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A route is how the pool's connections reach one broker: directly, or through a tunnel at another broker. Calls can't
// tell the difference, so permissions and the deduplication of retries work the same way on both.
type route struct {
	address string
	stop    context.CancelFunc // ends its goroutines; Pool.mu protects it
	prompt  atomic.Int64       // see promptReports

	lateness lateness

	mu      sync.Mutex
	broker  *pb.Broker
	via     string     // the address of the relay; empty for the direct path
	detour  *pb.Detour // for the status; nil if the direct path works, or the broker is down
	sockets map[*routedConn]struct{}
}

type routedConn struct {
	net.Conn
	route  *route
	counts *byteCounts // nil unless the socket leaves the gateway's zone
}

type byteCounts struct{ sent, received atomic.Int64 }

func (c *routedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.counts != nil {
		c.counts.received.Add(int64(n))
	}
	return n, err
}

func (c *routedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if c.counts != nil {
		c.counts.sent.Add(int64(n))
	}
	return n, err
}

func (c *routedConn) Close() error {
	c.route.mu.Lock()
	delete(c.route.sockets, c)
	c.route.mu.Unlock()
	return c.Conn.Close()
}

func (r *route) state() (_ *pb.Broker, via string, _ *pb.Detour) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.broker, r.via, r.detour
}

// hasNoPath reports whether the broker is running, but neither the direct path nor a relay carries records to it.
func (r *route) hasNoPath() bool {
	_, _, detour := r.state()
	return detour != nil && detour.Via == ""
}

// use changes the route. It closes the sockets of another path, so that their calls fail at once and gRPC dials again.
func (r *route) use(via string, detour *pb.Detour) (changed bool) {
	r.mu.Lock()
	changed = via != r.via
	sockets := slices.Collect(maps.Keys(r.sockets))
	r.via, r.detour = via, detour
	r.mu.Unlock()
	if changed {
		for _, socket := range sockets {
			_ = socket.Close()
		}
	}
	return changed
}

// routeTo returns nil for an address that only a seed has.
func (p *Pool) routeTo(address string) *route {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.routes[address]
}

// brokerAt returns the broker to which the route for an address leads.
func (p *Pool) brokerAt(address string) rpc.Target {
	r := p.routeTo(address)
	if r == nil {
		return anyBrokerAt(address)
	}
	b, _, _ := r.state()
	return rpc.Target{Node: b.NodeId, Address: address}
}

func (p *Pool) isRelayed(address string) bool {
	r := p.routeTo(address)
	if r == nil {
		return false
	}
	_, via, _ := r.state()
	return via != ""
}

// connect opens a socket on the present route to an address.
func (p *Pool) connect(ctx context.Context, address string) (net.Conn, error) {
	r := p.routeTo(address)
	if r == nil {
		return tcp.Dial(ctx, address)
	}
	_, via, _ := r.state()
	socket, err := p.through(via)(ctx, address)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.via != via {
		_ = socket.Close()
		return nil, net.ErrClosed
	}
	conn := &routedConn{Conn: socket, route: r}
	if metadata.CrossesZones(p.zone, r.broker.Zone) { // a broker changes its zone only with a restart
		conn.counts = &p.crossZone
	}
	r.sockets[conn] = struct{}{}
	return conn, nil
}

// through returns the dialer for a relay's address, or for the direct path if via is empty.
func (p *Pool) through(via string) mtls.DialFunc {
	if via == "" {
		return tcp.Dial
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		relay, err := p.dialPath(p.brokerAt(via), "")
		if err != nil {
			return nil, err
		}
		return netpath.DialThrough(ctx, relay, address)
	}
}

// dialPath returns a new connection that takes one path, whatever the route is.
func (p *Pool) dialPath(to rpc.Target, via string) (*grpc.ClientConn, error) {
	return p.dial(to, grpc.WithContextDialer(p.tls.Dialer(p.through(via))))
}

// updateRoutesLocked keeps a route with a pathfinder for each of the brokers, which are by address.
func (p *Pool) updateRoutesLocked(brokers map[string]*pb.Broker) {
	for address, r := range p.routes {
		if brokers[address] == nil {
			r.stop()
			delete(p.routes, address)
		}
	}
	if p.closed || p.name == "" {
		return
	}
	for address, b := range brokers {
		r := p.routes[address]
		if r == nil {
			r = &route{address: address, stop: func() {}, sockets: make(map[*routedConn]struct{})}
			p.routes[address] = r
		}
		r.mu.Lock()
		previous := r.broker
		r.broker = b
		r.mu.Unlock()
		if previous == nil || previous.NodeId != b.NodeId {
			p.restartProbesLocked(r, rpc.Target{Node: b.NodeId, Address: address})
		}
	}
}

// restartProbesLocked starts a route's goroutines, and stops those for the broker that had the address before.
func (p *Pool) restartProbesLocked(r *route, to rpc.Target) {
	r.stop()
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	finder := &pathfinder{pool: p, route: r, target: to, workedAt: time.Now()}
	p.running.Go(func() { everyReport(ctx, finder.step) })
	p.running.Go(func() { p.watchForBlackHole(ctx, r, to) })
}

func (p *Pool) allRoutes() []*route {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.routes))
}

// Detours returns the running brokers that the pool does not call directly.
func (p *Pool) Detours() (all []*pb.Detour) {
	for _, r := range p.allRoutes() {
		if _, _, detour := r.state(); detour != nil {
			all = append(all, detour)
		}
	}
	return all
}
