package health

import (
	"slices"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// Status is what `cluster status --json` prints and the console shows.
type Status struct {
	Healthy bool         `json:"healthy"`
	Cluster string       `json:"cluster"`
	AskedAt string       `json:"askedAt"`
	Index   uint64       `json:"metadataIndex"`
	Raft    RaftStatus   `json:"raft"`
	Nodes   []NodeStatus `json:"nodes"`
	Archive string       `json:"archive,omitempty"` // its location, as most brokers name it
	// EarlierChunks lists the archive's directories of earlier clusters from which this cluster still reads.
	EarlierChunks []string     `json:"archiveNeeds,omitempty"`
	Streams       int          `json:"streams"`
	Shards        ShardCounts  `json:"shards"`
	Leaders       *Leaders     `json:"leaders,omitempty"`
	Upgrade       *Upgrade     `json:"upgrade,omitempty"` // nil unless an update is in progress
	Gateways      []Gateway    `json:"gateways"`
	RepairRoom    []RepairRoom `json:"repairRoom"`
	CatchUp       []CatchUp    `json:"catchingUp"`
	Findings      []Finding    `json:"findings"`
	Disks         Disks        `json:"disks"`
	Backups       []Backup     `json:"backups"`
}

// HasQuorum reports whether most voters respond. The voters are unknown only if no broker responds.
func (s *Status) HasQuorum() bool {
	responding := 0
	for _, n := range s.Nodes {
		if n.Reachable && slices.Contains(s.Raft.Voters, n.Node) {
			responding++
		}
	}
	return responding > len(s.Raft.Voters)/2
}

type RaftStatus struct {
	Leader    string   `json:"leader"` // as nodes with the newest term report it; empty: none
	Term      uint64   `json:"term"`
	Voters    []string `json:"voters"`
	Nonvoters []string `json:"nonvoters"`
}

type NodeStatus struct {
	Node      string `json:"node"`
	State     string `json:"state"`
	Reason    string `json:"reason,omitempty"`
	Reachable bool   `json:"reachable"`
	Problem   string `json:"problem,omitempty"` // why the node has not reported its status
	Zone      string `json:"zone"`
	Address   string `json:"grpcAddress"`
	RaftRole  string `json:"raftRole"`
	Leads     int    `json:"leads"`
	Replicas  int    `json:"replicas"`
	InSync    int    `json:"inSync"`
	DiskFree  int64  `json:"diskFreeBytes"`
	Applied   uint64 `json:"appliedIndex"`
	Version   string `json:"version"`
	StartedMs int64  `json:"startedMs"`
	TLS       string `json:"tlsMode,omitempty"`
	ExpiryMs  int64  `json:"certificateExpiryMs,omitempty"`

	Maintenance bool       `json:"maintenance,omitempty"`
	FsyncMs     float64    `json:"fsyncMs,omitempty"`     // median of the recent syncs
	Archive     string     `json:"archive,omitempty"`     // its --archive
	Acknowledge string     `json:"acknowledge,omitempty"` // its --acknowledge
	Disk        *DiskUsage `json:"disk,omitempty"`
}

// StatusOf combines a view and its diagnosis.
func StatusOf(v *View, h *Report) Status {
	raft := v.Raft()
	r := Status{
		Healthy: h.Healthy(), Cluster: v.Meta.Cluster.GetId(), AskedAt: v.AskedAt, Index: v.Meta.Index,
		Raft: raft.RaftStatus, Nodes: []NodeStatus{},
		Streams: len(v.Meta.StreamNames()), Shards: h.Shards,
		CatchUp: append([]CatchUp{}, h.CatchUp...), Findings: append([]Finding{}, h.Findings...),
		Archive: v.archiveLocation(), EarlierChunks: v.earlierChunks(),
		Leaders: leadersOf(v, raft.Leader), RepairRoom: RepairRooms(v),
		Gateways: v.Gateways(), Backups: Backups(v.Meta.Cluster),
	}
	for i, f := range r.Findings {
		r.Findings[i].Attention = f.attention()
	}
	if u := UpgradeOf(v); u.State == UpgradeRolling || u.State == UpgradeHeld {
		r.Upgrade = &u
	}
	leads, replicas, inSync := v.Loads()
	for _, b := range v.Brokers() {
		n := v.Nodes[b.NodeId]
		r.Nodes = append(r.Nodes, NodeStatus{
			Node: b.NodeId, State: BrokerState(b.State), Reason: b.Reason, Reachable: n.Responds(), Problem: n.Problem,
			Zone: b.Zone, Address: b.GrpcAddress, RaftRole: raft.Role(b.NodeId),
			Leads: leads[b.NodeId], Replicas: replicas[b.NodeId], InSync: inSync[b.NodeId],
			DiskFree: n.Status.GetDiskFree(), Applied: n.Status.GetRaft().GetAppliedIndex(), Version: n.Status.GetVersion(), StartedMs: n.Status.GetStartedMs(),
			TLS: n.Status.GetTlsMode(), ExpiryMs: n.Status.GetCertificateExpiryMs(), Maintenance: b.Maintenance,
			FsyncMs: float64(n.Status.GetFsyncNs()/1000) / 1000, Archive: n.Status.GetArchive().GetLocation(), Acknowledge: n.acknowledge(),
			Disk: v.Disk(b.NodeId),
		})
	}
	r.Disks = sumDisks(r.Nodes)
	return r
}

// BrokerState returns the name of a broker's state, such as "live".
func BrokerState(s pb.BrokerState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "BROKER_STATE_"))
}
