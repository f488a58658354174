// Package member finds the other nodes by gossip, with hashicorp/memberlist, and learns their
// addresses, zones and clusters.
//
// Gossip is not a failure detector. If a machine has too little CPU time, gossip declares live
// nodes dead. So nobody may fence, move or delete anything because of a member's State.
//
// Each node id has one member, even if several of its processes were seen. Members of another
// cluster are refused.
package member

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/time/rate"

	"shardstream/internal/dns"
	"shardstream/internal/mtls"
	"shardstream/internal/tcp"
	"shardstream/stream"
)

// State is a member's state according to gossip. It is not a reason to fence the member.
type State string

const (
	Alive State = "alive"
	Dead  State = "dead" // does not answer
	Left  State = "left" // called Leave before it stopped
)

// Facts holds what a node publishes about itself. memberlist allows 512 bytes, so the JSON names are short.
type Facts struct {
	NodeID    stream.NodeID `json:"n"`
	DiskID    string        `json:"d,omitempty"`
	Zone      string        `json:"z,omitempty"`
	ClusterID string        `json:"c,omitempty"` // the node's current or last cluster; empty if it never had a cluster
	GRPC      string        `json:"g,omitempty"` // HOST:PORT
	Raft      string        `json:"r,omitempty"` // HOST:PORT
	HTTP      string        `json:"h,omitempty"` // HOST:PORT of the admin port; empty if there is none
	// Founding is the id of the cluster that the node has promised to form with others, and Founder
	// is the node that will create that cluster. Both are empty if there is no such promise, or if
	// the cluster already exists.
	Founding string        `json:"f,omitempty"`
	Founder  stream.NodeID `json:"o,omitempty"`
	Expect   int           `json:"e,omitempty"` // value of --bootstrap-expect

	Level uint32 `json:"m,omitempty"` // the feature level of the node's release; 0 before 2.0.0
}

// Member is a node according to gossip.
type Member struct {
	Facts
	Gossip  string // IP:PORT
	Started int64  // start of the process, Unix ms
	State   State
}

// Config configures a Group. It needs Facts.NodeID, and either Bind or Transport.
type Config struct {
	Facts Facts
	// Started is the start time of this process in Unix ms; default now. memberlist
	// sees each start of a node as a new member, so a node can restart with another
	// address without a conflict.
	Started int64

	Bind string // HOST:PORT, for TCP and UDP
	// AdvertiseIP is the address at which other nodes reach this node's gossip. The
	// default is Bind's host. It is required if Bind has no particular host.
	AdvertiseIP net.IP
	// Seeds are gossip addresses of other nodes, HOST:PORT. The node keeps trying all
	// addresses of each host, and resolves the names again each time.
	Seeds []string
	Keys  *Keys // nil: gossip is not encrypted
	// TLS protects the TCP connections of gossip. Keys alone would let an unknown client send
	// megabytes before memberlist checks them.
	TLS    *mtls.Identity
	Shaper *tcp.Shaper // nil outside the playground

	Logger *slog.Logger

	// Tests replace the network and DNS.
	Transport memberlist.Transport
	Resolver  *dns.Resolver
}

