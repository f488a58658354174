// Package broker runs one storage node. It opens the data directory, finds the cluster,
// registers the node, and starts and stops the other parts, which are packages of their
// own. DESIGN.md lists them.
//
// A node leads a shard only in an epoch that it has never adopted before (I4, I6). So each
// start registers the node again, which increases the epochs of its shards.
//
// The package uses these terms:
//   - A lone node is a cluster of its own, without gossip or peers.
//   - A disk is a data directory with its disk ID. Raft identifies a voter by its node and its disk. A renewal gives the
//     directory a new ID, so that the cluster treats it as a new, empty disk (renew.go).
//   - An old copy is a disk that has gone back in time, as after the restore of a snapshot. It may lack votes and records
//     that it had acknowledged, so it needs a renewal.
//   - An incarnation is the number of one registered start of a node (register.go).
//   - A level is a version of the metadata's stored forms and features. A node that holds an upgrade keeps the cluster's level
//     from rising, so that a rollback stays possible.
//   - A successor is a cluster with a new ID that continues a cluster after quorum loss or a restore (successor.go).
package broker

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker/consumers/leases"
	"shardstream/broker/consumers/queues"
	"shardstream/broker/control/controller"
	"shardstream/broker/control/metacheck"
	"shardstream/broker/control/recall"
	"shardstream/broker/control/replaced"
	"shardstream/broker/membership/founding"
	"shardstream/broker/membership/link"
	"shardstream/broker/membership/load"
	"shardstream/broker/membership/member"
	"shardstream/broker/replication/gray"
	"shardstream/broker/replication/shards"
	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/diskhealth"
	"shardstream/broker/storage/identity"
	"shardstream/broker/storage/recordlog"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// These are the defaults of a new cluster. The quotas, which DescribeLimits shows, are high enough
// for normal use but stop a runaway loop.
const (
	defaultShardLimit    = 100_000
	defaultOnDemandLimit = 1_000
	defaultAccount       = "000000000000"
)

// Broker is a running node. Open starts it, and Close stops it.
type Broker struct {
	cfg        Config
	logger     *slog.Logger
	identity   identity.Identity
	records    *recordlog.Log
	syncs      *diskhealth.SyncTimes
	diskLoad   diskhealth.Load
	meta       *raftfsm.Node
	clock      *link.Clock
	conns      *link.Conns
	control    *link.Control
	host       *shards.Host
	data       *shards.Data
	queues     *queues.Service
	leases     *leases.Service
	cluster    *clusterService
	controller *controller.Service
	replaced   *replaced.Keeper
	push       *shards.Replication
	probes     gray.Service
	recovery   *recoveryService
	grpc       *grpc.Server
	dir        *datadir.Dir

	// These are nil on a lone node.
	group    *member.Group
	founding *founding.Node
	recalls  *recall.Memory
	session  *link.Session
	comparer *metacheck.Comparer

	load     load.Meter
	watchdog *diskhealth.Watchdog
	stopping atomic.Bool   // set when the hand-over begins; beats report it
	ready    chan struct{} // closed when the node serves
	opened   time.Time     // when ready was closed
	caughtUp atomic.Bool
	stop     context.CancelFunc
	abort    context.CancelCauseFunc // ends a start that is still running
	stopped  chan struct{}           // closed when the node stops serving
	running  sync.WaitGroup
	failed   chan error // capacity 1; holds the first fatal error

	hasFailed        atomic.Bool // stays set when the caller of Failed has taken the error
	nothingForgotten atomic.Bool // see forgottenNote
}

func (b *Broker) raftDir() string { return filepath.Join(b.cfg.DataDir, "raft") }

// grpcAddressOf returns another broker's gRPC address. It prefers the address in gossip,
// because a broker that has just restarted with a new address may not be registered yet.
func (b *Broker) grpcAddressOf(node string) string {
	if b.group != nil {
		m, found := member.Find(b.group.Members(), stream.NodeID(node))
		if found && m.State == member.Alive && m.GRPC != "" && m.ClusterID == b.identity.ClusterID {
			return m.GRPC
		}
	}
	return b.meta.State().Broker(node).GetGrpcAddress()
}

