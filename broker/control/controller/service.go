package controller

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpchealth "google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"shardstream/admin/avoided"
	"shardstream/broker/membership/founding"
	"shardstream/broker/membership/link"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// raftServers reads and changes raft's configuration.
type raftServers interface {
	Servers() []raftfsm.Server
	AddServer(ctx context.Context, id, addr string, voter bool) error
	DemoteServer(ctx context.Context, id string) error
	RemoveServer(ctx context.Context, id string) error
	TransferLeadership(ctx context.Context) error
	TransferLeadershipTo(ctx context.Context, to raftfsm.Server) error
}

// Service answers the calls of other brokers. It runs on every broker. Calls that only the raft
// leader may answer return NotLeader on all other brokers. A new raft leader also returns NotLeader
// until it has applied all earlier commits.
type Service struct {
	pb.UnimplementedControllerServer
	Control *link.Control
	Servers raftServers
	Avoided *avoided.Finder // nil on a lone node
	// Founding is nil on a lone node. It changes if the node continues as a new disk.
	Founding atomic.Pointer[founding.Node]
	// Remembered returns what this node remembers about another node's disk. It is nil if
	// this node has no peers.
	Remembered func(node string) (*pb.RecallResponse, error)
	// DigestAt answers Digest. It is nil if this node has no peers.
	DigestAt func(context.Context, *pb.DigestRequest) ([]byte, error)
	// Data returns a client of a node's shards.
	Data    func(ctx context.Context, node string) (pb.DataClient, error)
	Stopped <-chan struct{} // closed when this node stops
	// KeepDeleted is how long the cluster keeps the streams that clients delete while this node is
	// the raft leader.
	KeepDeleted time.Duration
	// RestoreTables restores the lease tables of a stream that was just undeleted, and returns a message for the operator.
	RestoreTables func(ctx context.Context, streamID uint64) string

	current atomic.Pointer[controller] // nil unless this node is the raft leader
	names   freedNames
	loads   loadCounter

	// confirmed is when this node last began a ReadIndex for its own beat that succeeded.
	confirmed atomic.Pointer[time.Time]
}

// Register registers the service on a gRPC server, and gRPC's health service, which
// controllers call to probe a broker.
func (s *Service) Register(server *grpc.Server) {
	pb.RegisterControllerServer(server, s)
	healthpb.RegisterHealthServer(server, grpchealth.NewServer())
}

// leading returns this node's controller, or NotLeader if this node is not the raft leader.
func (s *Service) leading(op string) (*controller, error) {
	if c := s.current.Load(); c != nil && s.Control.Meta.IsLeader() {
		return c, nil
	}
	if leader, _ := s.Control.Meta.Leader(); leader != "" && leader != s.Control.Node {
		return nil, stream.Errorf(stream.NotLeader, op, "node %s leads raft", leader)
	}
	return nil, stream.Errorf(stream.NotLeader, op, "this node does not lead raft")
}

func (s *Service) sameCluster(op, theirs string) error {
	if ours := s.Control.ClusterID(); theirs != ours {
		return stream.Errorf(stream.Invalid, op, "this is cluster %s, the call is for cluster %s", ours, theirs)
	}
	return nil
}

// Session receives the beats of one broker. It answers them while a majority confirms that this node
// leads.
func (s *Service) Session(calls grpc.BidiStreamingServer[pb.Beat, pb.BeatAnswer]) error {
	const op = "broker.Session"
	ctx, end := context.WithCancelCause(calls.Context())
	defer end(nil)
	beats := rpc.Requests(ctx, calls, end)

	var held *brokerSession
	for {
		var over <-chan struct{}
		if held != nil {
			over = held.controller.done
		}
		select {
		case <-s.Stopped:
			return stream.Errorf(stream.Unavailable, op, "this broker is stopping")
		case <-over:
			_, err := s.leading(op)
			return err
		case <-ctx.Done():
			held.ended()
			return nil
		case b := <-beats:
			c, err := s.leading(op)
			if err != nil {
				return err
			}
			if held == nil {
				if err := s.sameCluster(op, b.ClusterId); err != nil {
					return err
				}
				held = c.open(b.NodeId, b.Incarnation)
			} else if held.controller != c {
				return stream.Errorf(stream.NotLeader, op, "this node became raft leader again: open another session")
			}
			answer, err := c.answerBeat(held, b)
			if err != nil {
				return err
			}
			// An answer renews the broker's read lease, so it needs a recent proof that this node leads
			// (I12). Raft's own lease is no proof, because late replies extend it.
			if at := s.confirmed.Load(); at == nil || time.Since(*at) > link.VerifyTimeout {
				continue
			}
			if err := calls.Send(answer); err != nil {
				held.ended()
				return nil
			}
		}
	}
}

