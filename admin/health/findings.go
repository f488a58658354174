package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/internal/mtls"
	"shardstream/internal/text"
	"shardstream/metadata"
	"shardstream/placement"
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

func Examine(v *View) *Report {
	x := &examiner{v: v, h: &Report{}, answers: make(map[string]bool), live: make(map[string]bool), brokers: make(map[string]*pb.Broker)}
	for _, b := range v.Meta.Brokers {
		x.brokers[b.NodeId] = b
		x.answers[b.NodeId] = v.Nodes[b.NodeId].Answers()
		x.live[b.NodeId] = x.answers[b.NodeId] && b.State != pb.BrokerState_BROKER_STATE_FENCED
	}
	x.expiredPeers()
	x.raft()
	x.nodes()
	x.certificates()
	x.limits()
	x.acknowledge()
	x.shares()
	x.shards()
	x.zones()
	x.barred()
	x.progress()
	x.regrouping()
	x.channels()
	x.archives()
	x.backups()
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
	brokers map[string]*pb.Broker
	answers map[string]bool // nodes that answered
	live    map[string]bool // nodes that answered and are not fenced

	noMajority bool // the metadata can't change
}

func (x *examiner) find(s Severity, do, what string, args ...any) {
	x.h.Findings = append(x.h.Findings, Finding{Severity: s, What: fmt.Sprintf(what, args...), Do: do})
}

// raft checks that the metadata can change. If it can't, no shard fails over, no stream is created
// and no node joins.
func (x *examiner) raft() {
	raft := x.v.Raft()
	servers := make(map[string]int)
	for _, s := range raft.Servers {
		servers[s.NodeId]++
	}
	var voters, silent, lost []string
	for _, s := range raft.Servers {
		if !s.Voter {
			continue
		}
		voters = append(voters, s.NodeId)
		switch {
		case servers[s.NodeId] > 1:
			// A node that lost its disk rejoins raft as a new server (I18). s is the old server, which
			// never votes again.
			servers[s.NodeId]--
			silent, lost = append(silent, s.NodeId), append(lost, s.NodeId)
		case !x.answers[s.NodeId]:
			silent = append(silent, s.NodeId)
		}
	}
	if raft.Wait != "" {
		x.find(Note, "", "a change of the metadata's voters waits: %s", raft.Wait)
	}
	if len(lost) > 0 {
		slices.Sort(lost)
		x.find(Warning, "nothing: another voter takes its place within about a minute",
			"the disk of %s is gone, and with it a voter of the metadata", strings.Join(lost, ", "))
	}
	slices.Sort(silent)
	need := len(voters)/2 + 1
	answering := len(voters) - len(silent)
	switch {
	case !slices.ContainsFunc(x.v.Meta.Brokers, func(b *pb.Broker) bool { return x.answers[b.NodeId] }):
		x.noMajority = true
		x.find(Critical, "start the brokers; if they run, look at the network between them and this machine", "no broker answers")
	case len(voters) == 0:
	case answering < need:
		x.noMajority = true
		startable := slices.DeleteFunc(slices.Clone(silent), func(n string) bool { return slices.Contains(lost, n) })
		do := "start " + someOf(min(need-answering, len(startable)), startable)
		if len(startable) < need-answering {
			do = "bring back the lost disk of " + strings.Join(lost, ", ")
		}
		do += "; only if the disks are lost for good, continue from the disks that are left: " + RecoverCommand(startable)
		x.find(Critical, do,
			"the metadata has no majority: %d of %d voters answer, %d are needed; nothing fails over and no stream can be changed until then", answering, len(voters), need)
	case raft.Leader == "" || !x.answers[raft.Leader]:
		x.find(Critical, "wait some seconds; if this lasts, look at the voters' logs: "+strings.Join(voters, ", "),
			"the metadata has no leader: one is being elected")
	case len(voters) < x.wantedVoters():
		x.find(Warning, "nothing: another broker gets a vote within about a minute of being well",
			"the metadata has %s, and should have %d", text.Plural(len(voters), "voter"), x.wantedVoters())
	case len(silent) > len(lost) && answering == need:
		x.find(Warning, "", "%s %s %s not answer, and the metadata can't lose another voter",
			choose(len(silent), "voter", "voters"), strings.Join(silent, ", "), choose(len(silent), "does", "do"))
	}
}

