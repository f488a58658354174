package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"shardstream/admin/avoided"
	"shardstream/admin/lag"
	pb "shardstream/proto/shardstream/v1"
)

// Severity ranks findings. A cluster that has only notes is healthy.
type Severity string

const (
	Critical Severity = "critical" // requests fail now, or records are not safe
	Warning  Severity = "warning"  // one more failure could become critical
	Note     Severity = "note"
)

// Finding is one problem and its remedy.
type Finding struct {
	Severity Severity `json:"severity"`
	What     string   `json:"what"`
	Do       string   `json:"do,omitempty"`
	// Consumer is set if the finding is about a consumer or a mirror.
	Consumer *Consumer `json:"consumer,omitempty"`
	// LowDisk marks a note that warns of too little disk space.
	LowDisk bool `json:"lowDisk,omitempty"`
	// Topic marks other notes that need an operator's attention. It is "backup", "gateway" or "broker".
	Topic string `json:"topic,omitempty"`
	// Attention names the kind of thing that needs attention, such as "cluster", "disk" or "consumer". It is empty if the
	// finding only informs. StatusOf sets it.
	Attention string `json:"attention,omitempty"`
}

func (f Finding) attention() string {
	switch {
	case f.Consumer != nil && !f.Consumer.Reason.NeedsAttention():
		return ""
	case f.Consumer != nil && f.Consumer.Kind == lag.MirrorKind:
		return "mirror"
	case f.Consumer != nil:
		return "consumer"
	case f.LowDisk:
		return "disk"
	case f.Severity != Note:
		return cmp.Or(f.Topic, "cluster")
	}
	return f.Topic
}

// ShardCounts counts the shards that take or hold records, and those with each problem.
type ShardCounts struct {
	Total           int `json:"total"`
	Offline         int `json:"offline"`
	BelowMinInSync  int `json:"belowMinInSync"`
	UnderReplicated int `json:"underReplicated"`
}

// Report is what `cluster status` concludes.
type Report struct {
	Shards   ShardCounts
	CatchUp  []CatchUp
	Findings []Finding // the worst first
}

// Healthy reports whether the cluster needs no attention.
func (h *Report) Healthy() bool {
	return !slices.ContainsFunc(h.Findings, func(f Finding) bool { return f.Severity != Note })
}

// CatchUp sums up the replicas of a node that are behind.
type CatchUp struct {
	Node      string `json:"node"`
	Replicas  int    `json:"replicas"`
	Remaining uint64 `json:"remainingBytes"`
	Total     uint64 `json:"totalBytes"`
}

// Examine runs all checks on a view, after AskNodes. The order of the checks is the order of the findings within a severity. The
// check raft must come before the checks that read examiner.noQuorum.
func Examine(v *View) *Report {
	x := &examiner{v: v, h: &Report{}, answers: make(map[string]bool), live: v.Live(), troubles: make(map[Consumer]int)}
	for _, b := range v.Meta.Brokers {
		x.answers[b.NodeId] = v.Nodes[b.NodeId].Responds()
	}
	x.lacksSpace = len(v.Placement().GetShortages()) > 0
	x.slow = v.slowVerdicts()
	x.avoided = v.avoidedReplicas()
	x.growingLags = v.growingLags()
	x.expiredPeers()
	x.raft()
	x.nodes()
	x.optionalTLS()
	x.expiringCertificates()
	x.faultyCertificates()
	x.limits()
	x.acknowledge()
	x.hold()
	x.shares()
	x.shards()
	x.lastCopies()
	x.lackingLeaders()
	x.alarms()
	x.zones()
	x.slowBrokers()
	x.saturatedDisks()
	x.gateways()
	x.barred()
	x.fallingBehind()
	x.dedupWindows()
	x.progress()
	x.regrouping()
	x.disks()
	x.consumers()
	x.mirrors()
	x.fences()
	x.waitingDeliveries()
	x.streamRestores()
	x.archives()
	x.backups()
	x.missingGateways()
	if v.Lost != nil && v.Lost.needsRecovery() { // the other remedies can't work
		x.h.Findings = []Finding{v.Lost.Finding()}
	}
	slices.SortStableFunc(x.h.Findings, func(a, b Finding) int { return cmp.Compare(rank(a.Severity), rank(b.Severity)) })
	return x.h
}

func rank(s Severity) int { return slices.Index([]Severity{Critical, Warning, Note}, s) }

type examiner struct {
	v       *View
	h       *Report
	answers map[string]bool // nodes that answered
	live    map[string]bool // see View.Live

	slow        map[string]*pb.SlowBroker
	avoided     avoided.Set
	growingLags map[string]*pb.GrowingLag

	lacksSpace bool             // some copies wait for disk space
	noQuorum   bool             // the metadata can't change
	troubles   map[Consumer]int // the number of consumers with each kind and reason
}

func (x *examiner) find(s Severity, do, what string, args ...any) {
	x.h.Findings = append(x.h.Findings, Finding{Severity: s, What: fmt.Sprintf(what, args...), Do: do})
}

// noteTopic adds a finding that needs attention, but must not block a rolling restart.
func (x *examiner) noteTopic(topic, do, what string, args ...any) {
	x.h.Findings = append(x.h.Findings, Finding{Severity: Note, What: fmt.Sprintf(what, args...), Do: do, Topic: topic})
}

// someOf returns the words for any n of the named brokers, such as "2 of: a, b, c".
func someOf(n int, names []string) string {
	switch {
	case len(names) == 0:
		return ""
	case len(names) == 1:
		return "broker " + names[0]
	case n == len(names):
		return "all of: " + strings.Join(names, ", ")
	}
	return fmt.Sprintf("%d of: %s", n, strings.Join(names, ", "))
}

func choose(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}