func (b *Broker) addresses() (grpcAddress, raftAddress, gossipAddress string) {
	if b.group == nil {
		if b.cfg.GRPCListener != nil {
			grpcAddress = b.cfg.GRPCListener.Addr().String()
		}
		return grpcAddress, "", ""
	}
	self := b.group.Self()
	return self.GRPC, self.Raft, self.Gossip
}

// fail records an error after which the process must end (I15). Only the first error counts. fail
// also aborts a start that is still running.
func (b *Broker) fail(err error) {
	b.hasFailed.Store(true)
	select {
	case b.failed <- err:
		b.logger.Error("this node must stop", "error", err)
		b.abort(err)
	default:
	}
}

// Failed returns a channel that gets the error after which the process must end. It is
// never closed.
func (b *Broker) Failed() <-chan error { return b.failed }

func (b *Broker) NodeID() stream.NodeID { return b.identity.NodeID }

// Account returns the AWS account of the node's cluster.
func (b *Broker) Account() string { return b.meta.State().Cluster().GetAccountId() }

// Data returns a client that calls this node's Data service directly.
func (b *Broker) Data() pb.DataClient { return b.data.Client() }

// Cluster returns a client that calls this node's Cluster service directly.
func (b *Broker) Cluster() pb.ClusterClient { return inProcessCluster{b.cluster} }

// AddOwnGateway adds the gateway in this process to the node's status. It calls report for each status.
func (b *Broker) AddOwnGateway(report func(to pb.RelayServer)) { b.cluster.relay.AddOwnGateway(report) }

// EnsureStream creates a provisioned stream if no stream has this name. It returns when the
// stream is ACTIVE and this node serves the shards that it leads, or at once if the stream is being restored.
func (b *Broker) EnsureStream(ctx context.Context, name string, shards uint32) error {
	response, err := b.cluster.Propose(ctx, &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
		Name: name, ShardCount: shards, Mode: pb.StreamMode_STREAM_MODE_PROVISIONED,
	}}}})
	if err != nil {
		return err
	}
	if e := response.Result.Error; e != pb.ErrorKind_ERROR_KIND_NONE && e != pb.ErrorKind_ERROR_KIND_ALREADY_EXISTS {
		return errors.New(response.Result.Detail)
	}
	for {
		state, changed := b.meta.Watch()
		switch s := state.StreamByName(name); {
		case s == nil || metadata.IsDeleted(s):
			return stream.Errorf(stream.WrongState, "broker.EnsureStream", "stream %s is being deleted", name)
		case metadata.IsRestoring(s): // only an operator's command can end that
			return nil
		case s.Status == pb.StreamStatus_STREAM_STATUS_ACTIVE:
			return b.host.AwaitServed(ctx, s.Id)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// replacesVoter reports whether Raft is still replacing the vote of a previous disk of this node. self is this node's server ID.
// The replacement has two steps: the previous disk loses its vote, which leaves an even number of voters, and then this server or
// another one gets a vote. So it is under way while the previous disk votes, and while the number is even and this server has no
// vote.
//
// If this server votes and the number is even, another broker's vote is missing. That broker may be down for a long time, so this
// is no reason to wait. The exception is two voters, because a restart of either would lose the quorum.
func replacesVoter(servers []raftfsm.Server, self string) bool {
	voters, votes := 0, false
	for _, s := range servers {
		if !s.Voter {
			continue
		}
		voters++
		isPreviousDisk := s.NodeID == raftfsm.NodeOf(self) && s.ID != self
		if isPreviousDisk {
			return true
		}
		votes = votes || s.ID == self
	}
	awaitsVote := !votes && voters%2 == 0
	return voters == 2 || awaitsVote
}
