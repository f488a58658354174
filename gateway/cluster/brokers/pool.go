// Package brokers manages a gateway's connections to the brokers of a cluster. Calls about
// records go to one particular broker. Calls about metadata, and commands, go to
// any broker that answers.
//
// The package does not know which broker leads a shard; its callers decide that. The pool retries
// reads of metadata at other brokers. It sends a command to a second broker only if the first broker
// has certainly not proposed it.
//
// The pool also routes around network faults, with these terms:
//   - A path to a broker is either direct, or a tunnel through another broker, which is called the relay.
//   - A route is the path that all connections to one broker use at present. A detour is a relayed or missing path.
//   - A report is the gateway's status, which the pool sends to each broker every second. Its round trip also probes the route.
//   - A check tests whether a path carries full-sized packets. Echoes are messages that the broker sends back, to time a path.
package brokers

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"shardstream/gateway/metrics/rejections"
	"shardstream/internal/dns"
	"shardstream/internal/mtls"
	"shardstream/internal/netpath"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

type Config struct {
	// Seeds are gRPC addresses of brokers, HOST:PORT. One reachable seed is enough. A DNS name stands
	// for all its addresses, and the pool resolves the name each time it needs the seeds.
	Seeds  []string
	TLS    *mtls.Identity // default: no TLS
	Logger *slog.Logger   // default: no log

	// Name and Version identify the gateway in the cluster's status. Without a name, the pool sends no reports and uses no relay.
	Name, Version string
	// Rejections and Files are part of the reports. They may be nil.
	Rejections *rejections.Tracker
	Files      []File
	// Zone is the gateway's zone, for the count of cross-zone bytes. It may be empty.
	Zone string

	Resolver *dns.Resolver // for the seeds; default: dns.System
}

// Pool has the connections to the brokers. It is a pb.ClusterClient whose calls go to any
// broker that answers. Data returns a client for one broker.
type Pool struct {
	// These fields never change after New.
	seeds    []string
	tls      *mtls.Identity
	options  []grpc.DialOption
	resolver *dns.Resolver
	log      *slog.Logger

	id, name, version string // for reports
	rejections        *rejections.Tracker
	files             []File
	reports           atomic.Uint64
	echoBudget        *netpath.Budget // of all pathfinders

	zone      string
	crossZone byteCounts

	running sync.WaitGroup // goroutines of the multiplexers and pathfinders; they end with their connections and routes

	mu      sync.Mutex // protects all below
	closed  bool
	cluster string // id of the cluster whose metadata the gateway has; "" if none
	// successor is the newest recovered cluster that the pool has seen, or nil.
	successor *pb.ClusterInfo
	data      map[rpc.Target]*dataConn
	control   map[rpc.Target]*grpc.ClientConn
	routes    map[string]*route // by address
	members   []string          // addresses of the brokers in the metadata
	current   string            // address of the broker that is watched; "" if none
	tried     map[string]uint64 // the value of choices at each address's latest try
	choices   uint64            // number of tries so far

	fruitless int // number of tries since a broker last answered a call or sent an event
}

var _ pb.ClusterClient = (*Pool)(nil)

// New returns a pool that connects to brokers on demand. The caller must call Close.
func New(cfg Config) (*Pool, error) {
	if len(cfg.Seeds) == 0 {
		return nil, stream.Errorf(stream.Invalid, "brokers.New", "no broker is named")
	}
	var errs []error
	for _, s := range cfg.Seeds {
		if host, port, err := net.SplitHostPort(s); err != nil || host == "" || port == "" {
			errs = append(errs, fmt.Errorf("broker %q: it must be HOST:PORT, such as 10.0.0.1:7070", s))
		}
	}
	if len(errs) > 0 {
		return nil, &stream.Error{Kind: stream.Invalid, Op: "brokers.New", Err: errors.Join(errs...)}
	}
	p := &Pool{
		seeds: cfg.Seeds, tls: cfg.TLS, resolver: cmp.Or(cfg.Resolver, dns.System), zone: cfg.Zone,
		id: rand.Text(), name: cfg.Name, version: cfg.Version, rejections: cfg.Rejections, files: cfg.Files, routes: make(map[string]*route),
		data: make(map[rpc.Target]*dataConn), control: make(map[rpc.Target]*grpc.ClientConn), tried: make(map[string]uint64),
		log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), echoBudget: netpath.NewBudget(),
	}
	p.options = append(dialOptions(cfg.TLS.Dialer(p.connect)), p.identify()...)
	return p, nil
}