// Beat answers the raft leader's own beat. It first lets raft confirm that this node still leads,
// because the node may have been frozen.
func (s *Service) Beat(ctx context.Context, b *pb.Beat) (*pb.BeatAnswer, error) {
	began := time.Now()
	if _, err := s.Control.Meta.ReadIndex(ctx); err != nil {
		return nil, err
	}
	s.confirmed.Store(&began)
	c, err := s.leading("broker.Session")
	if err != nil {
		return nil, err
	}
	return c.answerBeat(&brokerSession{controller: c, node: b.NodeId, incarnation: b.Incarnation}, b)
}

// Submit proposes a command for another broker.
func (s *Service) Submit(ctx context.Context, req *pb.SubmitRequest) (*pb.SubmitResponse, error) {
	const op = "broker.Submit"
	if err := s.sameCluster(op, req.ClusterId); err != nil {
		return nil, err
	}
	c, err := s.leading(op)
	if err != nil {
		return nil, err
	}
	if err := c.checkProposal(req.NodeId, req.Command); err != nil {
		return nil, err
	}
	result, err := s.Propose(ctx, req.Command)
	if err != nil {
		return nil, err
	}
	return &pb.SubmitResponse{Result: result}, nil
}

// Propose proposes a command to raft, and returns the result of applying it. It returns
// NotLeader if this node is not the raft leader, and Stale if some broker runs a version
// that does not know the command.
func (s *Service) Propose(ctx context.Context, cmd *pb.Command) (*pb.CommandResult, error) {
	state := s.Control.Meta.State()
	if err := state.CheckFeature(cmd); err != nil {
		return nil, err
	}
	// A gateway below the cluster's feature level gets no metadata, so it can't deliver a channel's records. If it could
	// still renew its claim on the channel's round, no other gateway could take over.
	if c := cmd.GetChangeChannel(); c.GetClaim() != nil && c.FeatureLevel < metadata.LevelOf(state.Brokers()) {
		return nil, stream.Errorf(stream.Stale, "broker.propose", "a gateway below the cluster's level can't hold a channel's round")
	}
	s.setKeepTime(state, cmd)
	if create := cmd.GetCreateStream(); create != nil {
		if !s.Control.Meta.IsLeader() {
			return nil, stream.Errorf(stream.NotLeader, "broker.CreateStream", "this node does not lead raft")
		}
		s.names.takeOver(s.Control.Meta)
		return s.names.create(ctx, create.Name, s.Control.Clock.AgreedMs, func() (*pb.CommandResult, error) { return s.proposeShards(ctx, cmd) })
	}
	if deletion := cmd.GetDeleteStream(); deletion != nil {
		if refusal := state.CheckRoomToKeep(deletion, s.Control.Clock.AgreedMs()); refusal != nil {
			return refusal, nil
		}
	}
	if cmd.GetReshard() != nil {
		return s.proposeShards(ctx, cmd)
	}
	if remove := cmd.GetRemoveStream(); remove != nil {
		s.names.free(state, remove.StreamId)
	}
	if enter := cmd.GetEnterMaintenance(); enter != nil {
		if _, err := s.leading("broker.EnterMaintenance"); err != nil {
			return nil, err
		}
		avoidedReplicas := s.Avoided.Find(ctx, state) // can take a while, so the check reads the state again
		if refusal := s.refuseMaintenance(s.Control.Meta.State(), avoidedReplicas, enter.NodeId); refusal != nil {
			return refusal, nil
		}
	}
	if set := cmd.GetSetRetention(); set != nil && !set.Increase && s.Control.Meta.IsLeader() {
		if metadata.ShortensProtected(state.Stream(set.StreamId), set.Hours) {
			return &pb.CommandResult{Error: pb.ErrorKind_ERROR_KIND_INVALID, Refusal: pb.Refusal_REFUSAL_PROTECTED, Detail: "the stream is protected"}, nil
		}
	}
	if trim := cmd.GetTrimStream(); trim != nil {
		if result, err := s.prepareTrim(ctx, trim); result != nil || err != nil {
			return result, err
		}
	}
	stampCommand(state, &s.loads, s.Control.Clock.AgreedMs(), cmd)
	if metadata.MayBeReplaced(state.Stream(cmd.GetUndeleteStream().GetStreamId())) {
		return s.proposeUndelete(ctx, cmd)
	}
	if r := cmd.GetRemoveBroker(); r == nil || r.Forget {
		return s.Control.Meta.Propose(ctx, cmd)
	}
	c, err := s.leading("broker.Remove")
	if err != nil {
		return nil, err
	}
	return c.remove(ctx, cmd)
}

