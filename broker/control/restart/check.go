// Package restart decides whether a broker can restart now without harm to clients, and serves that
// verdict on the admin port.
package restart

import (
	"fmt"
	"slices"
	"strings"

	"shardstream/admin/avoided"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// Kind names a risk. Scripts depend on the values.
type Kind string

const (
	Doubt       Kind = "doubt"       // the broker's metadata may be outdated
	Quorum      Kind = "majority"    // the metadata would lose its majority
	OnlyCopy    Kind = "only-copy"   // the other disks are not known to have all acknowledged records
	Unavailable Kind = "unavailable" // no running broker could lead the shard
	Writes      Kind = "writes"      // too few in-sync replicas would run to acknowledge a put
	Retries     Kind = "retries"     // a broker that would reject retried puts could become the shard's leader
)

// Risk is one kind of harm that a restart would do.
type Risk struct {
	Kind     Kind     `json:"kind"`
	What     string   `json:"what"`
	Shards   int      `json:"shards,omitempty"`
	Examples []string `json:"examples,omitempty"` // names of the first shards
	WaitsFor []string `json:"waitsFor,omitempty"` // brokers that are down, in maintenance, not in sync or restoring
}

const maxExamples = 3

// Verdict is the result of a check.
type Verdict struct {
	Safe  bool   `json:"safe"` // Risks is empty
	Risks []Risk `json:"risks"`
	// Unavoidable has the risks that no wait can remove, for example in a cluster of one broker.
	Unavoidable []Risk `json:"unavoidable"`

	awaitsCatchUp bool // a risk ends when a running broker has caught up
}

// Facts is what a broker knows when it checks.
type Facts struct {
	Node      string
	State     *metadata.State // nil while the broker starts
	Servers   []raftfsm.Server
	Avoided   avoided.Set
	Restoring []string // the brokers that are rebuilding their deduplication tables
	Stale     bool     // the raft leader has not confirmed State lately
	NowMs     int64    // the cluster's time
}

// Check returns what a restart of the broker would break. It ignores problems that the restart would
// not make worse. Check is pure, and examines each shard once.
func Check(f Facts) Verdict {
	v := Verdict{Risks: []Risk{}, Unavoidable: []Risk{}}
	switch {
	case f.State == nil: // the broker serves nothing yet
	case f.Stale:
		v.Risks = append(v.Risks, Risk{Kind: Doubt, What: "this broker does not hear the metadata's leader, so it can't tell who else is up"})
	default:
		others := 0
		for _, b := range f.State.Brokers() {
			if b.NodeId != f.Node && b.State != pb.BrokerState_BROKER_STATE_GONE {
				others++
			}
		}
		v.checkQuorum(f, others)
		v.checkShards(f, others)
	}
	v.Safe = len(v.Risks) == 0
	runs := func(node string) bool { return staysUp(f.State.Broker(node)) }
	v.awaitsCatchUp = slices.ContainsFunc(v.Risks, func(r Risk) bool { return r.Shards > 0 && slices.ContainsFunc(r.WaitsFor, runs) })
	return v
}

// staysUp reports whether other brokers can rely on b. A broker in maintenance may stop at any time.
func staysUp(b *pb.Broker) bool {
	return !b.GetMaintenance() && (b.GetState() == pb.BrokerState_BROKER_STATE_LIVE || b.GetState() == pb.BrokerState_BROKER_STATE_DRAINING)
}

func (v *Verdict) checkQuorum(f Facts, others int) {
	voters, left, votes := 0, 0, false
	var missing []string
	for _, s := range f.Servers {
		if !s.Voter {
			continue
		}
		voters++
		switch b := f.State.Broker(s.NodeID); {
		case s.ID != raftfsm.ServerID(s.NodeID, b.GetDiskId()): // the vote of a lost disk (I18)
			missing = append(missing, s.NodeID)
		case s.NodeID == f.Node:
			votes = true
		case staysUp(b):
			left++
		default:
			missing = append(missing, s.NodeID)
		}
	}
	if need := voters/2 + 1; votes && left < need {
		r := v.risk(Quorum, others < 2)
		r.What = fmt.Sprintf("the metadata would lose its quorum: %d of %s would run, and it needs %d", left, text.Plural(voters, "voter"), need)
		r.waitFor(missing...)
	}
}

var shardTexts = map[Kind]string{
	OnlyCopy:    "this broker has the only complete copy of %s",
	Unavailable: "%s would have no leader",
	Writes:      "%s would have too few in-sync replicas to accept puts",
	Retries:     "%s could get a leader that can't deduplicate retried puts yet",
}

func (v *Verdict) checkShards(f Facts, others int) {
	if f.State.Broker(f.Node).GetState() == pb.BrokerState_BROKER_STATE_FENCED {
		return // the shards already do without this broker
	}
	for _, s := range f.State.Streams() {
		if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
			continue
		}
		for _, shard := range f.State.Shards(s.Id) {
			kind, need := shardRisk(f, shard)
			if kind == "" {
				continue
			}
			r := v.risk(kind, others < need || f.State.HasHole(shard)) // no replica can copy past a hole
			if r.Shards++; r.Shards <= maxExamples {
				r.Examples = append(r.Examples, s.Name+"/"+stream.ShardName(shard.Number))
			}
			for _, other := range shard.Replicas {
				if other.NodeId != f.Node && causes(f, kind, shard, other) {
					r.waitFor(other.NodeId)
				}
			}
		}
	}
	for _, risks := range [][]Risk{v.Risks, v.Unavoidable} {
		for i, r := range risks {
			if r.Shards > 0 {
				risks[i].What = fmt.Sprintf(shardTexts[r.Kind], text.Plural(r.Shards, "shard"))
			}
		}
	}
}

