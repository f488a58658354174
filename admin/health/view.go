// Package health diagnoses a cluster and suggests remedies, for the operator commands and the console.
//
// A View holds what the brokers answered. The diagnosis reads the View and makes no further calls.
//
// An examiner runs the checks (findings.go). Each adds findings, which have a severity, say what is wrong, and advise what to do.
// A cluster is healthy if all its findings are notes. Rolling restarts wait for a healthy cluster, so a problem that must not
// block a restart is only a note.
//
// The package uses these terms:
//   - A member of a shard is a replica in its in-sync set. A member is intact, or sound, if it is neither new, suspect nor lost.
//   - A shard's spare is the number of members that may lack a committed record. It is 0 unless the shard commits on any two of
//     its three disks (--acknowledge two). So only spare+1 members together are certain to have all committed records.
//   - A fenced broker is one that the cluster treats as dead. A fenced stream rejects puts, at an operator's request.
//   - A successor is a cluster with a new ID that continues a cluster after quorum loss, or after a restore from a backup.
//   - A ledger is an internal stream with the state of a queue or of the lease store.
package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"shardstream/admin"
	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/internal/dns"
	"shardstream/internal/mtls"
	"shardstream/internal/parallel"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const nodesAtOnce = 32

// View is the metadata as one broker has it, and what each node reports.
type View struct {
	TLS     *mtls.Identity // the operator's certificate, or nil
	AskedAt string         // address of the broker that sent the metadata
	Meta    *metadata.View
	Nodes   map[string]*Node // by node id, all brokers in the metadata
	// ClockAhead is how far this machine's clock is ahead of the cluster's time; 0 if unknown.
	ClockAhead time.Duration
	Lost       *QuorumLoss // nil unless the caller has found one
	// Consumers is the caller's own measurement. If it is nil, the diagnosis uses the one that a node has reported.
	Consumers []*lag.Consumer
	Mirrors   []*mirrorcheck.Mirror // the same for mirrors
}

type Node struct {
	Status  *pb.NodeStatusResponse // nil if the node did not answer
	Problem string                 // why Status is nil
}

// Responds reports whether the node has sent its status.
func (n *Node) Responds() bool { return n.Status != nil }

func (n *Node) isFull() bool { return n != nil && n.Status.GetDiskFull() }

// FetchView reads the metadata from the first address that answers. View.Nodes stays nil until AskNodes
// is called. FetchView also resolves the brokers' names, so that slow DNS does not use up the deadlines of later calls.
func FetchView(ctx context.Context, tls *mtls.Identity, addresses []string) (*View, error) {
	var errs []error
	starting := false
	dns.System.Prefetch(addresses...)
	for _, a := range addresses {
		dns.System.Await(ctx, a)
		meta, ahead, err := fetchMetadata(ctx, tls, a)
		if err == nil {
			v := &View{TLS: tls, AskedAt: a, Meta: meta, ClockAhead: ahead}
			v.resolveBrokers(ctx)
			return v, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		starting = starting || rpc.ReasonOf(err) == stream.BrokerStarting
		errs = append(errs, admin.BrokerError(a, err))
	}
	if len(errs) > 1 {
		errs = []error{fmt.Errorf("none of the %d brokers named by --broker responds: %w", len(errs), errors.Join(errs...))}
	}
	if starting {
		errs = append(errs, errors.New("if that lasts, read the logs. After a restore, all brokers wait until the first by name runs on its restored directory"))
	}
	return nil, admin.OneLine(errs...)
}

// brokerNamesWait outlasts one dead name server. It is no longer than that, because many commands need only the metadata.
const brokerNamesWait = 6 * time.Second

func (v *View) resolveBrokers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, brokerNamesWait)
	defer cancel()
	var addresses []string
	for _, b := range v.Brokers() {
		addresses = append(addresses, v.Address(b))
	}
	dns.System.Await(ctx, addresses...)
}

// fetchMetadata opens a watch and reads its first step, which is a complete snapshot.
func fetchMetadata(ctx context.Context, tls *mtls.Identity, address string) (_ *metadata.View, clockAhead time.Duration, _ error) {
	conn, err := admin.Dial(tls, address, admin.MaxSilence)
	if err != nil {
		return nil, 0, err
	}
	defer conn.Close() // ends the watch
	watch, err := pb.NewClusterClient(conn).WatchMetadata(ctx, &pb.WatchMetadataRequest{WithDeleted: true})
	if err != nil {
		return nil, 0, err
	}
	for step := []*pb.MetadataEvent(nil); ; {
		e, err := watch.Recv()
		if err != nil {
			return nil, 0, err
		}
		step = append(step, e)
		if !e.More {
			if e.ClusterMs != 0 {
				clockAhead = time.Since(time.UnixMilli(e.ClusterMs))
			}
			return new(metadata.View).Apply(step), clockAhead, nil
		}
	}
}

