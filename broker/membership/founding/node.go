// Package founding finds the cluster that a node belongs to. If there is none, nodes form a new
// cluster together, exactly once.
package founding

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
	"uuid"

	"shardstream/broker/membership/link"
	"shardstream/broker/membership/member"
	"shardstream/internal/parallel"
	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Gossip has the methods of member.Group that this package needs.
type Gossip interface {
	Watch() ([]member.Member, <-chan struct{})
	SeedsTried() <-chan struct{}
	UpdateFacts(func(*member.Facts)) error
}

// peers calls other nodes by their id and gRPC address.
type peers interface {
	Promise(ctx context.Context, node, address string, req *pb.PromiseRequest) (*pb.PromiseResponse, error)
	Join(ctx context.Context, node, address string, req *pb.JoinRequest) (*pb.JoinResponse, error)
}

// store saves what a node must not forget. Each change is durable when its method returns.
type store interface {
	SavePromise(*promise) error
	ClearPromise() error
	SaveCluster(id string) error
}

const (
	settleTime  = 300 * time.Millisecond // a node makes a list only if the members have not changed for this time
	retryEvery  = 250 * time.Millisecond
	callTimeout = 2 * time.Second
	remindEvery = 30 * time.Second // how often Find repeats a log line while it waits
	callsAtOnce = 16
	// idTakenLimit is how long this node keeps asking a cluster that refuses it because another
	// live node has the same id. At first, the other node may be this node's own previous process,
	// whose end the cluster has not noticed yet.
	idTakenLimit = 5 * time.Second
)

// Node finds the cluster that this node belongs to, or forms a cluster with other nodes by the rules of
// rules.go. It lives as long as the broker, because other nodes may still ask for its promise.
type Node struct {
	// These fields are set once, except that tellGossip updates self under mu.
	self   member.Facts
	gossip Gossip
	peers  peers
	store  store
	logger *slog.Logger
	wake   chan struct{} // capacity 1; Promise sends a value when it has changed the promise

	// idTakenSince is when a cluster first refused this node because a live node has the same id;
	// zero if the last attempt met no such refusal. Only Find uses it.
	idTakenSince time.Time

	mu      sync.Mutex
	cluster string // empty if the node never had a cluster
	hasRaft bool   // the disk has raft state
	promise *promise
	forming bool // this node forms the cluster of its list, and can't give up the list any more
}

// Membership is the cluster that a node belongs to.
type Membership struct {
	ClusterID string
	// Bootstrap is raft's first configuration if this node must write it, else nil. The
	// broker calls Formed when the configuration is on its disk.
	Bootstrap []*pb.Founder
}

type Config struct {
	Self    member.Facts
	Dir     string // the data directory
	Cluster string // empty if the node never had a cluster
	HasRaft bool   // the disk has raft state
	Gossip  Gossip
	Conns   *link.Conns
	// SaveCluster saves the node's cluster id durably.
	SaveCluster func(id string) error
	Logger      *slog.Logger
}

// Open returns a Node with the promise from its disk. The caller must serve Promise before
// it calls Find.
func Open(cfg Config) (*Node, error) {
	p, err := loadPromise(cfg.Dir)
	if err != nil {
		return nil, err
	}
	store := files{cfg.Dir, cfg.SaveCluster}
	return newNode(cfg.Self, cfg.Gossip, client{cfg.Conns}, store, cfg.Cluster, cfg.HasRaft, p, cfg.Logger), nil
}

func newNode(self member.Facts, gossip Gossip, peers peers, store store, cluster string, hasRaft bool, p *promise, logger *slog.Logger) *Node {
	self.ClusterID, self.Founding, self.Founder = "", "", ""
	return &Node{
		self: self, gossip: gossip, peers: peers, store: store, logger: logger,
		wake: make(chan struct{}, 1), cluster: cluster, hasRaft: hasRaft, promise: p,
	}
}

func (f *Node) view(members []member.Member, stable bool) view {
	v := view{self: f.self, cluster: f.cluster, hasRaft: f.hasRaft, promise: f.promise, stable: stable}
	v.seedsTried = wait.IsClosed(f.gossip.SeedsTried())
	for _, m := range members {
		if m.NodeID != f.self.NodeID {
			v.members = append(v.members, m)
		}
	}
	return v
}

