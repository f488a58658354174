package health

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"uuid"

	"shardstream/admin"
	"shardstream/internal/dns"
	"shardstream/internal/mtls"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

// This file diagnoses a cluster that has lost its Raft quorum, and moves its disks to a successor: a cluster with a new ID. The
// founder is the broker with the newest metadata. The successor starts from that metadata.

// DiskState is what a broker's disk has of the cluster.
type DiskState string

const (
	DiskSound   DiskState = "sound"
	DiskOldCopy DiskState = "old copy"
	DiskRecords DiskState = "no metadata" // it may have records
	DiskEmpty   DiskState = "empty"
	DiskSilent  DiskState = "no answer"
)

// Disk is one broker of a cluster that has no raft leader.
type Disk struct {
	Node       string    `json:"node"`
	State      DiskState `json:"state"`
	MetadataMs int64     `json:"metadataMs,omitempty"` // the time of the metadata's last change
	Address    string    `json:"grpcAddress,omitempty"`

	answer *pb.InspectResponse
}

// QuorumLoss describes a cluster whose running brokers can't elect a raft leader.
type QuorumLoss struct {
	Disks   []*Disk `json:"disks"`   // by node id
	Founder string  `json:"founder"` // the broker with the newest metadata
	// Successor is the id of the recovered cluster. If an earlier recovery was interrupted, it is the
	// id that some disks have already.
	Successor string `json:"-"`
	// Obstacles describes brokers that run, but can't be asked. An operator must not declare them gone.
	Obstacles []string `json:"obstacles,omitempty"`

	voters, usable int
	startable      []string // voters that do not answer
}

// FindQuorumLoss asks the brokers at the addresses, and those that they know by gossip, about their
// disks. It returns nil unless their cluster has lost its majority.
func FindQuorumLoss(ctx context.Context, tls *mtls.Identity, addresses []string) *QuorumLoss {
	var disks []*Disk
	var obstacles []string
	asked := make(map[string]bool)
	for len(addresses) > 0 {
		answers, errs := make([]*pb.InspectResponse, len(addresses)), make([]error, len(addresses))
		var asking sync.WaitGroup
		for i, address := range addresses {
			if !asked[address] {
				asked[address] = true
				asking.Go(func() { answers[i], errs[i] = inspect(ctx, tls, address) })
			}
		}
		asking.Wait()
		var next []string
		for i, a := range answers {
			if a.GetLeaderNode() != "" {
				return nil
			}
			if errs[i] != nil && mtls.MentionsExpiry(errs[i].Error()) {
				obstacles = append(obstacles, admin.BrokerError(addresses[i], errs[i]).Error())
			}
			if a != nil && !slices.ContainsFunc(disks, func(d *Disk) bool { return d.Node == a.NodeId }) {
				disks = append(disks, &Disk{Node: a.NodeId, Address: addresses[i], MetadataMs: a.MetadataMs, answer: a})
				for _, m := range a.Members {
					next = append(next, m.GrpcAddress)
				}
			}
		}
		addresses = next
	}
	m := judgeDisks(disks)
	if m != nil {
		m.Obstacles = obstacles
	}
	return m
}

func inspect(ctx context.Context, tls *mtls.Identity, address string) (*pb.InspectResponse, error) {
	dns.System.Await(ctx, address)
	conn, err := admin.Dial(tls, address, admin.MaxSilence)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return pb.NewClusterRecoveryClient(conn).Inspect(ctx, &pb.InspectRequest{})
}

// compareLogs orders two disks by their raft logs, as an election does. Of two equal logs, the lower node ID wins.
func compareLogs(a, b *pb.InspectResponse) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex), cmp.Compare(b.NodeId, a.NodeId))
}

// judgeDisks returns nil if no disk has metadata, or if the disks have a majority of the votes. The
// first disk with metadata decides which cluster is meant.
//
// Otherwise it classifies the disks, and chooses the founder and the successor's ID. A disk that an interrupted recovery has
// already moved has no Raft log, and has the successor's ID, which judgeDisks then uses again.
func judgeDisks(disks []*Disk) *QuorumLoss {
	var newest *pb.InspectResponse
	for _, d := range disks {
		a := d.answer
		// The newest log has every entry that one of the other nodes has applied.
		isNewest := newest == nil || (a.ClusterId == newest.ClusterId && compareLogs(a, newest) > 0)
		if a.LastIndex > 0 && isNewest {
			newest = a
		}
	}
	if newest == nil {
		return nil
	}
	source := newest.ClusterId + newest.DiskId
	m := &QuorumLoss{Founder: newest.NodeId, Successor: NewSuccessorID(source), voters: len(newest.Voters)}
	if i := slices.IndexFunc(disks, func(d *Disk) bool { return d.answer.LastIndex == 0 && IsSuccessorID(d.answer.ClusterId, source) }); i >= 0 {
		m.Successor = disks[i].answer.ClusterId
	}
	for _, d := range disks {
		switch a := d.answer; {
		case a.ClusterId == "":
			d.State = DiskEmpty
		case a.ClusterId != newest.ClusterId && a.ClusterId != m.Successor:
			continue
		case a.LastIndex == 0:
			d.State = DiskRecords
		case a.OldCopy:
			d.State = DiskOldCopy
		default:
			d.State = DiskSound
			if a.Votes {
				m.usable++
			}
		}
		m.Disks = append(m.Disks, d)
	}
	for _, node := range slices.Concat(newest.Brokers, newest.Voters) {
		if !slices.ContainsFunc(m.Disks, func(d *Disk) bool { return d.Node == node }) {
			m.Disks = append(m.Disks, &Disk{Node: node, State: DiskSilent})
			if slices.Contains(newest.Voters, node) {
				m.startable = append(m.startable, node)
			}
		}
	}
	if 2*m.usable > m.voters {
		return nil
	}
	slices.SortFunc(m.Disks, func(a, b *Disk) int { return cmp.Compare(a.Node, b.Node) })
	slices.Sort(m.startable)
	return m
}