// placeAttempts limits how many times proposeShards places the shards of one command.
const placeAttempts = 3

// proposeShards proposes a command that creates shards. Another command can come between the
// placement and the commit, and stop a broker or free a quota. The metadata then refuses the
// placement as Stale, and proposeShards places the shards again.
func (s *Service) proposeShards(ctx context.Context, cmd *pb.Command) (*pb.CommandResult, error) {
	s.loads.space.Store(s.space())
	for attempt := 1; ; attempt++ {
		stampCommand(s.Control.Meta.State(), &s.loads, s.Control.Clock.AgreedMs(), cmd)
		result, err := s.Control.Meta.Propose(ctx, cmd)
		if stream.Kind(result.GetError()) != stream.Stale || attempt == placeAttempts {
			return result, err
		}
	}
}

// VotersWait returns why the next change of the voters must wait. It returns "" if no change waits,
// or if this node is not the raft leader.
func (s *Service) VotersWait() string {
	if c := s.current.Load(); c != nil {
		if waits := c.votersWait.Load(); waits != nil {
			return *waits
		}
	}
	return ""
}

// Join adds a node to raft without a vote. The controller promotes the node later if raft needs
// another voter.
func (s *Service) Join(ctx context.Context, req *pb.JoinRequest) (*pb.JoinResponse, error) {
	const op = "broker.Join"
	if req.ClusterId != "" {
		if err := s.sameCluster(op, req.ClusterId); err != nil {
			return nil, err
		}
	}
	c, err := s.leading(op)
	if err != nil {
		// If the raft leader has the caller's node id, the caller would dial itself instead of the
		// leader. So any node tells the caller that the name is taken.
		if leader := s.Control.Meta.Status().LeaderID; leader != "" && raftfsm.NodeOf(leader) == req.NodeId && len(req.DiskId) >= 8 &&
			leader != raftfsm.ServerID(req.NodeId, req.DiskId) {
			return nil, nameTaken(req.NodeId)
		}
		return nil, err
	}
	switch {
	case req.NodeId == "" || len(req.DiskId) < 8 || req.RaftAddress == "":
		return nil, stream.Errorf(stream.Invalid, op, "a request to join needs a node id, a disk id and a raft address")
	case s.Servers == nil:
		return nil, stream.Errorf(stream.Invalid, op, "this node runs alone: other nodes can't join it")
	}
	if err := c.checkName(req.NodeId, req.DiskId); err != nil {
		return nil, err
	}
	if why := s.Control.Meta.State().TooOld(req.NodeId, req.FeatureLevel); why != "" {
		return nil, stream.Errorf(stream.AlreadyExists, op, "%s", why) // a broker of any release stops at this kind of error
	}
	id := raftfsm.ServerID(req.NodeId, req.DiskId)
	if err := s.Servers.AddServer(ctx, id, req.RaftAddress, false); err != nil {
		return nil, err
	}
	response := &pb.JoinResponse{ClusterId: s.Control.ClusterID()}
	for _, server := range s.Servers.Servers() {
		if server.ID == id && server.Voter {
			response.Voter = true
		}
	}
	return response, nil
}