// Find waits until it knows the node's cluster, and logs what it waits for. It returns an
// error only if ctx ends, the disk fails, or an operator must act.
func (f *Node) Find(ctx context.Context) (Membership, error) {
	var (
		since  time.Time // when the members last changed
		last   []member.Member
		told   string
		toldAt time.Time
	)
	for {
		if err := f.tellGossip(); err != nil {
			return Membership{}, err
		}
		members, changed := f.gossip.Watch()
		now := time.Now()
		if since.IsZero() || !slices.Equal(members, last) {
			last, since = members, now
		}
		f.mu.Lock()
		step := nextStep(f.view(members, now.Sub(since) >= settleTime))
		f.mu.Unlock()
		say := func(why string) {
			if why != "" && (why != told || time.Since(toldAt) >= remindEvery) {
				told, toldAt = why, time.Now()
				f.logger.Info("forming: " + why)
			}
		}
		say(step.why)
		found, why, err := f.perform(ctx, step, members)
		if err != nil || found != nil {
			if err == nil {
				err = f.tellGossip()
			}
			if err != nil {
				return Membership{}, err
			}
			return *found, nil
		}
		say(why)
		select {
		case <-ctx.Done():
			return Membership{}, stream.Errorf(stream.Unavailable, "broker.form", "%s: %w", told, context.Cause(ctx))
		case <-changed:
		case <-f.wake:
		case <-time.After(retryEvery):
		}
	}
}

// perform does one step. It returns the node's cluster, or else why the cluster is not known yet.
func (f *Node) perform(ctx context.Context, step step, members []member.Member) (*Membership, string, error) {
	switch step.action {
	case stepResume:
		return f.resume()
	case stepBroken:
		return nil, "", stream.Errorf(stream.WrongState, "broker.form", "%s", step.why)
	case stepJoin:
		return f.join(ctx, step.cluster, members)
	case stepVote:
		if err := f.formed(step.cluster); err != nil {
			return nil, "", err
		}
		return &Membership{ClusterID: step.cluster, Bootstrap: step.list}, "", nil
	case stepFound:
		return f.found(ctx, step.list, members)
	case stepAbandon:
		return nil, "", f.abandon(step.cluster)
	case stepAwait:
		why, err := f.askFounder(ctx, members)
		return nil, why, err
	}
	return nil, "", nil
}

// resume returns the cluster of the raft state on the disk. The cluster id is missing if the process
// crashed after it wrote raft's first configuration; resume then takes the id from the promise.
func (f *Node) resume() (*Membership, string, error) {
	f.mu.Lock()
	cluster := f.cluster
	if cluster == "" && f.promise != nil {
		cluster = f.promise.ClusterID
	}
	f.mu.Unlock()
	if cluster == "" {
		return nil, "", stream.Errorf(stream.Corrupt, "broker.form", "there is raft state, but identity.json names no cluster: restore that file")
	}
	if err := f.formed(cluster); err != nil {
		return nil, "", err
	}
	return &Membership{ClusterID: cluster}, "", nil
}

// Formed saves the cluster id and publishes it by gossip. The caller has written raft's
// first configuration, so after a crash the node resumes in this cluster.
func (f *Node) Formed(cluster string) error {
	return errors.Join(f.formed(cluster), f.tellGossip())
}

func (f *Node) formed(cluster string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cluster == cluster {
		return nil
	}
	if err := f.store.SaveCluster(cluster); err != nil {
		return fmt.Errorf("can't save the cluster id: %w", err)
	}
	f.cluster = cluster
	return nil
}

// Joined removes the promise. The caller has received the cluster's first command from raft.
func (f *Node) Joined() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hasRaft = true
	if f.promise == nil {
		return nil
	}
	return f.clearPromiseLocked()
}

// abandon gives up this node's own list, which has this cluster id. Promise may have replaced that list since the decision, and a
// promise to another founder must stay.
func (f *Node) abandon(cluster string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.promise == nil || f.promise.ClusterID != cluster || f.forming {
		return nil
	}
	return f.clearPromiseLocked()
}