// wantedVoters returns how many voters the cluster should have.
func (x *examiner) wantedVoters() int {
	staying, draining := 0, 0
	for _, b := range x.v.Meta.Brokers {
		switch {
		case b.State == pb.BrokerState_BROKER_STATE_GONE:
		case b.Draining:
			draining++
		default:
			staying++
		}
	}
	return placement.WantedVoters(staying, draining)
}

func (x *examiner) nodes() {
	led := x.answers[x.v.Raft().Leader]
	for _, b := range x.v.Meta.Brokers {
		n := x.v.Nodes[b.NodeId]
		name, at := "broker "+b.NodeId, b.GrpcAddress
		switch {
		case b.State == pb.BrokerState_BROKER_STATE_GONE:
			continue
		case !n.Answers() && b.Maintenance: // reported below
		case !n.Answers() && b.State == pb.BrokerState_BROKER_STATE_STOPPING:
			x.find(Warning, "start it again when its maintenance is over", "%s was stopped on purpose", name)
		case hasExpired(n.Problem): // see expiredPeers
		case !n.Answers():
			x.find(Warning, "start it, or look at its log and its network", "%s at %s does not answer: %s%s", name, at, n.Problem, fenced(b))
		case n.Status.GetMetadataCheck().GetOutvoted(): // see metadataCheck
		case b.State == pb.BrokerState_BROKER_STATE_FENCED:
			x.find(Warning, "it comes back by itself; if it does not within a minute, look at its log", "%s answers, but is fenced%s", name, reason(b))
		case b.State == pb.BrokerState_BROKER_STATE_STOPPING:
			x.find(Warning, "", "%s is stopping", name)
		case b.State == pb.BrokerState_BROKER_STATE_DRAINING:
			x.draining(b.NodeId)
		}
		if b.Maintenance {
			x.maintenance(b)
		}
		if n.Problem == OlderRelease {
			x.find(Note, "finish the upgrade; until then, use 'shardstream cluster status'", "%s runs, but %s", name, n.Problem)
		}
		if n.Status == nil {
			continue
		}
		if id := x.v.Meta.Cluster.GetId(); n.Status.ClusterId != id {
			x.find(Critical, "stop it: two brokers use one address", "%s at %s belongs to another cluster, %s", name, at, n.Status.ClusterId)
		}
		if led && x.live[b.NodeId] && n.Status.Raft.GetLeaderNode() == "" {
			// A broker that is cut off never learns that it is fenced, so its metadata looks healthy.
			x.find(Warning, "look at its network, and ask another broker with --broker", "%s does not hear the metadata's leader, so this report may be outdated", name)
		}
		if n.Status.DiskFull {
			where := ""
			if n.Status.DiskFolder != "" {
				where = " at " + n.Status.DiskFolder
			}
			x.find(Critical, "free disk space, add brokers and rebalance, shorten the retention of streams, or purge deleted streams "+
				"(shardstream stream purge); then it accepts puts again", "the disk of %s is almost full (%s free%s): it accepts no puts", name, text.Bytes(n.Status.DiskFree), where)
		}
		if n.Status.DiskStalled {
			x.find(Critical, "look at the disk and the kernel's log; the node stops by itself if this lasts", "the disk of %s does not answer", name)
		}
		x.metadataCheck(name, n.Status.MetadataCheck)
		x.disk(b.NodeId, time.Duration(n.Status.FsyncNs))
		x.clock(name, time.Duration(n.Status.ClockAheadMs)*time.Millisecond)
	}
	for _, m := range x.v.Members() {
		if x.brokers[m.NodeId] == nil && m.State == "alive" {
			x.find(Warning, "look at its log", "broker %s is up (gossip at %s), but has not joined the cluster yet", m.NodeId, m.Address)
		}
	}
}

func (x *examiner) metadataCheck(name string, c *pb.MetadataCheck) {
	switch others := strings.Join(c.GetDiffersFrom(), ", "); {
	case c.GetOutvoted():
		x.find(Critical, "stop it, move its data directory away, and start it with an empty one (docs/recovery.md)",
			"the metadata of %s differs from that of %s at raft index %d, so it leads nothing", name, others, c.Index)
	case others != "":
		x.find(Critical, "start all voters with the same release; their majority then shows which broker is wrong (docs/recovery.md)",
			"the metadata of %s differs from that of %s at raft index %d, and no majority of the voters agrees", name, others, c.Index)
	}
}

