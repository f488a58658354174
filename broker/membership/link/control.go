// Package link connects a node to the raft leader and to other brokers. It sends heartbeats, commands
// and metadata queries, and keeps the cluster's time.
package link

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"google.golang.org/grpc"
	grpcmetadata "google.golang.org/grpc/metadata"
	grpcpeer "google.golang.org/grpc/peer"

	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// Metadata has the methods of raftfsm.Node that a Control needs.
type Metadata interface {
	State() *metadata.State
	Watch() (*metadata.State, <-chan struct{})
	IsLeader() bool
	Leader() (node, address string)
	LeaderChanged() <-chan struct{}
	Status() raftfsm.Status
	Propose(ctx context.Context, c *pb.Command) (*pb.CommandResult, error)
	ReadIndex(ctx context.Context) (uint64, error)
}

// Controller is the controller in this process. Its methods fail with Kind
// NotLeader unless this node leads raft.
type Controller interface {
	Propose(context.Context, *pb.Command) (*pb.CommandResult, error)
	Beat(context.Context, *pb.Beat) (*pb.BeatAnswer, error)
	ReportLoads(context.Context, *pb.LoadReport) (*pb.LoadReportAnswer, error)
	ReportDisk(context.Context, *pb.DiskReport) (*pb.DiskReportAnswer, error)
}

// Control sends commands and metadata queries to the raft leader. If there is no leader, Control
// waits. If this node is the raft leader, Control calls the controller in this process.
//
// Control resends a command only if the first attempt was not applied, or if the command may be
// applied twice.
type Control struct {
	Node      string // this node's id
	ClusterID func() string
	Meta      Metadata
	Clock     *Clock
	Conns     *Conns
	// Address returns a node's gRPC address, empty if it is not known.
	Address func(node string) string
	Here    Controller
}

const (
	// ProposeTimeout limits a call to the raft leader if the caller sets no deadline.
	ProposeTimeout = 10 * time.Second
	// retryPause is the average pause before the next attempt at the raft leader.
	retryPause = 25 * time.Millisecond
	// checkLeaderEvery is how often an attempt that may be repeated checks whether its raft leader was replaced.
	checkLeaderEvery = 1500 * time.Millisecond
)

// Propose sends a command to the raft leader and waits until it is applied. The raft leader
// adds the time and the placement. If the state machine refuses the command, the result has
// the reason, and err is nil.
func (c *Control) Propose(ctx context.Context, cmd *pb.Command) (*pb.CommandResult, error) {
	ctx, cancel := withProposeTimeout(ctx)
	defer cancel()
	var result *pb.CommandResult
	err := c.atLeader(ctx, repeatable(cmd), func(ctx context.Context, leader string) (err error) {
		if leader == c.Node {
			result, err = c.Here.Propose(ctx, cmd)
		} else {
			result, err = c.submit(ctx, leader, cmd)
		}
		return err
	})
	return result, err
}

// ReadIndex returns a raft index. Metadata with this index has everything that was
// committed before the call.
func (c *Control) ReadIndex(ctx context.Context) (uint64, error) {
	if wasForwarded(ctx) {
		return c.Meta.ReadIndex(ctx)
	}
	ctx, cancel := withProposeTimeout(ctx)
	defer cancel()
	var index uint64
	err := c.atLeader(ctx, true, func(ctx context.Context, leader string) (err error) {
		if leader == c.Node {
			index, err = c.Meta.ReadIndex(ctx)
		} else {
			index, err = c.askIndex(ctx, leader)
		}
		return err
	})
	return index, err
}

// Newest returns metadata that has everything that was committed before the call.
func (c *Control) Newest(ctx context.Context) (*metadata.State, error) {
	index, err := c.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	return c.Await(ctx, index)
}

// Await returns this node's metadata once it has reached index.
func (c *Control) Await(ctx context.Context, index uint64) (*metadata.State, error) {
	for {
		state, changed := c.Meta.Watch()
		if state.Index() >= index {
			return state, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (c *Control) ReportLoads(ctx context.Context, report *pb.LoadReport) error {
	return c.atLeader(ctx, false, func(ctx context.Context, leader string) error {
		if leader == c.Node {
			_, err := c.Here.ReportLoads(ctx, report)
			return err
		}
		conn, err := c.Conns.To(ctx, leader, c.Address(leader))
		if err != nil {
			return err
		}
		_, err = pb.NewControllerClient(conn).ReportLoads(ctx, report)
		return rpc.FromStatus("broker.sendLoads", err)
	})
}

// ReportDisk sends the sizes of this node's disk and replicas to the raft leader.
func (c *Control) ReportDisk(ctx context.Context, report *pb.DiskReport) (response *pb.DiskReportAnswer, err error) {
	err = c.atLeader(ctx, true, func(ctx context.Context, leader string) (err error) {
		if leader == c.Node {
			response, err = c.Here.ReportDisk(ctx, report)
			return err
		}
		conn, err := c.Conns.To(ctx, leader, c.Address(leader))
		if err != nil {
			return err
		}
		response, err = pb.NewControllerClient(conn).ReportDisk(ctx, report)
		return rpc.FromStatus("broker.ReportDisk", err)
	})
	return response, err
}

// leader returns the node that leads raft, empty if none is known.
func (c *Control) leader() string { node, _ := c.Meta.Leader(); return node }

func withProposeTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, ProposeTimeout)
}

// atLeader calls f with the raft leader until f succeeds, ctx ends, or f returns an error after which it
// must not run again. If repeat is false, this includes errors that leave the outcome unknown.
func (c *Control) atLeader(ctx context.Context, repeat bool, f func(ctx context.Context, leader string) error) error {
	for {
		err := c.tryLeader(ctx, repeat, f)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, stream.NotLeader), errors.Is(err, stream.Unavailable):
		case errors.Is(err, stream.Timeout) && repeat:
		default:
			return err
		}
		// The pause is random, so that the brokers do not all ask a new leader at the same time.
		if wait.For(ctx, retryPause/2+rand.N(retryPause)) != nil {
			return err
		}
	}
}

