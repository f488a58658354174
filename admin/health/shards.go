package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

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

// shardProblems holds the groups of shards for each problem.
type shardProblems struct {
	unfinished      groups // offline since the cluster's recovery; by remedy
	offline         groups // by the brokers that could lead
	alone           groups // offline until a second copy is back; by remedy
	lost            groups // offline without an intact copy; by the in-sync brokers
	waiting         groups // too few in-sync replicas are up; by the brokers to start
	stalled         groups // the leader keeps clients waiting; by remedy
	stranded        groups // the only copy lacks records, so no follower can copy it; by remedy
	leaderSilent    groups // by the unresponsive leader
	underReplicated groups // by remedy

	irreplaceable map[string]bool // unresponsive leaders of a shard that no other broker can take over
}

func newShardProblems() *shardProblems {
	return &shardProblems{
		unfinished: groups{}, offline: groups{}, alone: groups{}, lost: groups{},
		waiting: groups{}, stalled: groups{}, stranded: groups{}, leaderSilent: groups{}, underReplicated: groups{},
		irreplaceable: make(map[string]bool),
	}
}

// shards reports the problems of shards, grouped by remedy, so that a dead node with ten thousand
// shards does not cause ten thousand lines.
func (x *examiner) shards() {
	problems := x.collectShardProblems()
	x.reportOfflineShards(problems)
	x.reportBlockedPuts(problems)
	x.reportUnresponsiveLeaders(problems)
	x.reportUnderReplication(problems)
}

// collectShardProblems examines each shard, and counts it in the report.
func (x *examiner) collectShardProblems() *shardProblems {
	problems := newShardProblems()
	leaders, stalls := x.v.Leaders(), x.stalls()
	for shard := range x.v.shards {
		isOffline := metadata.IsOffline(shard)
		if !isOffline && (len(shard.Replicas) == 0 || !metadata.IsListed(shard)) {
			continue
		}
		x.h.Shards.Total++
		if isOffline {
			x.h.Shards.Offline++
		}
		title := x.v.shardTitle(shard)
		switch {
		case metadata.AwaitsCopy(shard):
			problems.unfinished.add("start every broker that still has its disk, and finish the recovery: "+RecoverCommand(nil), title)
		case !metadata.IsFormed(shard): // a recovery has opened the shard
			problems.unfinished.add("start a second broker, with an empty data directory if its disk is lost", title)
		case lacksShare(shard): // see shares
		default:
			examined := examinedShard{shard: shard, title: title, place: x.placeOf(shard)}
			x.checkShardLeader(problems, examined)
			x.checkShardPuts(problems, examined, stalls[shard.Leader])
			x.checkShardReplication(problems, examined, leaders[shard.Leader])
		}
	}
	return problems
}

// An examinedShard holds what each check of a shard needs.
type examinedShard struct {
	shard *pb.Shard
	title string
	place shardPlace
}

// checkShardLeader notes a shard that is offline, or whose leader is unresponsive.
func (x *examiner) checkShardLeader(problems *shardProblems, e examinedShard) {
	isOffline, leader := metadata.IsOffline(e.shard), metadata.LeaderNode(e.shard)
	switch {
	case isOffline && len(e.place.electable) == 0:
		problems.lost.add(strings.Join(e.place.inSync, ", "), e.title)
	case isOffline && e.shard.Spare > 0:
		problems.alone.add(x.secondCopy(e.shard, e.place.electable), e.title)
	case isOffline:
		problems.offline.add(strings.Join(e.place.electable, ", "), e.title)
	case !x.answers[leader]:
		problems.leaderSilent.add(leader, e.title)
		if metadata.LiveInSync(e.shard, x.live) <= int(e.shard.Spare) {
			problems.irreplaceable[leader] = true
		}
	}
}