// hasExpired reports whether a call to a broker has failed because of that broker's certificate.
func hasExpired(problem string) bool { return strings.Contains(problem, " expired at ") }

// expiredPeers reports brokers that run, but can't be asked. This finding comes first, because the
// later ones take these brokers for dead.
func (x *examiner) expiredPeers() {
	for _, node := range sortedKeys(x.v.Nodes) {
		if problem := x.v.Nodes[node].Problem; hasExpired(problem) {
			x.find(Critical, "renew it, and do not restart the broker; then run this command again, because the findings below take the broker for dead",
				"broker %s runs, but refuses new connections: %s", node, problem)
		}
	}
}

// certificates reports certificates that expire soon, and an unfinished move to TLS.
func (x *examiner) certificates() {
	var open []string
	moving := false
	for _, b := range x.v.Meta.Brokers {
		s := x.v.Nodes[b.NodeId].Status
		if s != nil && s.TlsMode != string(mtls.Require) {
			open = append(open, b.NodeId)
		}
		if s.GetTlsMode() != "" {
			moving = true
			x.expiry(Warning, "broker "+b.NodeId, time.UnixMilli(s.CertificateExpiryMs))
		}
	}
	if moving && len(open) > 0 {
		x.find(Note, "finish the move to TLS with --tls-mode require (docs/tls.md)", "anyone can still call %s without a certificate", strings.Join(open, ", "))
	}
	if x.v.TLS != nil {
		x.expiry(Note, "this command (--certs)", x.v.TLS.Expiry())
	}
}

// expiryWarning is how long before its expiry a certificate causes a finding. The alert
// ShardstreamCertificateExpires uses the same time.
const expiryWarning = 14 * 24 * time.Hour

func (x *examiner) expiry(s Severity, holder string, at time.Time) {
	const do = "run 'shardstream certs renew' and copy the new files; no restart is needed"
	switch left := time.Until(at); {
	case left < 0:
		x.find(Critical, do, "the certificate of %s expired at %s: new connections fail", holder, at.UTC().Format(time.RFC3339))
	case left < expiryWarning:
		x.find(s, do, "the certificate of %s expires at %s", holder, at.UTC().Format(time.RFC3339))
	}
}

// slowSync is the median time of a sync at which a disk causes a finding. A spinning disk needs about
// 10 ms.
const slowSync = 50 * time.Millisecond

// disk reports a slow disk. The finding is only a note, because no record is at risk, and because
// rolling updates wait for a healthy cluster: a slow disk must not block them.
func (x *examiner) disk(node string, sync time.Duration) {
	if sync < slowSync {
		return
	}
	var others []time.Duration
	for name, n := range x.v.Nodes {
		if ns := n.Status.GetFsyncNs(); ns > 0 && name != node {
			others = append(others, time.Duration(ns))
		}
	}
	comparison := ""
	if len(others) > 0 {
		comparison = fmt.Sprintf(" (%v on the fastest other broker)", slices.Min(others).Round(10*time.Microsecond))
	}
	effect := ", and puts wait for it"
	if x.v.Nodes[node].Status.AcknowledgeTwo {
		effect = ""
	}
	x.find(Note, "check the disk with 'iostat -x 1'; then follow ShardstreamDiskSlow in docs/alerts.md",
		"the disk of broker %s is slow%s: an fsync takes %v%s", node, effect, sync.Round(time.Millisecond), comparison)
}

// clockLimit is the offset from the cluster's time at which a broker's clock causes a warning.
// Arrival times stay within a second of the cluster's time regardless.
const clockLimit = 5 * time.Second

// clock reports a broker whose clock is far from the cluster's time.
func (x *examiner) clock(name string, ahead time.Duration) {
	if ahead.Abs() < clockLimit {
		return
	}
	where := "ahead of"
	if ahead < 0 {
		where = "behind"
	}
	x.find(Warning, "synchronise the machine's time (chronyc tracking, timedatectl)", "the clock of %s is %v %s the cluster's time", name, ahead.Abs().Round(time.Second), where)
}