// NewSuccessorID returns a random cluster ID in the form of a UUID. Its last 8 of 36 characters are a checksum of source, which
// describes what the cluster starts from. So a repeated recovery, or another node's restore, can recognise the ID.
func NewSuccessorID(source string) string { return uuid.New().String()[:28] + sourceSum(source) }

// SeedSuccessorID replaces the random part of a successor's id with the seed, and keeps the checksum.
func SeedSuccessorID(id string, seed uuid.UUID) string { return seed.String()[:28] + id[28:] }

// IsSuccessorID reports whether NewSuccessorID can return the id for this source.
func IsSuccessorID(id, source string) bool {
	_, err := uuid.Parse(id)
	return err == nil && strings.HasSuffix(id, sourceSum(source))
}

func sourceSum(source string) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(source))) }

// Unresponsive returns the brokers that do not answer.
func (m *QuorumLoss) Unresponsive() (nodes []string) {
	for _, d := range m.Disks {
		if d.State == DiskSilent {
			nodes = append(nodes, d.Node)
		}
	}
	return nodes
}

// needsRecovery reports whether the majority stays lost even if all brokers are started.
func (m *QuorumLoss) needsRecovery() bool { return 2*(m.usable+len(m.startable)) <= m.voters }

// Finding names the disks that are missing from a majority, and the remedy.
func (m *QuorumLoss) Finding() Finding {
	phrases := map[DiskState]string{
		DiskOldCopy: "runs on an old copy of its disk", DiskRecords: "has lost its metadata", DiskEmpty: "has an empty disk", DiskSilent: "does not respond",
	}
	var causes []string
	for _, d := range m.Disks {
		if d.State != DiskSound {
			causes = append(causes, d.Node+" "+phrases[d.State])
		}
	}
	do := "continue from the disks that are left: " + RecoverCommand(m.Unresponsive())
	if !m.needsRecovery() {
		do = "start " + someOf(m.voters/2+1-m.usable, m.startable) + "; only if the disks are permanently lost, " + do
	}
	return Finding{Severity: Critical, Do: do, What: fmt.Sprintf(
		"the metadata has no quorum: %d of %d voters respond, %d are needed; %s", m.usable, m.voters, m.voters/2+1, strings.Join(causes, ", "),
	)}
}

// RecoverCommand returns the command that recovers a cluster without some brokers.
func RecoverCommand(gone []string) string {
	return strings.Join(append([]string{"shardstream cluster recover"}, gone...), " --gone ")
}

// MoveToSuccessor moves the disks to the successor. The founder is last, because a repeated call needs a
// cluster that still has no raft leader.
func (m *QuorumLoss) MoveToSuccessor(ctx context.Context, tls *mtls.Identity) error {
	founder := slices.IndexFunc(m.Disks, func(d *Disk) bool { return d.Node == m.Founder })
	for _, d := range slices.Concat(m.Disks[:founder], m.Disks[founder+1:], m.Disks[founder:founder+1]) {
		if id := d.answer.GetClusterId(); id == "" || id == m.Successor {
			continue
		}
		conn, err := admin.DialTarget(tls, rpc.Target{Node: d.Node, Address: d.Address}, admin.MaxSilence)
		if err == nil {
			_, err = pb.NewClusterRecoveryClient(conn).Refound(ctx, &pb.RefoundRequest{DiskId: d.answer.DiskId, SuccessorId: m.Successor, Founder: d.Node == m.Founder})
			_ = conn.Close()
		}
		if err != nil {
			return admin.BrokerError(d.Node, err)
		}
	}
	return nil
}

// AwaitedBrokers names the brokers whose disks the successor can't examine yet, each with the reason. v is a view of the
// successor, after AskNodes.
func (m *QuorumLoss) AwaitedBrokers(v *View, gone []string) (brokers []string) {
	const unregistered = "it has not joined yet"
	for _, node := range unexaminedBrokers(v, gone) {
		brokers = append(brokers, fmt.Sprintf("%s (%s)", node, cmp.Or(v.Nodes[node].Problem, unregistered)))
	}
	for _, d := range m.Disks { // the founder's metadata may be older than a surviving broker
		if d.State != DiskEmpty && d.State != DiskSilent && v.Meta.Broker(d.Node) == nil {
			brokers = append(brokers, fmt.Sprintf("%s (%s)", d.Node, unregistered))
		}
	}
	return brokers
}