// Data returns the Data client for one broker. Its signature matches gateway.Config.Data.
func (p *Pool) Data(node, address string) (pb.DataClient, error) {
	c, err := p.dataConn(rpc.Target{Node: node, Address: address})
	if err != nil {
		return nil, err
	}
	return c.client, nil
}

func (p *Pool) dataConn(to rpc.Target) (*dataConn, error) {
	const op = "brokers.Data"
	if to.Address == "" {
		return nil, stream.Errorf(stream.Unavailable, op, "the broker has no address yet")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, stream.Errorf(stream.Unavailable, op, "closed")
	}
	c := p.data[to]
	if c == nil {
		var err error
		if c, err = p.dialData(to); err != nil {
			return nil, err
		}
		p.data[to] = c
	}
	return c, nil
}

// Node returns the Cluster client for one broker. Its signature matches gateway.Config.Node.
func (p *Pool) Node(node, address string) (pb.ClusterClient, error) {
	conn, err := p.controlConn(rpc.Target{Node: node, Address: address})
	return pb.NewClusterClient(conn), err
}

func anyBrokerAt(address string) rpc.Target { return rpc.Target{Node: rpc.AnyNode, Address: address} }

// controlConn returns a separate connection for metadata and commands, so that records cannot delay
// them.
func (p *Pool) controlConn(to rpc.Target) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, stream.Errorf(stream.Unavailable, "brokers.control", "closed")
	}
	c := p.control[to]
	if c == nil {
		var err error
		if c, err = p.dial(to); err != nil {
			return nil, err
		}
		p.control[to] = c
	}
	return c, nil
}

func (p *Pool) dial(to rpc.Target, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	c, err := rpc.NewClient(to, append(slices.Clip(p.options), more...)...)
	if err != nil {
		return nil, stream.Errorf(stream.Invalid, "brokers.dial", "%s: %w", to.Address, err)
	}
	return c, nil
}

// learn updates the members and closes the connections to departed brokers, whose running calls fail.
func (p *Pool) learn(list []*pb.Broker) {
	if len(list) == 0 {
		return
	}
	known := make(map[string]*pb.Broker)
	for _, b := range list {
		rival := known[b.GrpcAddress] // another member with the same address
		isTaken := rival != nil && serves(rival)
		if b.GrpcAddress == "" || b.State == pb.BrokerState_BROKER_STATE_GONE || isTaken {
			continue
		}
		known[b.GrpcAddress] = b
	}
	isListed := func(to rpc.Target) bool {
		return slices.ContainsFunc(list, func(b *pb.Broker) bool {
			return b.GrpcAddress == to.Address && b.State != pb.BrokerState_BROKER_STATE_GONE && (to.Node == rpc.AnyNode || to.Node == b.NodeId)
		})
	}
	var dropped []*grpc.ClientConn
	p.mu.Lock()
	p.members = slices.Collect(maps.Keys(known))
	p.updateRoutesLocked(known)
	for to, c := range p.data {
		if !isListed(to) {
			dropped = append(dropped, c.all...)
			delete(p.data, to)
		}
	}
	for to, c := range p.control {
		// Keep the connection of the current watch. Its address may come from a seed, and
		// the metadata may have another address for the same broker.
		if !isListed(to) && to != anyBrokerAt(p.current) {
			dropped = append(dropped, c)
			delete(p.control, to)
			delete(p.tried, to.Address)
		}
	}
	p.mu.Unlock()
	closeAll(dropped)
}

// Close closes all connections. Running calls fail.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	p.updateRoutesLocked(nil)
	all := slices.Collect(maps.Values(p.control))
	for _, c := range p.data {
		all = append(all, c.all...)
	}
	clear(p.data)
	clear(p.control)
	p.mu.Unlock()
	closeAll(all)
	p.running.Wait()
}

func closeAll(conns []*grpc.ClientConn) {
	for _, c := range conns {
		_ = c.Close() // the only error is that the connection was already closed
	}
}