// limits checks that all brokers enforce shard limits, or none. Otherwise the limits
// of a shard depend on which broker leads it.
func (x *examiner) limits() {
	var with, without []string
	for _, b := range x.v.Meta.Brokers {
		switch {
		case !x.live[b.NodeId]:
		case b.ShardLimits:
			with = append(with, b.NodeId)
		default:
			without = append(without, b.NodeId)
		}
	}
	if len(with) > 0 && len(without) > 0 {
		x.find(Warning, "start all brokers with the same --shard-limits", "brokers %s enforce shard limits, and %s do not",
			strings.Join(with, ", "), strings.Join(without, ", "))
	}
}

func (x *examiner) draining(node string) {
	m := Drain(x.v, node)
	switch {
	case m.Done:
		x.find(Note, "shardstream cluster remove "+node+", or undrain it", "broker %s is drained: it has no replicas", node)
	case len(m.Blocked) > 0:
		x.find(Warning, "", "the drain of broker %s can't finish: %s", node, strings.Join(m.Blocked, "; "))
	default:
		x.find(Note, "", "broker %s is being drained: %s", node, m)
	}
}

func fenced(b *pb.Broker) string {
	if b.State == pb.BrokerState_BROKER_STATE_FENCED {
		return "; it is fenced" + reason(b)
	}
	return ""
}

func reason(b *pb.Broker) string {
	if b.Reason == "" {
		return ""
	}
	return " (" + b.Reason + ")"
}

// group collects shards with the same problem and the same remedy.
type group struct {
	names []string // of the first three shards
	count int
}

// groups holds the groups of one problem. The key is what differs between their
// remedies, such as the names of the brokers to start.
type groups map[string]*group

func (g groups) add(key, name string) {
	if g[key] == nil {
		g[key] = &group{}
	}
	g[key].count++
	if len(g[key].names) < 3 {
		g[key].names = append(g[key].names, name)
	}
}

func (g *group) String() string {
	s := strings.Join(g.names, ", ")
	if more := g.count - len(g.names); more > 0 {
		s += fmt.Sprintf(" and %d more", more)
	}
	return s
}