// checkName returns an error if a node can't use its node id: the id belongs to a live
// broker on another disk, or the node was removed from the cluster.
func (c *controller) checkName(node, disk string) error {
	known := c.control.Meta.State().Broker(node)
	if known.GetState() == pb.BrokerState_BROKER_STATE_GONE && known.DiskId == disk {
		return stream.Errorf(stream.AlreadyExists, "broker.Join",
			"node %s was removed from the cluster: to add it again, start it with an empty data directory", node)
	}
	if known == nil || known.DiskId == disk {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.detector.heard(node, known.Incarnation, time.Now()) {
		return nameTaken(node)
	}
	return nil
}

func nameTaken(node string) error {
	return stream.Errorf(stream.AlreadyExists, "broker.Join",
		"another node with the id %s is alive: start this node with another --node-id, or stop the other one", node)
}

// Promise passes a request for a founding promise to Founding. A lone node refuses.
func (s *Service) Promise(ctx context.Context, req *pb.PromiseRequest) (*pb.PromiseResponse, error) {
	node := s.Founding.Load()
	if node == nil {
		return &pb.PromiseResponse{Detail: "this node already belongs to cluster " + s.Control.ClusterID()}, nil
	}
	return node.Promise(ctx, req)
}

// Lead runs a controller whenever this node is the raft leader. It returns when the context
// is cancelled.
func (s *Service) Lead(ctx context.Context, cfg Config) {
	cfg.started, cfg.avoided = time.Now(), s.Avoided
	s.loads.spreadLeaders.Store(cfg.SpreadLeaders)
	previousLeader := ""
	for ctx.Err() == nil {
		changed := s.Control.Meta.LeaderChanged()
		if !s.Control.Meta.IsLeader() {
			if leader, _ := s.Control.Meta.Leader(); leader != "" && leader != s.Control.Node {
				previousLeader = leader
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		s.names.takeOver(s.Control.Meta) // before new commands advance the time
		c := newController(s.Control, s.Servers, cfg, previousLeader)
		s.current.Store(c)
		c.run(ctx)
		s.current.Store(nil)
		previousLeader = s.Control.Node
	}
}

// Recall returns what this node remembers about another node's disk. The raft leader
// instead answers from the metadata, if it can confirm that it still leads.
func (s *Service) Recall(ctx context.Context, req *pb.RecallRequest) (*pb.RecallResponse, error) {
	if s.Remembered == nil {
		return nil, stream.Errorf(stream.Unavailable, "broker.Recall", "this node has no peers")
	}
	remembered, err := s.Remembered(req.NodeId)
	if err != nil {
		return nil, err
	}
	if c := s.current.Load(); c != nil && c.servers != nil {
		verify, cancel := context.WithTimeout(ctx, link.VerifyTimeout) // on failure, the caller gets what this node remembers
		state, err := c.control.Newest(verify)
		cancel()
		if err == nil && c.control.Meta.IsLeader() {
			b := state.Broker(req.NodeId)
			listed := slices.ContainsFunc(c.servers.Servers(), func(server raftfsm.Server) bool {
				return req.DiskId == "" || server.ID == raftfsm.ServerID(req.NodeId, req.DiskId)
			})
			return &pb.RecallResponse{
				Incarnation: b.GetIncarnation(), DiskId: b.GetDiskId(), JournalFrame: b.GetNotedFrame(), Verified: true, Removed: !listed,
			}, nil
		}
	}
	return remembered, nil
}

// Digest returns the digest of this node's metadata at a raft index.
func (s *Service) Digest(ctx context.Context, req *pb.DigestRequest) (*pb.DigestResponse, error) {
	const op = "broker.Digest"
	if err := s.sameCluster(op, req.ClusterId); err != nil {
		return nil, err
	}
	if s.DigestAt == nil {
		return nil, stream.Errorf(stream.Unavailable, op, "this node has no peers")
	}
	digest, err := s.DigestAt(ctx, req)
	return &pb.DigestResponse{Digest: digest}, err
}
