package broker

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/broker/api/access"
	"shardstream/broker/api/relay"
	"shardstream/broker/control/autoupgrade"
	"shardstream/broker/control/controller"
	"shardstream/broker/replication/shards"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

const (
	// heartbeat is the interval between a watch's heartbeat events. It must stay well below the
	// silence after which a gateway switches to another broker (metacache.Config.Silence).
	heartbeat = 100 * time.Millisecond
	// leaderlessAfter is how long the raft leader may be silent before watchers learn that this
	// broker may be cut off. Most elections of a raft leader take less time. Watchers then switch
	// to another broker and reread all metadata.
	leaderlessAfter = 1200 * time.Millisecond
)

// clusterService serves gateways and operators. It applies commands, and returns the
// metadata and this node's state. No call reaches it before the node has opened its shards.
type clusterService struct {
	pb.UnimplementedClusterServer
	*Broker
	incarnation uint64
	startedMs   int64
	lags        lag.Exporter
	relay       relay.Service
	older       gatewayWatches
	finisher    *autoupgrade.Finisher

	heldSinceMs     int64
	finishesUpgrade bool // no operator holds the upgrade
}

// maxCallerCommand limits a command from a gateway or an operator, in bytes. The metadata does not
// limit every field, and no broker can read a snapshot that has a stream of more than 16 MiB.
const maxCallerCommand = 1 << 20

// Propose applies a command from a gateway or an operator. It refuses commands that only brokers
// may propose.
func (s *clusterService) Propose(ctx context.Context, req *pb.ProposeRequest) (*pb.ProposeResponse, error) {
	c := req.GetCommand()
	if !controller.ForCallers(c) {
		return nil, stream.Errorf(stream.Invalid, "broker.Propose", "only brokers may propose %T", c.GetOp())
	}
	if size := proto.Size(c); size > maxCallerCommand {
		return nil, stream.Errorf(stream.Invalid, "broker.Propose", "the command has %d bytes, and the limit is %d", size, maxCallerCommand)
	}
	if r := c.GetRemoveBroker(); r != nil && s.finisher.IsLastHolder(ctx, r.NodeId) {
		detail := "only broker " + r.NodeId + " holds the upgrade: restart another broker with --hold-upgrade, or finish the upgrade"
		return &pb.ProposeResponse{Result: &pb.CommandResult{Error: pb.ErrorKind_ERROR_KIND_INVALID, Detail: detail}}, nil
	}
	if detail := purgeObstacle(s.meta.State(), req); detail != "" {
		return &pb.ProposeResponse{Result: &pb.CommandResult{Error: pb.ErrorKind_ERROR_KIND_INVALID, Detail: detail}}, nil
	}
	result, err := s.control.Propose(ctx, c)
	if err != nil {
		return nil, err
	}
	return &pb.ProposeResponse{Result: result}, nil
}

// purgeObstacle returns why a request may not purge a replaced stream, or "" (M10).
func purgeObstacle(state *metadata.State, req *pb.ProposeRequest) string {
	s := state.Stream(req.GetCommand().GetPurgeStream().GetStreamId())
	if metadata.AwaitedMirror(s) == "" || slices.Contains(req.GetAcceptLoss(), metadata.LossUncopied) {
		return ""
	}
	return "deleted stream " + s.GetDeletion().GetName() + " may have the only copy of its records, because the mirror that has replaced it " +
		"has not caught up: to purge it anyway, add --accept-loss " + metadata.LossUncopied + ", which needs the command of release 2.0.0 or later"
}

// lastEvents is how many events a watch still sends once the broker stops. These events suffice for
// the new leaders of about 5,000 shards. More events would keep a gateway reading for seconds, and
// the stop must not wait so long.
const lastEvents = 2

// WatchMetadata sends all metadata, then each change, and heartbeats between them. Each
// event has the cluster's time, and shows whether this broker may be cut off.
func (s *clusterService) WatchMetadata(req *pb.WatchMetadataRequest, out grpc.ServerStreamingServer[pb.MetadataEvent]) error {
	ctx := out.Context()
	defer s.older.track(ctx, req)()
	ticker := time.NewTicker(heartbeat)
	defer ticker.Stop()
	var state *metadata.State
	var sent [][]byte // the secrets of the last session keys
	withKeys := req.GetWithSessionKeys() && s.mayHaveSessionKeys(ctx)
	send := func(e *pb.MetadataEvent) error {
		if secrets := s.sessionSecrets(state); withKeys && !slices.EqualFunc(secrets, sent, bytes.Equal) {
			e.SessionKeys, sent = sessionKeys(secrets), secrets
		}
		if !access.MayRead(ctx) {
			access.WithholdInEvent(e)
		}
		e.ClusterMs, e.Leaderless = s.control.Clock.ClusterMs(), s.leaderless()
		return out.Send(e)
	}
	errStopping := stream.Errorf(stream.Unavailable, "broker.WatchMetadata", "this broker is stopping")
	var seen *metadata.State
	stopping, left := false, lastEvents
	for {
		var changed <-chan struct{}
		if state, changed = s.meta.Watch(); state != seen {
			if err := refuseOldGateway(req, state); err != nil {
				return err
			}
			for _, e := range metadata.WatchDiff(req, seen, state) {
				select {
				case <-s.stopped:
					if left--; left < 0 {
						return errStopping
					}
				default:
				}
				if err := send(e); err != nil {
					return err
				}
			}
			seen = state
		}
		if stopping {
			return errStopping
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.stopped:
			stopping = true // but first send any pending change
		case <-changed:
		case <-ticker.C:
			if err := send(&pb.MetadataEvent{Index: seen.Index()}); err != nil {
				return err
			}
		}
	}
}