// shards reports the problems of shards, grouped by remedy, so that a dead node with ten thousand
// shards does not cause ten thousand lines.
func (x *examiner) shards() {
	offline, waiting, lost, stranded, under, leaderSilent, unfinished := groups{}, groups{}, groups{}, groups{}, groups{}, groups{}, groups{}
	alone := groups{}
	for _, name := range x.v.Meta.AllNames() {
		s := x.v.Meta.StreamByName(name)
		for _, shard := range s.Shards {
			isOffline := metadata.IsOffline(shard)
			if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING || !isOffline && (len(shard.Replicas) == 0 || !metadata.IsListed(shard)) {
				continue
			}
			if x.h.Shards.Total++; isOffline {
				x.h.Shards.Offline++
			}
			name := x.v.shardTitle(shard)
			p, leader, live := x.placeOf(shard), metadata.LeaderNode(shard), metadata.LiveInSync(shard, x.live)
			switch {
			case metadata.AwaitsCopy(shard):
				unfinished.add("finish the recovery: "+RecoverCommand(x.fencedNodes()), name)
				continue
			case !metadata.IsFormed(shard): // a recovery has opened the shard
				unfinished.add("start a second broker, with an empty data directory if its disk is lost", name)
				continue
			case lacksShare(shard): // see shares
				continue
			case isOffline && len(p.electable) == 0:
				lost.add(strings.Join(p.inSync, ", "), name)
			case isOffline && shard.Spare > 0:
				alone.add(x.secondCopy(shard, p.electable), name)
			case isOffline:
				offline.add(strings.Join(p.electable, ", "), name)
			case !x.answers[leader]:
				leaderSilent.add(leader, name)
			}
			if metadata.Stranded(shard) {
				x.h.Shards.BelowMinInSync++
				do := "split each of them, or merge it with a neighbour: the new shards accept puts at once"
				if metadata.IsLedger(s.Stream) {
					do = "start or add a broker: calls continue once the ledger has a second replica"
				}
				stranded.add(do, name)
			} else if leader != "" && live < int(shard.MinInSync) {
				x.h.Shards.BelowMinInSync++
				waiting.add(someOf(min(int(shard.MinInSync)-live, len(p.silent)), p.silent), name)
			}
			if metadata.IsUnderReplicated(shard, x.live) {
				x.h.Shards.UnderReplicated++
				do := "nothing: the cluster repairs it by itself, see who is catching up"
				if x.liveNodes() < int(shard.ReplicationFactor) {
					do = fmt.Sprintf("start or add brokers: each shard needs %d, and only %d %s up", shard.ReplicationFactor, x.liveNodes(), choose(x.liveNodes(), "is", "are"))
				} else if i := slices.IndexFunc(shard.Replicas, func(r *pb.Replica) bool { return x.v.Nodes[r.NodeId].isFull() }); i >= 0 {
					do = "free disk space on broker " + shard.Replicas[i].NodeId + "; then its replicas catch up"
				} else if down := x.downHolders(shard); len(down) > 0 {
					do = "start " + someOf(len(down), down)
					if !slices.ContainsFunc(down, func(node string) bool { return x.brokers[node].GetMaintenance() }) {
						do += "; otherwise other brokers copy the missing replicas after --replace-after (default: 10 minutes)"
					}
				}
				if len(p.electable) > 0 && (!isOffline || len(p.electable) > int(shard.Spare)) { // otherwise there is nothing to copy from
					under.add(do, name)
				}
			}
		}
	}
	for _, do := range sortedKeys(unfinished) {
		t := unfinished[do]
		x.find(Critical, do, "%s %s offline since the cluster's recovery: %s", text.Plural(t.count, "shard"), choose(t.count, "is", "are"), t)
	}
	for _, key := range sortedKeys(offline) {
		t := offline[key]
		do := "start any of these brokers, whose disks have all of its records: " + key
		if !strings.Contains(key, ",") {
			do = "start broker " + key + ": only its disk has all of its records"
		}
		x.find(Critical, do, "%s %s offline, puts and reads of %s fail: %s", text.Plural(t.count, "shard"), choose(t.count, "is", "are"), choose(t.count, "it", "them"), t)
	}
	for _, do := range sortedKeys(alone) {
		t := alone[do]
		x.find(Critical, do, "%s %s offline, because with --acknowledge two, one copy alone may lack acknowledged records: %s",
			text.Plural(t.count, "shard"), choose(t.count, "is", "are"), t)
	}
	for _, key := range sortedKeys(lost) {
		t := lost[key]
		x.find(Critical, "bring back the disks of "+key+", or see what can be saved with: shardstream cluster recover",
			"%s %s offline, and no copy is sound: %s", text.Plural(t.count, "shard"), choose(t.count, "is", "are"), t)
	}
	for _, key := range sortedKeys(waiting) {
		t := waiting[key]
		do := "start " + key
		if key == "" {
			do = "add a broker, or wait until a replica has caught up"
		}
		x.find(Critical, do, "puts to %s wait, because too few of the in-sync replicas are up: %s", text.Plural(t.count, "shard"), t)
	}
	for _, do := range sortedKeys(stranded) {
		t := stranded[do]
		x.find(Critical, do,
			"%s %s no puts, because only one broker has the records, and others can't copy a shard with records missing: %s",
			text.Plural(t.count, "shard"), choose(t.count, "accepts", "accept"), t)
	}
	for _, key := range sortedKeys(leaderSilent) {
		t := leaderSilent[key]
		do := "wait some seconds: another broker takes over"
		if x.noMajority {
			do = "start voters until the metadata has a majority, or start broker " + key
		}
		x.find(Critical, do, "the leader of %s, broker %s, does not answer: %s", text.Plural(t.count, "shard"), key, t)
	}
	for _, do := range sortedKeys(under) {
		t := under[do]
		x.find(Warning, do, "%s %s fewer in-sync replicas than wanted: %s", text.Plural(t.count, "shard"), choose(t.count, "has", "have"), t)
	}
}

func (x *examiner) fencedNodes() (nodes []string) {
	for _, b := range x.v.Meta.Brokers {
		if b.State == pb.BrokerState_BROKER_STATE_FENCED {
			nodes = append(nodes, b.NodeId)
		}
	}
	return nodes
}