// join asks the nodes of a cluster to admit this node. Only the raft leader can admit nodes.
func (f *Node) join(ctx context.Context, cluster string, members []member.Member) (*Membership, string, error) {
	req := &pb.JoinRequest{NodeId: string(f.self.NodeID), DiskId: f.self.DiskID, RaftAddress: f.self.Raft, FeatureLevel: metadata.FeatureLevel}
	f.mu.Lock()
	req.ClusterId = f.cluster
	f.mu.Unlock()
	asked, why := 0, ""
	var idTaken error
	for _, m := range members {
		// If gossip has lost an update, the leader seems to be founding the cluster until the next full exchange.
		isInCluster := m.ClusterID == cluster || m.Founding == cluster
		if m.State != member.Alive || !isInCluster || m.NodeID == f.self.NodeID {
			continue
		}
		asked++
		call, cancel := context.WithTimeout(ctx, callTimeout)
		answer, err := f.peers.Join(call, string(m.NodeID), m.GRPC, req)
		cancel()
		if err != nil {
			if stream.KindOf(err) == stream.AlreadyExists {
				idTaken = err
			}
			if stream.KindOf(err) != stream.NotLeader || why == "" {
				why = fmt.Sprintf("node %s does not admit this node yet: %v", m.NodeID, err)
			}
			continue
		}
		if answer.ClusterId != cluster {
			why = fmt.Sprintf("node %s admits this node to cluster %s, but its gossip names cluster %s", m.NodeID, answer.ClusterId, cluster)
			continue
		}
		if err := f.formed(cluster); err != nil {
			return nil, "", err
		}
		return &Membership{ClusterID: cluster}, "", nil
	}
	switch {
	case idTaken == nil:
		f.idTakenSince = time.Time{}
	case f.idTakenSince.IsZero():
		f.idTakenSince = time.Now()
	case time.Since(f.idTakenSince) >= idTakenLimit:
		return nil, "", idTaken
	}
	if asked == 0 {
		why = fmt.Sprintf("gossip shows no living node of cluster %s", cluster)
	}
	return nil, why, nil
}

// found binds this node to its list if necessary, and asks the other nodes for their promises. Once
// all have promised, this node may form the cluster.
func (f *Node) found(ctx context.Context, list []*pb.Founder, members []member.Member) (*Membership, string, error) {
	p, err := f.bind(list)
	if err != nil || p == nil {
		return nil, "", err
	}
	if err := f.tellGossip(); err != nil {
		return nil, "", err
	}
	if why := f.askAll(ctx, p, members, promised); why != "" {
		return nil, why, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.promise != p {
		return nil, "", nil // Promise has bound this node to the list of a smaller founder
	}
	f.forming = true
	return &Membership{ClusterID: p.ClusterID, Bootstrap: p.voters()}, "", nil
}

// bind returns this node's own list. If the node is not bound yet, bind saves the given list. It
// returns nil if the node has become bound to another node's list.
func (f *Node) bind(list []*pb.Founder) (*promise, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.promise == nil && list != nil:
		p := &promise{ClusterID: uuid.New().String(), Founders: list}
		if err := f.store.SavePromise(p); err != nil {
			return nil, fmt.Errorf("can't save the founding list: %w", err)
		}
		f.promise = p
	case f.promise == nil || list != nil || f.promise.founder().NodeId != string(f.self.NodeID):
		return nil, nil
	}
	return f.promise, nil
}

// askAll asks the nodes on the list for their promise, except the founder and this node. It
// returns the first answer that accept rejects, as text for the log; empty if there is
// none.
func (f *Node) askAll(ctx context.Context, p *promise, members []member.Member, accept func(*pb.PromiseResponse, error) bool) string {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	refusals := make([]string, len(p.Founders))
	parallel.Each(p.Founders[1:], callsAtOnce, func(i int, n *pb.Founder) {
		if n.NodeId == string(f.self.NodeID) {
			return
		}
		address := grpcOf(members, n.NodeId)
		if address == "" {
			refusals[i] = fmt.Sprintf("gossip shows no living node %s, which is on the list", n.NodeId)
			return
		}
		answer, err := f.peers.Promise(ctx, n.NodeId, address, &pb.PromiseRequest{ClusterId: p.ClusterID, Founders: p.Founders})
		switch {
		case accept(answer, err):
		case err != nil:
			refusals[i] = fmt.Sprintf("node %s at %s does not respond: %v", n.NodeId, address, err)
		default:
			refusals[i] = answer.Detail
		}
	})
	return cmp.Or(refusals...)
}

// promised accepts a node that is bound to the list and has no cluster.
func promised(answer *pb.PromiseResponse, err error) bool { return err == nil && answer.Promised }