// checkShardPuts notes a shard whose puts wait or fail. stall is its leader's report of a stall, or nil.
func (x *examiner) checkShardPuts(problems *shardProblems, e examinedShard, stall *pb.ReplicaStatus) {
	missing := int(e.shard.MinInSync) - metadata.LiveInSync(e.shard, x.live)
	switch {
	case metadata.Stranded(e.shard):
		x.h.Shards.BelowMinInSync++
		do := "split each of them, or merge it with a neighbour: the new shards accept puts at once"
		if metadata.IsLedger(x.v.Meta.Stream(e.shard.StreamId).Stream) {
			do = "start or add a broker: calls continue once the ledger has a second replica"
		}
		problems.stranded.add(do, e.title)
	case metadata.LeaderNode(e.shard) != "" && missing > 0:
		x.h.Shards.BelowMinInSync++
		problems.waiting.add(someOf(min(missing, len(e.place.silent)), e.place.silent), e.title)
	case stall != nil && stall.Epoch == e.shard.Epoch:
		problems.stalled.add(x.stallRemedy(e.shard, stall), e.title)
	}
}

// checkShardReplication notes an under-replicated shard. leader is its leader's report, or nil.
func (x *examiner) checkShardReplication(problems *shardProblems, e examinedShard, leader *pb.ReplicaStatus) {
	if !metadata.IsUnderReplicated(e.shard, x.live) {
		return
	}
	x.h.Shards.UnderReplicated++
	do := cmp.Or(x.obstacle(e.shard, leader), "nothing: the cluster repairs it automatically; see which broker is catching up")
	sources := len(e.place.electable)
	if sources > 0 && (!metadata.IsOffline(e.shard) || sources > int(e.shard.Spare)) { // otherwise there is nothing to copy from
		problems.underReplicated.add(do, e.title)
	}
}

func (x *examiner) reportOfflineShards(problems *shardProblems) {
	for do, t := range sorted(problems.unfinished) {
		x.find(Critical, do, "%s %s offline since the cluster's recovery: %s", text.Plural(t.count, "shard"), choose(t.count, "is", "are"), t)
	}
	for key, t := range sorted(problems.offline) {
		do := "start any of these brokers, whose disks have all of its records: " + key
		if !strings.Contains(key, ",") {
			do = "start broker " + key + ": only its disk has all of its records"
		}
		x.find(Critical, do, "%s %s offline, puts and reads of %s fail: %s", text.Plural(t.count, "shard"), choose(t.count, "is", "are"), choose(t.count, "it", "them"), t)
	}
	for do, t := range sorted(problems.alone) {
		x.find(Critical, do, "%s %s offline, because with --acknowledge two, one copy alone may lack acknowledged records: %s",
			text.Plural(t.count, "shard"), choose(t.count, "is", "are"), t)
	}
	for key, t := range sorted(problems.lost) {
		x.find(Critical, "bring back the disks of "+key+", or see what can be saved with: shardstream cluster recover",
			"%s %s offline, and no copy is intact: %s", text.Plural(t.count, "shard"), choose(t.count, "is", "are"), t)
	}
}

func (x *examiner) reportBlockedPuts(problems *shardProblems) {
	for key, t := range sorted(problems.waiting) {
		do := "start " + key
		if key == "" {
			do = "add a broker, or wait until a replica has caught up"
		}
		x.find(Critical, do, "puts to %s wait, because too few of the in-sync replicas are up: %s", text.Plural(t.count, "shard"), t)
	}
	for do, t := range sorted(problems.stalled) {
		x.find(Critical, do, "puts to %s wait, and reads may too, although the leader runs: %s", text.Plural(t.count, "shard"), t)
	}
	for do, t := range sorted(problems.stranded) {
		x.find(Critical, do,
			"%s %s no puts, because only one broker has the records, and others can't copy a shard with records missing: %s",
			text.Plural(t.count, "shard"), choose(t.count, "accepts", "accept"), t)
	}
}

func (x *examiner) reportUnresponsiveLeaders(problems *shardProblems) {
	for key, t := range sorted(problems.leaderSilent) {
		do := "wait a few seconds: another broker takes over"
		if x.noQuorum {
			do = "start voters until the metadata has a quorum, or start broker " + key
		} else if problems.irreplaceable[key] {
			do = "start broker " + key
		}
		x.find(Critical, do, "the leader of %s, broker %s, does not respond: %s", text.Plural(t.count, "shard"), key, t)
	}
}