func (s *clusterService) leaderless() bool {
	return s.session != nil && s.session.SinceResponse() > leaderlessAfter
}

// ReadIndex returns a raft index. Metadata with this index has everything that was
// committed before the call.
func (s *clusterService) ReadIndex(ctx context.Context, _ *pb.ReadIndexRequest) (*pb.ReadIndexResponse, error) {
	index, err := s.control.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.ReadIndexResponse{Index: index}, nil
}

// scanWait is how long ListDamage waits for the scrub, so that a small node's first response is complete.
const scanWait = time.Second

// ListDamage returns the corrupt ranges of records on this node's disk. It makes the scrub finish its first pass at full speed.
func (s *clusterService) ListDamage(ctx context.Context, _ *pb.ListDamageRequest) (*pb.ListDamageResponse, error) {
	limit := scanWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	response := &pb.ListDamageResponse{ScanComplete: s.records.CompleteScan(ctx)}
	state := s.meta.State()
	for _, d := range s.records.Corruption() {
		response.Damage = append(response.Damage, corruptionMessage(state, d))
	}
	return response, nil
}

func corruptionMessage(state *metadata.State, d recordlog.Corruption) *pb.Damage {
	m := &pb.Damage{
		Replica: &pb.ReplicaRef{StreamId: uint64(d.Key.Shard.Stream), Shard: d.Key.Shard.Number, ReplicaId: uint64(d.Key.Replica)},
		Start:   uint64(d.Range.Start), End: uint64(d.Range.End),
		File: d.File, FileOffset: d.Pos, Reason: d.Reason, AfterMs: d.AfterMs, BeforeMs: d.BeforeMs,
	}
	if st := state.Stream(uint64(d.Key.Shard.Stream)); st != nil {
		m.StreamName = st.Name
	}
	return m
}

// AcceptDamage records in the metadata that an operator accepts the loss of damaged ranges. Then
// the host removes the ranges from the log and serves the shard again. If the node crashes in
// between, the host finishes after the restart.
func (s *clusterService) AcceptDamage(ctx context.Context, req *pb.AcceptDamageRequest) (*pb.AcceptDamageResponse, error) {
	const op = "broker.AcceptDamage"
	known := make(map[recordlog.Corruption]bool)
	for _, d := range s.records.Corruption() {
		known[withoutDetails(d)] = true
	}
	c := &pb.AcceptLoss{By: req.By}
	for _, d := range req.Damage {
		if d.Replica == nil || !known[corruptionOf(d)] {
			return nil, stream.Errorf(stream.Stale, op, "node %s does not have this corrupt range any more: stream %q, offsets [%d,%d); list the corrupt ranges again", s.control.Node, d.StreamName, d.Start, d.End)
		}
		c.Ranges = append(c.Ranges, &pb.LostRange{Replica: d.Replica, Start: d.Start, End: d.End, Reason: d.Reason})
	}
	if len(c.Ranges) == 0 {
		return nil, stream.Errorf(stream.Invalid, op, "the request has no corruption to accept")
	}
	result, err := s.control.Propose(ctx, &pb.Command{Op: &pb.Command_AcceptLoss{AcceptLoss: c}})
	if err != nil {
		return nil, err
	}
	if result.Error != pb.ErrorKind_ERROR_KIND_NONE {
		return nil, stream.Errorf(stream.Kind(result.Error), op, "%s", result.Detail)
	}
	return &pb.AcceptDamageResponse{Accepted: req.Damage}, nil
}

// withoutDetails returns only the fields that identify damage.
func withoutDetails(d recordlog.Corruption) recordlog.Corruption {
	return recordlog.Corruption{Key: d.Key, Range: d.Range}
}

func corruptionOf(d *pb.Damage) recordlog.Corruption {
	return recordlog.Corruption{
		Key:   shards.KeyOf(d.Replica),
		Range: stream.OffsetRange{Start: stream.Offset(d.Start), End: stream.Offset(d.End)},
	}
}

// inProcessCluster is the Cluster client for a gateway in the same process.
type inProcessCluster struct{ service *clusterService }