// causes reports whether another broker's replica is a reason for a shard's risk.
func causes(f Facts, kind Kind, shard *pb.Shard, r *pb.Replica) bool {
	runsInSync := metadata.IsIntactMember(shard, r) && staysUp(f.State.Broker(r.NodeId))
	if kind == Retries {
		return runsInSync && slices.Contains(f.Restoring, r.NodeId)
	}
	return !runsInSync
}

// shardRisk returns the worst risk for a shard, or "". need is how many other brokers it takes to remove that risk. Only a
// shard with an intact in-sync replica on this broker has a risk.
//
// An avoided replica has caught up, but stays out of the in-sync set because its broker is slow. It counts for puts, because
// a stopping broker waits until that replica has joined the set. It does not count as a copy of the acknowledged records.
func shardRisk(f Facts, shard *pb.Shard) (kind Kind, need int) {
	mine, copies, running, joining := false, 0, 0, 0
	restoring := false
	for _, r := range shard.Replicas {
		switch {
		case f.Avoided.Has(shard, r) && staysUp(f.State.Broker(r.NodeId)):
			joining++
		case !metadata.IsIntactMember(shard, r):
		case r.NodeId == f.Node:
			mine = true
		default:
			copies++
			if staysUp(f.State.Broker(r.NodeId)) {
				running++
				restoring = restoring || slices.Contains(f.Restoring, r.NodeId)
			}
		}
	}
	whole := int(shard.Spare) + 1 // so many members together have all acknowledged records (I2)
	switch {
	case !mine:
	case copies < whole:
		return OnlyCopy, whole
	case running < whole:
		return Unavailable, whole
	case running+joining < int(shard.MinInSync):
		return Writes, int(shard.MinInSync)
	case restoring && metadata.LeaderNode(shard) == f.Node:
		return Retries, 0 // a change of the leader makes gateways retry the puts in flight
	}
	return "", 0
}

// risk finds or adds the entry of a kind. The pointer is valid until the next call.
func (v *Verdict) risk(kind Kind, unavoidable bool) *Risk {
	list := &v.Risks
	if unavoidable {
		list = &v.Unavoidable
	}
	i := slices.IndexFunc(*list, func(r Risk) bool { return r.Kind == kind })
	if i < 0 {
		i, *list = len(*list), append(*list, Risk{Kind: kind})
	}
	return &(*list)[i]
}

func (r *Risk) waitFor(nodes ...string) {
	for _, node := range nodes {
		if i, found := slices.BinarySearch(r.WaitsFor, node); !found {
			r.WaitsFor = slices.Insert(r.WaitsFor, i, node)
		}
	}
}

// String returns the risks in one line.
func (v Verdict) String() string {
	var parts []string
	for _, r := range v.Risks {
		if len(r.WaitsFor) > 0 {
			r.What += " (waiting for " + strings.Join(r.WaitsFor, ", ") + ")"
		}
		parts = append(parts, r.What)
	}
	return strings.Join(parts, "; ")
}