// downHolders returns the sorted nodes that have a replica of the shard and do not answer.
func (x *examiner) downHolders(shard *pb.Shard) (nodes []string) {
	for _, r := range shard.Replicas {
		if !x.answers[r.NodeId] {
			nodes = append(nodes, r.NodeId)
		}
	}
	slices.Sort(nodes)
	return nodes
}

func (x *examiner) liveNodes() (n int) {
	for _, live := range x.live {
		if live {
			n++
		}
	}
	return n
}

// shardPlace has the nodes of a shard's in-sync set, sorted by name.
type shardPlace struct {
	inSync    []string
	electable []string // nodes with a sound copy
	silent    []string // nodes that are not live or have lost their disk
}

func (x *examiner) placeOf(shard *pb.Shard) (p shardPlace) {
	for _, r := range shard.Replicas {
		if !slices.Contains(shard.InSync, r.Id) {
			continue
		}
		p.inSync = append(p.inSync, r.NodeId)
		if r.State == pb.ReplicaState_REPLICA_STATE_CREATED {
			p.electable = append(p.electable, r.NodeId)
		}
		if !x.live[r.NodeId] || r.State == pb.ReplicaState_REPLICA_STATE_LOST {
			p.silent = append(p.silent, r.NodeId)
		}
	}
	slices.Sort(p.inSync)
	slices.Sort(p.electable)
	slices.Sort(p.silent)
	return p
}

// barred reports replicas that left the in-sync set because they stalled, and until
// when their leaders keep them out.
func (x *examiner) barred() {
	barred, until := groups{}, make(map[string]time.Duration)
	leaders := x.v.Leaders()
	for _, name := range x.v.Meta.AllNames() {
		s := x.v.Meta.StreamByName(name)
		for _, shard := range s.Shards {
			for _, f := range leaders[shard.Leader].GetFollowers() {
				if f.BarredMs > 0 && !slices.Contains(shard.InSync, f.ReplicaId) {
					barred.add(f.NodeId, x.v.shardTitle(shard))
					until[f.NodeId] = max(until[f.NodeId], time.Duration(f.BarredMs)*time.Millisecond)
				}
			}
		}
	}
	for _, node := range sortedKeys(barred) {
		t, cause := barred[node], "puts had to wait for broker "+node
		if n := x.v.Nodes[node]; n != nil && n.Status.GetAcknowledgeTwo() {
			cause = "broker " + node + " fell behind"
		}
		x.find(Warning, "look at its disk and its network; it returns earlier if puts need it",
			"%s: leaders keep %s of it out of the in-sync sets until %s: %s",
			cause, text.Plural(t.count, "replica"), time.Now().Add(until[node]).UTC().Format("15:04:05 UTC"), t)
	}
}

// progress reports replicas that are catching up or damaged, and a rebalance in progress.
func (x *examiner) progress() {
	behind := make(map[string]*CatchUp)
	damaged := make(map[string]int)
	for _, node := range sortedKeys(x.v.Nodes) {
		for _, r := range x.v.Nodes[node].Status.GetReplicas() {
			if r.Damaged {
				damaged[node]++
			}
			for _, f := range r.Followers {
				if !f.CatchingUp {
					continue
				}
				c := behind[f.NodeId]
				if c == nil {
					c = &CatchUp{Node: f.NodeId}
					behind[f.NodeId] = c
				}
				c.Replicas++
				c.Remaining += f.RemainingBytes
				c.Total += f.TotalBytes
			}
		}
	}
	for _, node := range sortedKeys(behind) {
		c := behind[node]
		x.h.CatchUp = append(x.h.CatchUp, *c)
		x.find(Note, "", "broker %s is catching up: %s, %s of %s left", node, text.Plural(c.Replicas, "replica"), text.Bytes(c.Remaining), text.Bytes(c.Total))
	}
	if m := Rebalance(x.v); !m.Done {
		x.find(Note, "", "replicas are being rebalanced: %s", m)
	}
	for _, node := range sortedKeys(damaged) {
		do := "nothing: sound copies on other brokers replace them"
		if len(x.v.Meta.Brokers) == 1 {
			do = "see shardstream cluster recover --broker " + x.brokers[node].GetGrpcAddress()
		}
		x.find(Warning, do,
			"broker %s has stored records that failed their checksums, in %s", node, text.Plural(damaged[node], "replica"))
	}
}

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