func (c inProcessCluster) Propose(ctx context.Context, in *pb.ProposeRequest, _ ...grpc.CallOption) (*pb.ProposeResponse, error) {
	return rpc.Respond(c.service.Propose(ctx, in))
}

func (c inProcessCluster) ReadIndex(ctx context.Context, in *pb.ReadIndexRequest, _ ...grpc.CallOption) (*pb.ReadIndexResponse, error) {
	return rpc.Respond(c.service.ReadIndex(ctx, in))
}

func (c inProcessCluster) NodeStatus(ctx context.Context, in *pb.NodeStatusRequest, _ ...grpc.CallOption) (*pb.NodeStatusResponse, error) {
	return rpc.Respond(c.service.NodeStatus(ctx, in))
}

func (c inProcessCluster) ListDamage(ctx context.Context, in *pb.ListDamageRequest, _ ...grpc.CallOption) (*pb.ListDamageResponse, error) {
	return rpc.Respond(c.service.ListDamage(ctx, in))
}

func (c inProcessCluster) AcceptDamage(ctx context.Context, in *pb.AcceptDamageRequest, _ ...grpc.CallOption) (*pb.AcceptDamageResponse, error) {
	return rpc.Respond(c.service.AcceptDamage(ctx, in))
}

func (c inProcessCluster) WatchMetadata(ctx context.Context, in *pb.WatchMetadataRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[pb.MetadataEvent], error) {
	return rpc.Pipe(ctx, func(out grpc.BidiStreamingServer[pb.WatchMetadataRequest, pb.MetadataEvent]) error {
		return c.service.WatchMetadata(in, out)
	}), nil
}

func (s *clusterService) NodeStatus(_ context.Context, req *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	stats := s.records.Stats()
	response := &pb.NodeStatusResponse{
		ClusterId: s.meta.State().Cluster().GetId(), NodeId: s.control.Node, Incarnation: s.incarnation,
		Version: s.cfg.Version, StartedMs: s.startedMs, Raft: s.raftStatus(),
		DiskFree: stats.DiskFree, DiskFull: stats.DiskFull, OutOfFiles: s.records.OutOfFiles(), Leaders: uint32(s.host.Leading()),
		ClockAheadMs: s.control.Clock.Skew().Milliseconds(), DiskStalled: s.watchdog.StalledRecently(),
		FsyncNs: s.syncs.Median().Nanoseconds(), Archive: s.host.Archive.Status(), MetadataCheck: s.comparer.Last(),
		KeepDeletedMs:  new(s.cfg.KeepDeleted.Milliseconds()),
		AcknowledgeTwo: s.cfg.AcknowledgeTwo, Alarms: s.host.Alarms(), ForgottenNote: s.forgottenNote(),
		FeatureLevel: metadata.FeatureLevel, HeldSinceMs: s.heldSinceMs,
		SlowBrokers: s.host.Gray().Findings(), SlowVerdicts: s.host.Slow().Verdicts(), GrowingLags: s.host.GrowingLags(),
		Gateways: s.relay.Gateways(), FinishesUpgrade: s.finishesUpgrade, DedupWindowMs: s.host.Memory.Window().Milliseconds(),
		Restoring: s.host.Restoring() > 0, Saturation: s.host.Saturation(), GatewayWatches: s.older.list(),
	}
	if disks := s.records.Disks(); len(disks) > 1 {
		response.DiskFolder = strings.ToValidUTF8(disks[0].Folder, "?")
	}
	if err := s.records.WriteError(); err != nil {
		response.DiskWriteError = strings.ToValidUTF8(err.Error(), "?")
	}
	if tls := s.cfg.TLS; tls != nil {
		response.TlsMode, response.CertificateExpiryMs = string(tls.Mode()), tls.Expiry().UnixMilli()
		response.CertificatesFaulty = tls.Stale()
	}
	response.GossipKeysFaulty = s.cfg.GossipKeys != nil && s.cfg.GossipKeys.Stale()
	if s.group != nil {
		response.Members, response.LeadersStatus = memberMessages(s.group.Members()), s.controller.Leaders()
		response.Raft.VotersWait = s.controller.VotersWait()
	}
	if req.Replicas {
		response.Disk, response.Placement = s.host.DiskStatus(), s.controller.Placement(req.RebalanceDryRun)
	}
	if req.Lag {
		response.Lag = s.lags.Totals()
	}
	response.Replicas, response.OnDisk = s.host.Status(req)
	return response, nil
}

func (s *clusterService) raftStatus() *pb.RaftStatus {
	st := s.meta.Status()
	m := &pb.RaftStatus{LeaderNode: raftfsm.NodeOf(st.LeaderID), Term: st.Term, LastIndex: st.Last, AppliedIndex: st.Applied}
	for _, server := range s.meta.Servers() {
		m.Servers = append(m.Servers, &pb.RaftServer{NodeId: server.NodeID, Address: server.Addr, Voter: server.Voter})
	}
	return m
}
