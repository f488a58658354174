package broker

import (
	"context"
	"strings"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
)

// NodeStatus describes this node for `cluster status` and for other brokers. The costly parts,
// such as the list of replicas, come only on request.
func (s *clusterService) NodeStatus(_ context.Context, req *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	stats := s.records.Stats()
	response := &pb.NodeStatusResponse{
		// The process and its settings.
		ClusterId:      s.meta.State().Cluster().GetId(),
		NodeId:         s.control.Node,
		Incarnation:    s.incarnation,
		Version:        s.cfg.Version,
		StartedMs:      s.startedMs,
		ClockAheadMs:   s.control.Clock.Skew().Milliseconds(),
		KeepDeletedMs:  new(s.cfg.KeepDeleted.Milliseconds()),
		AcknowledgeTwo: s.cfg.AcknowledgeTwo,

		// Its metadata, and the state of an upgrade.
		Raft:            s.raftStatus(),
		MetadataCheck:   s.comparer.Last(),
		ForgottenNote:   s.forgottenNote(),
		FeatureLevel:    metadata.FeatureLevel,
		HeldSinceMs:     s.heldSinceMs,
		FinishesUpgrade: s.finishesUpgrade,

		// Its storage.
		DiskFree:    stats.DiskFree,
		DiskFull:    stats.DiskFull,
		OutOfFiles:  s.records.OutOfFiles(),
		DiskStalled: s.watchdog.StalledRecently(),
		FsyncNs:     s.syncs.Median().Nanoseconds(),
		Saturation:  s.host.Saturation(),
		Archive:     s.host.Archive.Status(),

		// Its shards.
		Leaders:       uint32(s.host.Leading()),
		Alarms:        s.host.Alarms(),
		GrowingLags:   s.host.GrowingLags(),
		DedupWindowMs: s.host.Memory.Window().Milliseconds(),
		Restoring:     s.host.Restoring() > 0,

		// Other brokers, and gateways.
		SlowBrokers:    s.host.Gray().Findings(),
		SlowVerdicts:   s.host.Slow().Verdicts(),
		Gateways:       s.relay.Gateways(),
		GatewayWatches: s.older.list(),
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