// Loads counts the leaders, replicas and in-sync replicas of each node.
func (v *View) Loads() (leaders, replicas, inSync map[string]int) {
	leaders, replicas, inSync = make(map[string]int), make(map[string]int), make(map[string]int)
	for v := range v.Meta.All {
		for _, s := range v.Shards {
			for _, r := range s.Replicas {
				replicas[r.NodeId]++
				if r.Id == s.Leader {
					leaders[r.NodeId]++
				}
				if slices.Contains(s.InSync, r.Id) {
					inSync[r.NodeId]++
				}
			}
		}
	}
	return leaders, replicas, inSync
}

// AskNodes fills v.Nodes with the status of each broker. It asks the brokers concurrently.
func (v *View) AskNodes(ctx context.Context, req *pb.NodeStatusRequest) {
	v.AskNodesWith(func(b *pb.Broker) (*pb.NodeStatusResponse, string) { return v.askNode(ctx, b, req) })
}

// AskNodesWith is like AskNodes for a caller that has its own connections.
func (v *View) AskNodesWith(ask func(*pb.Broker) (_ *pb.NodeStatusResponse, problem string)) {
	v.Nodes = make(map[string]*Node)
	for _, b := range v.Meta.Brokers {
		v.Nodes[b.NodeId] = &Node{}
	}
	parallel.Each(v.Meta.Brokers, nodesAtOnce, func(_ int, b *pb.Broker) {
		n := v.Nodes[b.NodeId]
		if b.State == pb.BrokerState_BROKER_STATE_GONE {
			n.Problem = "it was removed"
		} else if n.Status, n.Problem = ask(b); n.Status != nil && n.Status.NodeId != b.NodeId {
			n.Status, n.Problem = nil, fmt.Sprintf("node %s responds at %s", n.Status.NodeId, v.Address(b))
		}
	})
}

// Brokers returns the brokers that were not removed.
func (v *View) Brokers() []*pb.Broker {
	return slices.DeleteFunc(slices.Clone(v.Meta.Brokers), func(b *pb.Broker) bool { return b.State == pb.BrokerState_BROKER_STATE_GONE })
}

// Live returns the set of the brokers that have responded and are not fenced.
func (v *View) Live() map[string]bool {
	live := make(map[string]bool)
	for _, b := range v.Meta.Brokers {
		if v.Nodes[b.NodeId].Responds() && b.State != pb.BrokerState_BROKER_STATE_FENCED {
			live[b.NodeId] = true
		}
	}
	return live
}

// Address returns the address at which this process reaches a broker.
func (v *View) Address(b *pb.Broker) string {
	if len(v.Meta.Brokers) == 1 {
		return v.AskedAt // a single node may not know the address that others use
	}
	return b.GrpcAddress
}

// Dial returns a client for one broker of the metadata. The caller closes it.
func (v *View) Dial(b *pb.Broker) (*grpc.ClientConn, error) {
	return admin.DialTarget(v.TLS, rpc.Target{Node: b.NodeId, Address: v.Address(b)}, admin.MaxSilence)
}

// Connect returns the cluster with a client for each node, and a function that closes those clients.
func (v *View) Connect() (_ lag.Cluster, disconnect func()) {
	conns := make(map[string]*grpc.ClientConn)
	for _, b := range v.Meta.Brokers {
		if conn, err := v.Dial(b); err == nil {
			conns[b.NodeId] = conn
		}
	}
	data := func(_ context.Context, node string) (pb.DataClient, error) {
		if conns[node] == nil {
			return nil, errors.New("its address is unknown")
		}
		return pb.NewDataClient(conns[node]), nil
	}
	return lag.Cluster{Meta: v.Meta, Data: data, Exported: v.askLagTotals}, func() {
		for _, conn := range conns {
			_ = conn.Close()
		}
	}
}

// AskBacklog returns a queue's backlog, or nil if the node does not report it. Call AskNodes first.
func (v *View) AskBacklog(ctx context.Context, node string, ledger uint64) *pb.Backlog {
	if n := v.Nodes[node]; n == nil || n.Status == nil {
		return nil
	}
	conn, err := v.Dial(v.Meta.Broker(node))
	if err != nil {
		return nil
	}
	defer conn.Close()
	answer, _ := pb.NewDataClient(conn).Backlog(ctx, &pb.BacklogRequest{Ledger: ledger}) // nil after an error
	return answer.GetBacklog()
}