func (x *examiner) reportUnderReplication(problems *shardProblems) {
	for do, t := range sorted(problems.underReplicated) {
		x.find(Warning, do, "%s %s fewer in-sync replicas than wanted: %s", text.Plural(t.count, "shard"), choose(t.count, "has", "have"), t)
	}
}

// stalls returns the reports of the elected replicas that have kept clients waiting for a long time, by replica id.
func (x *examiner) stalls() map[uint64]*pb.ReplicaStatus {
	reports := make(map[uint64]*pb.ReplicaStatus)
	for _, n := range x.v.Nodes {
		for _, r := range n.Status.GetReplicas() {
			if r.StalledMs > 0 {
				reports[r.GetReplica().GetReplicaId()] = r
			}
		}
	}
	return reports
}

func (x *examiner) stallRemedy(shard *pb.Shard, leader *pb.ReplicaStatus) string {
	if x.noQuorum {
		return "start voters until the metadata has a quorum"
	}
	var awaited []string
	for _, f := range leader.Followers {
		if slices.Contains(shard.InSync, f.ReplicaId) && (!f.Attached || f.DurableEnd < leader.DurableEnd) {
			awaited = append(awaited, f.NodeId)
		}
	}
	do := "check the log and the disk of the leader, broker " + metadata.LeaderNode(shard)
	if slices.Sort(awaited); len(awaited) > 0 {
		do += "; it waits for " + strings.Join(awaited, ", ") + ", so check the disks there, and the network in between"
	}
	return do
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
	for shard := range x.v.shards {
		for _, f := range leaders[shard.Leader].GetFollowers() {
			if f.BarredMs > 0 && !slices.Contains(shard.InSync, f.ReplicaId) {
				barred.add(f.NodeId, x.v.shardTitle(shard))
				until[f.NodeId] = max(until[f.NodeId], time.Duration(f.BarredMs)*time.Millisecond)
			}
		}
	}
	for node, t := range sorted(barred) {
		cause := "puts had to wait for broker " + node
		if n := x.v.Nodes[node]; n != nil && n.Status.GetAcknowledgeTwo() {
			cause = "broker " + node + " fell behind"
		}
		x.find(Warning, "check its disk and its network; it returns earlier if puts need it",
			"%s: leaders keep %s of it out of the in-sync sets until %s: %s",
			cause, text.Plural(t.count, "replica"), time.Now().Add(until[node]).UTC().Format("15:04:05 UTC"), t)
	}
}

// progress reports replicas that are catching up or damaged, and a rebalance in progress.
func (x *examiner) progress() {
	behind := make(map[string]*CatchUp)
	corrupt, corruptIDs := make(map[string][]*pb.ReplicaRef), make(map[uint64]bool)
	for node, n := range sorted(x.v.Nodes) {
		status := n.Status
		for _, r := range slices.Concat(status.GetReplicas(), status.GetOnDisk()) {
			if r.Damaged {
				corrupt[node] = append(corrupt[node], r.Replica)
				corruptIDs[r.Replica.GetReplicaId()] = true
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
	for node, c := range sorted(behind) {
		x.h.CatchUp = append(x.h.CatchUp, *c)
		if x.growingLags[node] != nil {
			continue // see fallingBehind
		}
		x.find(Note, "", "broker %s is catching up: %s, %s of %s left", node, text.Plural(c.Replicas, "replica"), text.Bytes(c.Remaining), text.Bytes(c.Total))
	}
	if m := Rebalance(x.v); !m.Done {
		x.find(Note, "", "replicas are being rebalanced: %s", m)
	}
	for node, refs := range sorted(corrupt) {
		remedies := make(map[string]int)
		for _, ref := range refs {
			remedies[x.replacement(node, ref, corruptIDs)]++
		}
		for do, replicas := range sorted(remedies) {
			x.find(Warning, do, "broker %s has stored records that are unreadable or failed their checksums, in %s", node, text.Plural(replicas, "replica"))
		}
	}
}