func (c Config) withDefaults() (Config, error) {
	var errs []error
	if c.Facts.NodeID == "" {
		errs = append(errs, errors.New("no node id"))
	}
	for _, s := range c.Seeds {
		if host, port, err := net.SplitHostPort(s); err != nil || host == "" || port == "" {
			errs = append(errs, fmt.Errorf("--join %s: want HOST:PORT, the gossip port of another node", s))
		}
	}
	if len(errs) > 0 {
		return c, stream.Errorf(stream.Invalid, "member.Open", "%w", errors.Join(errs...))
	}
	if c.Started == 0 {
		c.Started = time.Now().UnixMilli()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.Resolver = cmp.Or(c.Resolver, dns.System)
	return c, nil
}

// Group takes part in gossip for this node.
type Group struct {
	// Set once.
	cfg        Config
	logger     *slog.Logger
	list       *memberlist.Memberlist
	self       string                // gossip name
	address    string                // gossip address; memberlist forgets it 30 s after Leave
	seedsTried chan struct{}         // see SeedsTried
	foreign    atomic.Pointer[error] // see Foreign
	stop       context.CancelFunc
	wg         sync.WaitGroup
	close      func() error
	refusals   rate.Sometimes // limits their warnings

	// memberlist calls this package while it holds its own lock. To avoid a deadlock,
	// never call memberlist while holding mu.
	mu      sync.Mutex
	facts   Facts
	left    bool
	seen    map[string]Member // by gossip name
	sorted  []Member          // the result of Members; nil after a change
	changed chan struct{}     // closed and replaced by each change
}

// Open starts listening, and joins the seeds in the background.
func Open(cfg Config) (*Group, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	g := &Group{
		cfg: cfg, logger: cfg.Logger, facts: cfg.Facts, stop: cancel,
		self:       string(cfg.Facts.NodeID) + "#" + strconv.FormatInt(cfg.Started, 36),
		seen:       make(map[string]Member),
		seedsTried: make(chan struct{}),
		changed:    make(chan struct{}),
		refusals:   rate.Sometimes{Interval: time.Minute},
	}
	g.close = sync.OnceValue(g.shutdown)
	if _, err := encodeFacts(g.facts, cfg.Started, false); err != nil {
		cancel()
		return nil, stream.Errorf(stream.Invalid, "member.Open", "%w", err)
	}
	conf, err := g.memberlistConfig(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	if g.list, err = memberlist.Create(conf); err != nil {
		cancel()
		return nil, errors.Join(stream.Errorf(stream.Unavailable, "member.Open", "%w", err), conf.Transport.Shutdown())
	}
	g.address = g.list.LocalNode().Address()
	g.wg.Go(func() { g.seek(ctx) })
	return g, nil
}

// memberlistConfig returns memberlist's configuration, with its timers for a LAN. Shorter timers
// would declare live nodes dead more often, and failover does not depend on these timers.
func (g *Group) memberlistConfig(ctx context.Context) (*memberlist.Config, error) {
	conf := memberlist.DefaultLANConfig()
	conf.Name = g.self
	conf.TCPTimeout = 3 * time.Second
	conf.DeadNodeReclaimTime = 5 * time.Second
	if k := g.cfg.Keys; k != nil {
		conf.Keyring, conf.GossipVerifyIncoming, conf.GossipVerifyOutgoing = k.ring, k.mode == mtls.Require, k.mode != mtls.Accept
	}
	conf.Delegate, conf.Events, conf.Alive, conf.Merge = delegate{g}, delegate{g}, delegate{g}, delegate{g}
	conf.Logger = log.New(newTranslator(g.logger), "", 0)
	conf.AdvertiseAddr, conf.AdvertisePort = "", 0
	conf.Transport = g.cfg.Transport
	if conf.Transport != nil {
		return conf, nil
	}
	t, err := listen(ctx, g.cfg.Bind, g.cfg.TLS, g.cfg.Keys, g.cfg.Shaper, conf.Logger)
	if err != nil {
		return nil, stream.Errorf(stream.Unavailable, "member.Open", "--gossip-listen %s: %w", g.cfg.Bind, err)
	}
	ip := g.cfg.AdvertiseIP
	if ip == nil {
		ip = t.bind
	}
	conf.Transport = t
	conf.AdvertiseAddr, conf.AdvertisePort = ip.String(), t.GetAutoBindPort()
	conf.BindPort = conf.AdvertisePort
	return conf, nil
}

func (g *Group) Self() Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return Member{Facts: g.facts, Gossip: g.address, Started: g.cfg.Started, State: Alive}
}

// Members returns all nodes that this process has ever seen, including this node, sorted by node
// id. If several processes of a node were seen, Members returns the newest live process, or else
// the newest stopped process. The caller must not modify the slice.
func (g *Group) Members() []Member {
	members, _ := g.Watch()
	return members
}

// Watch returns the members, and a channel that is closed at the next change.
func (g *Group) Watch() ([]Member, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.sorted == nil { // the Raft leader looks up an address for each message that it sends
		g.sorted = g.sortLocked()
	}
	return g.sorted, g.changed
}

func (g *Group) sortLocked() []Member {
	best := make(map[stream.NodeID]Member)
	for _, m := range g.seen {
		if old, ok := best[m.NodeID]; !ok || supersedes(m, old) {
			best[m.NodeID] = m
		}
	}
	return slices.SortedFunc(maps.Values(best), func(a, b Member) int { return cmp.Compare(a.NodeID, b.NodeID) })
}

// Find returns a node's entry in a result of Members.
func Find(members []Member, node stream.NodeID) (Member, bool) {
	i, found := slices.BinarySearchFunc(members, node, func(m Member, node stream.NodeID) int { return cmp.Compare(m.NodeID, node) })
	if !found {
		return Member{}, false
	}
	return members[i], true
}

// DuplicateNodes returns the other processes with this node's id that gossip takes for alive.
func (g *Group) DuplicateNodes() (others []Member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, m := range g.seen {
		if name != g.self && m.NodeID == g.facts.NodeID && m.State == Alive {
			others = append(others, m)
		}
	}
	return others
}

// SeedsTried returns a channel that is closed when the node has tried each address of each
// seed once.
func (g *Group) SeedsTried() <-chan struct{} { return g.seedsTried }

// supersedes reports whether Members returns a instead of b, which has the same node id.
func supersedes(a, b Member) bool {
	if (a.State == Alive) != (b.State == Alive) {
		return a.State == Alive
	}
	return a.Started > b.Started
}

// UpdateFacts changes this node's facts and sends them to the other nodes. It waits for at most a
// second for the broadcast. Nodes that miss the broadcast get the facts later.
func (g *Group) UpdateFacts(change func(*Facts)) error {
	g.mu.Lock()
	facts := g.facts
	change(&facts)
	if _, err := encodeFacts(facts, g.cfg.Started, g.left); err != nil {
		g.mu.Unlock()
		return stream.Errorf(stream.Invalid, "member.UpdateFacts", "%w", err)
	}
	g.facts = facts
	g.mu.Unlock()
	// The only error is a timeout. memberlist's next full exchange sends the facts.
	_ = g.list.UpdateNode(time.Second)
	return nil
}

// Leave announces to the other nodes that this node stops on purpose. It waits until
// the announcement is sent, at most until ctx's deadline, or for 5 s if ctx has none.
func (g *Group) Leave(ctx context.Context) error {
	g.mu.Lock()
	g.left = true
	g.mu.Unlock()
	wait := 5 * time.Second
	if deadline, ok := ctx.Deadline(); ok {
		wait = max(time.Until(deadline), time.Millisecond)
	}
	_ = g.list.UpdateNode(wait / 2)
	if err := g.list.Leave(wait / 2); err != nil {
		return stream.Errorf(stream.Timeout, "member.Leave", "%w", err)
	}
	return nil
}

// Close stops gossip on this node. If Leave was not called before, the other nodes will consider
// this node dead.
func (g *Group) Close() error { return g.close() }

func (g *Group) shutdown() error {
	g.stop() // first, to end a dial that seek may be waiting for
	g.wg.Wait()
	return g.list.Shutdown()
}

// note records a process's facts and state. memberlist holds its own lock during the call, so note
// must neither block nor call memberlist.
func (g *Group) note(n *memberlist.Node, alive bool) {
	w, err := decodeFacts(n.Meta)
	if err != nil {
		return // NotifyAlive has refused the process
	}
	m := Member{Facts: w.Facts, Gossip: n.Address(), Started: w.Started, State: Alive}
	switch {
	case !alive && w.Leaving:
		m.State = Left
	case !alive:
		m.State = Dead
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	old, known := g.seen[n.Name]
	g.seen[n.Name], g.sorted = m, nil
	for name, other := range g.seen {
		if other.NodeID != m.NodeID || name == n.Name {
			continue
		}
		if other.State == Alive && m.State == Alive && other.DiskID != m.DiskID {
			g.logger.Warn("two processes with different disks use the same node id; if both run, give one of them another --node-id",
				"node", m.NodeID, "addresses", []string{other.Gossip, m.Gossip})
		}
		// Delete a stopped process if Members would not return it.
		switch {
		case other.State != Alive && supersedes(m, other):
			delete(g.seen, name)
		case m.State != Alive && supersedes(other, m):
			delete(g.seen, n.Name)
		}
	}
	if n.Name != g.self && (!known || old.State != m.State) {
		g.logger.Info("member "+string(m.State), "node", m.NodeID, "gossip", m.Gossip, "zone", m.Zone, "cluster", m.ClusterID)
		g.cfg.Resolver.Prefetch(m.GRPC) // the name may have moved, and DNS may be down by the first dial
	}
	close(g.changed)
	g.changed = make(chan struct{})
}

// admit returns an error if a process may not become a member.
func (g *Group) admit(n *memberlist.Node) error {
	facts, err := decodeFacts(n.Meta)
	if err != nil {
		return fmt.Errorf("%s at %s sends facts that this version cannot read: %w", n.Name, n.Address(), err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	ours := g.facts.ClusterID
	if ours == "" || facts.ClusterID == "" || ours == facts.ClusterID {
		return nil
	}
	err = fmt.Errorf("node %s at %s "+otherClusterPhrase+" %s, this node %s to cluster %s",
		facts.NodeID, n.Address(), facts.ClusterID, g.facts.NodeID, ours)
	g.refusals.Do(func() { g.logger.Warn("refused a node of another cluster; check --join on both nodes", "reason", err) })
	return err
}

// wire is a process's metadata in gossip. Raft and HTTP omit the host if it is the same as GRPC's.
type wire struct {
	Version int `json:"v"`
	Facts
	Started int64 `json:"t"`
	Leaving bool  `json:"l,omitempty"`
}

func encodeFacts(f Facts, started int64, leaving bool) ([]byte, error) {
	host, _, _ := net.SplitHostPort(f.GRPC)
	for _, address := range []*string{&f.Raft, &f.HTTP} {
		if h, port, err := net.SplitHostPort(*address); err == nil && h == host {
			*address = ":" + port
		}
	}
	text, err := json.Marshal(wire{Version: 1, Facts: f, Started: started, Leaving: leaving})
	if err == nil && len(text) > memberlist.MetaMaxSize {
		err = fmt.Errorf("node id, zone and addresses are too long: they take %d bytes, and gossip allows %d", len(text), memberlist.MetaMaxSize)
	}
	return text, err
}

func decodeFacts(text []byte) (w wire, err error) {
	if err := json.Unmarshal(text, &w); err != nil {
		return w, err
	}
	if w.Version != 1 || w.NodeID == "" {
		return w, fmt.Errorf("facts of version %d of node %q", w.Version, w.NodeID)
	}
	host, _, _ := net.SplitHostPort(w.GRPC)
	for _, address := range []*string{&w.Raft, &w.HTTP} {
		if port, ok := strings.CutPrefix(*address, ":"); ok {
			*address = net.JoinHostPort(host, port)
		}
	}
	return w, nil
}

// delegate implements memberlist's callbacks.
type delegate struct{ *Group }

func (d delegate) NodeMeta(int) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	text, _ := encodeFacts(d.facts, d.cfg.Started, d.left) // Open and UpdateFacts have checked the facts
	return text
}

func (delegate) NotifyMsg([]byte) {}

func (delegate) GetBroadcasts(int, int) [][]byte { return nil }

func (delegate) LocalState(bool) []byte { return nil }

func (delegate) MergeRemoteState([]byte, bool) {}

func (d delegate) NotifyJoin(n *memberlist.Node) { d.note(n, true) }

func (d delegate) NotifyUpdate(n *memberlist.Node) { d.note(n, true) }

func (d delegate) NotifyLeave(n *memberlist.Node) { d.note(n, false) }

// NotifyAlive refuses nodes of another cluster. NotifyMerge is not enough, because a node without a
// cluster may gossip about such nodes.
func (d delegate) NotifyAlive(n *memberlist.Node) error { return d.admit(n) }

// NotifyMerge refuses to exchange members with a node that knows live nodes of another cluster.
// Dead nodes do not matter: a node without a cluster may know nodes of several clusters.
func (d delegate) NotifyMerge(peers []*memberlist.Node) error {
	for _, n := range peers {
		if n.State != memberlist.StateAlive && n.State != memberlist.StateSuspect {
			continue
		}
		if err := d.admit(n); err != nil {
			return err
		}
	}
	return nil
}