func (v *View) askNode(ctx context.Context, b *pb.Broker, req *pb.NodeStatusRequest) (*pb.NodeStatusResponse, string) {
	if v.Address(b) == "" {
		return nil, "its address is unknown"
	}
	conn, err := v.Dial(b)
	if err != nil {
		return nil, err.Error()
	}
	defer conn.Close()
	answer, err := pb.NewClusterClient(conn).NodeStatus(ctx, req)
	if err != nil {
		return nil, admin.ReasonOf(err)
	}
	return answer, ""
}

// Raft is the metadata's raft group as the nodes that answered report it.
type Raft struct {
	RaftStatus
	Servers []*pb.RaftServer // of the newest configuration
	Wait    string           // which change of the voters waits, and for what
}

// Raft combines the nodes' reports about raft.
func (v *View) Raft() (r Raft) {
	var newest uint64
	for _, n := range sorted(v.Nodes) {
		st := n.Status.GetRaft()
		if st == nil {
			continue
		}
		if st.Term > r.Term || (st.Term == r.Term && r.Leader == "") {
			r.Term, r.Leader = st.Term, st.LeaderNode
		}
		r.Wait = cmp.Or(r.Wait, st.VotersWait)
		if len(st.Servers) > 0 && (r.Servers == nil || st.LastIndex > newest) {
			newest, r.Servers = st.LastIndex, st.Servers
		}
	}
	r.Voters, r.Nonvoters = []string{}, []string{}
	for _, s := range r.Servers {
		if s.Voter {
			r.Voters = append(r.Voters, s.NodeId)
		} else {
			r.Nonvoters = append(r.Nonvoters, s.NodeId)
		}
	}
	slices.Sort(r.Voters)
	slices.Sort(r.Nonvoters)
	return r
}

// Role returns "leader", "voter", "nonvoter", or "" for a node outside the group.
func (r Raft) Role(node string) string {
	switch {
	case node == r.Leader:
		return "leader"
	case slices.Contains(r.Voters, node):
		return "voter"
	case slices.Contains(r.Nonvoters, node):
		return "nonvoter"
	}
	return ""
}

// LagTotals returns the Raft leader's measurement of the consumers, or nil.
func (v *View) LagTotals() *pb.LagTotals {
	for _, n := range sorted(v.Nodes) {
		if totals := n.Status.GetLag(); totals != nil {
			return totals
		}
	}
	return nil
}

// askLagTotals is like LagTotals, but asks the nodes unless the view already has their responses.
func (v *View) askLagTotals(ctx context.Context) *pb.LagTotals {
	asked := *v
	if asked.Nodes == nil {
		asked.AskNodes(ctx, &pb.NodeStatusRequest{Lag: true})
	}
	return asked.LagTotals()
}

// Members returns the longest list of gossip members that any node reported.
func (v *View) Members() (best []*pb.Member) {
	for _, n := range sorted(v.Nodes) {
		if m := n.Status.GetMembers(); len(m) > len(best) {
			best = m
		}
	}
	return best
}

// Leaders returns the leaders' reports about their shards, by the leader's replica id.
func (v *View) Leaders() map[uint64]*pb.ReplicaStatus {
	return v.replicaReports(func(r *pb.ReplicaStatus) bool { return r.Role == pb.ReplicaRole_REPLICA_ROLE_LEADER })
}

// replicaReports returns the replicas' reports that match, by replica id.
func (v *View) replicaReports(matches func(*pb.ReplicaStatus) bool) map[uint64]*pb.ReplicaStatus {
	reports := make(map[uint64]*pb.ReplicaStatus)
	for _, n := range v.Nodes {
		for _, r := range n.Status.GetReplicas() {
			if matches(r) {
				reports[r.GetReplica().GetReplicaId()] = r
			}
		}
	}
	return reports
}

// ReplicaState returns the name of a replica's state, such as "created".
func ReplicaState(s pb.ReplicaState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "REPLICA_STATE_"))
}

// sorted yields the entries of a map in the order of their keys.
func sorted[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}

// LedgerTitle describes the ledger with this stream id to an operator. It returns "" for other
// streams.
func (v *View) LedgerTitle(id uint64) string {
	s := v.Meta.Stream(id)
	if s == nil || !metadata.IsLedger(s.Stream) {
		return ""
	}
	if s.LeaseStore {
		return s.Name + " (ledger of the lease store)"
	}
	return s.Name + " (ledger of queue " + s.Queue.Name + ")"
}

func (v *View) shardTitle(s *pb.Shard) string {
	return cmp.Or(v.LedgerTitle(s.StreamId), v.Meta.Stream(s.StreamId).Name+"/"+stream.ShardName(s.Number))
}