func (c *Control) tryLeader(ctx context.Context, repeat bool, f func(ctx context.Context, leader string) error) error {
	leader := c.Node
	if !c.Meta.IsLeader() {
		if leader = c.leader(); leader == "" || leader == c.Node {
			return stream.Errorf(stream.Unavailable, "broker.control", "no raft leader is known")
		}
	}
	if repeat {
		return c.untilReplaced(ctx, leader, f)
	}
	return f(ctx, leader)
}

// untilReplaced calls f, and cancels it if the raft leader is replaced, so that a leader that hangs does not use up the
// caller's deadline. A leader that is only slow keeps the call, because a retry would queue behind it.
func (c *Control) untilReplaced(ctx context.Context, leader string, f func(ctx context.Context, leader string) error) error {
	attempt, cancel := context.WithTimeout(ctx, ProposeTimeout)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		for wait.For(attempt, checkLeaderEvery) == nil {
			if c.leader() != leader {
				cancel()
			}
		}
	})
	err := f(attempt, leader)
	if err != nil && attempt.Err() != nil && ctx.Err() == nil {
		return stream.Errorf(stream.Timeout, "broker.control", "raft leader %s did not respond in time", leader)
	}
	return err
}

func (c *Control) submit(ctx context.Context, leader string, cmd *pb.Command) (*pb.CommandResult, error) {
	const op = "broker.submit"
	conn, err := c.Conns.To(ctx, leader, c.Address(leader))
	if err != nil {
		return nil, err
	}
	var reached grpcpeer.Peer
	request := &pb.SubmitRequest{ClusterId: c.ClusterID(), NodeId: c.Node, Command: cmd}
	response, err := pb.NewControllerClient(conn).Submit(ctx, request, grpc.Peer(&reached))
	if err != nil {
		return nil, fromCall(op, err, &reached)
	}
	if response.GetResult() == nil {
		return nil, stream.Errorf(stream.Internal, op, "node %s responded without a result", leader)
	}
	return response.Result, nil
}

// forwardedKey marks a ReadIndex call that another broker has forwarded. The receiver does not
// forward it again. Otherwise, two brokers that mistake each other for the raft leader would send
// the call back and forth.
const forwardedKey = "shardstream-forwarded"

func wasForwarded(ctx context.Context) bool {
	md, ok := grpcmetadata.FromIncomingContext(ctx)
	return ok && len(md.Get(forwardedKey)) > 0
}

func (c *Control) askIndex(ctx context.Context, leader string) (uint64, error) {
	conn, err := c.Conns.To(ctx, leader, c.Address(leader))
	if err != nil {
		return 0, err
	}
	ctx = grpcmetadata.AppendToOutgoingContext(ctx, forwardedKey, "1")
	response, err := pb.NewClusterClient(conn).ReadIndex(ctx, &pb.ReadIndexRequest{})
	if err != nil {
		return 0, rpc.FromStatus("broker.readIndex", err)
	}
	return response.Index, nil
}

// repeatable reports whether a command may be applied twice. Most such commands name the incarnation or
// version for which they were made, so a repeat changes nothing. RegisterBroker is not repeatable,
// because the metadata would mistake the repeat for the registration of an older disk.
func repeatable(cmd *pb.Command) bool {
	switch cmd.GetOp().(type) {
	case *pb.Command_ReplicasCreated, *pb.Command_MarkSuspect, *pb.Command_FenceBroker, *pb.Command_UnfenceBroker,
		*pb.Command_StopBroker, *pb.Command_AlterInSync, *pb.Command_SealShards, *pb.Command_MoveLeaders, *pb.Command_AddReplicas,
		*pb.Command_DropReplicas, *pb.Command_SetFactors, *pb.Command_JoinArchive, *pb.Command_ArchiveShards,
		*pb.Command_DrainBroker, *pb.Command_UndrainBroker, *pb.Command_RemoveBroker, *pb.Command_Rebalance,
		*pb.Command_EnterMaintenance, *pb.Command_LeaveMaintenance, *pb.Command_FinishUpgrade:
		return true
	}
	return false
}

// fromCall is rpc.FromStatus for a call with the option grpc.Peer. If the call had no
// connection, it had no effect, and the Kind is Unavailable.
func fromCall(op string, err error, reached *grpcpeer.Peer) error {
	if reached.Addr == nil && status.Code(err) == codes.Unavailable {
		if e := rpc.FromStatus(op, err); !errors.Is(e, stream.Timeout) {
			return e
		}
		return stream.Errorf(stream.Unavailable, op, "%w", err)
	}
	return rpc.FromStatus(op, err)
}