// unfounded accepts a node that has no state of the list's cluster. Stale means that the node has
// another disk now.
func unfounded(answer *pb.PromiseResponse, err error) bool {
	if err != nil {
		return errors.Is(err, stream.Stale)
	}
	return answer.Promised || answer.Outside
}

// askFounder removes the promise if the cluster of the list will never be formed, because its founder
// has given up the list or lost its disk. If the promise must stay, why may hold a reason for the log.
func (f *Node) askFounder(ctx context.Context, members []member.Member) (why string, err error) {
	f.mu.Lock()
	p := f.promise
	f.mu.Unlock()
	if p == nil {
		return "", nil
	}
	address := grpcOf(members, p.founder().NodeId)
	if address == "" {
		return "", nil
	}
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := f.peers.Promise(call, p.founder().NodeId, address, &pb.PromiseRequest{ClusterId: p.ClusterID, Founders: p.Founders})
	reason := answer.GetDetail()
	switch {
	case errors.Is(err, stream.Stale):
		reason = fmt.Sprintf("node %s, the founder of the cluster of %s, has lost its disk", p.founder().NodeId, names(p.Founders))
		if why := f.askAll(ctx, p, members, unfounded); why != "" {
			return reason + "; it may have formed the cluster before: " + why, nil
		}
	case err != nil || answer.Promised:
		return "", nil // the founder may be down, or still wants to form the cluster
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.promise != p {
		return "", nil
	}
	f.logger.Info("forming: no longer bound to the founding list", "founder", p.founder().NodeId, "reason", reason)
	return "", f.clearPromiseLocked()
}

func (f *Node) clearPromiseLocked() error {
	if err := f.store.ClearPromise(); err != nil {
		return fmt.Errorf("can't remove the founding list: %w", err)
	}
	f.promise = nil
	return nil
}

// Promise answers a founder that asks for this node's promise, or another node on the list that
// asks whether this founder has given up the list. A new promise is durable before Promise returns.
func (f *Node) Promise(_ context.Context, req *pb.PromiseRequest) (*pb.PromiseResponse, error) {
	asked := &promise{ClusterID: req.GetClusterId(), Founders: req.GetFounders()}
	members, _ := f.gossip.Watch()
	f.mu.Lock()
	defer f.mu.Unlock()
	answer, keep, err := answerTo(f.view(members, true), f.forming, asked)
	if err != nil || keep == nil {
		return answer, err
	}
	if err := f.store.SavePromise(keep); err != nil {
		return nil, stream.Errorf(stream.Internal, "broker.Promise", "can't save the founding list: %w", err)
	}
	f.promise = keep
	f.logger.Info("forming: bound to a founding list", "founder", keep.founder().NodeId, "nodes", names(keep.Founders), "cluster", keep.ClusterID)
	wait.Wake(f.wake)
	return answer, nil
}

// tellGossip publishes the node's cluster, or the list that it is bound to.
func (f *Node) tellGossip() error {
	f.mu.Lock()
	told := f.self
	f.self.ClusterID, f.self.Founding, f.self.Founder = f.cluster, "", ""
	if f.cluster == "" && f.promise != nil {
		f.self.Founding, f.self.Founder = f.promise.ClusterID, stream.NodeID(f.promise.founder().NodeId)
	}
	now := f.self
	f.mu.Unlock()
	if told == now {
		return nil
	}
	return f.gossip.UpdateFacts(func(facts *member.Facts) {
		facts.ClusterID, facts.Founding, facts.Founder = now.ClusterID, now.Founding, now.Founder
	})
}

func grpcOf(members []member.Member, id string) string {
	for _, m := range members {
		if string(m.NodeID) == id && m.State == member.Alive {
			return m.GRPC
		}
	}
	return ""
}

// client calls other nodes. Each call has its own connection, because there are few calls
// and the addresses may change.
type client struct{ conns *link.Conns }

func (c client) Promise(ctx context.Context, node, address string, req *pb.PromiseRequest) (*pb.PromiseResponse, error) {
	conn, err := c.conns.Open(node, address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	answer, err := pb.NewControllerClient(conn).Promise(ctx, req)
	return answer, rpc.FromStatus("broker.Promise", err)
}

func (c client) Join(ctx context.Context, node, address string, req *pb.JoinRequest) (*pb.JoinResponse, error) {
	conn, err := c.conns.Open(node, address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	answer, err := pb.NewControllerClient(conn).Join(ctx, req)
	return answer, rpc.FromStatus("broker.Join", err)
}
