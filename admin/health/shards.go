package health

import (
	"cmp"
	"fmt"
	"maps"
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

// groups holds groups of shards by what differs between their findings, such as a broker's name.
type groups[K comparable] map[K]*group

func (g groups[K]) add(key K, name string) {
	if g[key] == nil {
		g[key] = &group{}
	}
	g[key].count++
	if len(g[key].names) < 3 {
		g[key].names = append(g[key].names, name)
	}
}

// subject returns the number of shards and the form of a verb that fits it.
func (g *group) subject(singular, plural string) string {
	return text.Plural(g.count, "shard") + " " + choose(g.count, singular, plural)
}

func (g *group) String() string {
	s := strings.Join(g.names, ", ")
	if more := g.count - len(g.names); more > 0 {
		s += fmt.Sprintf(" and %d more", more)
	}
	return s
}

// A shardProblem is a reason for a finding about shards. The findings appear in this order.
type shardProblem int

const (
	unfinished shardProblem = iota // offline since the cluster's recovery
	offline
	lacksSecondCopy
	noIntactCopy
	tooFewInSync
	stalled
	stranded
	leaderUnresponsive
	underReplicated
)

// A shardFinding is what the shards of a group have in common.
type shardFinding struct {
	problem shardProblem
	leader  string // only for leaderUnresponsive
	remedy  string
}

func (f shardFinding) describe(g *group) (Severity, string) {
	switch f.problem {
	case unfinished:
		return Critical, g.subject("is", "are") + " offline since the cluster's recovery"
	case offline:
		return Critical, g.subject("is", "are") + " offline, puts and reads of " + choose(g.count, "it", "them") + " fail"
	case lacksSecondCopy:
		return Critical, g.subject("is", "are") + " offline, because with --acknowledge two, one copy alone may lack acknowledged records"
	case noIntactCopy:
		return Critical, g.subject("is", "are") + " offline, and no copy is intact"
	case tooFewInSync:
		return Critical, "puts to " + text.Plural(g.count, "shard") + " wait, because too few of the in-sync replicas are up"
	case stalled:
		return Critical, "puts to " + text.Plural(g.count, "shard") + " wait, and reads may too, although the leader runs"
	case stranded:
		return Critical, g.subject("accepts", "accept") +
			" no puts, because only one broker has the records, and others can't copy a shard with records missing"
	case leaderUnresponsive:
		return Critical, "the leader of " + text.Plural(g.count, "shard") + ", broker " + f.leader + ", does not respond"
	}
	return Warning, g.subject("has", "have") + " fewer in-sync replicas than wanted"
}

// shards reports the problems of shards, grouped by remedy, so that a dead node with ten thousand
// shards does not cause ten thousand lines.
func (x *examiner) shards() {
	found := groups[shardFinding]{}
	leaders, stalls := x.v.Leaders(), x.v.replicaReports(func(r *pb.ReplicaStatus) bool { return r.StalledMs > 0 })
	for shard := range x.v.shards {
		if metadata.IsOffline(shard) {
			x.h.Shards.Offline++
		} else if len(shard.Replicas) == 0 || !metadata.IsListed(shard) {
			continue
		}
		x.h.Shards.Total++

		note := func(p shardProblem, remedy string) {
			f := shardFinding{problem: p, remedy: remedy}
			if p == leaderUnresponsive {
				f.leader = metadata.LeaderNode(shard)
			}
			found.add(f, x.v.shardTitle(shard))
		}
		switch {
		case metadata.AwaitsCopy(shard):
			note(unfinished, "start every broker that still has its disk, and finish the recovery: "+RecoverCommand(nil))
		case !metadata.IsFormed(shard): // a recovery has opened the shard
			note(unfinished, "start a second broker, with an empty data directory if its disk is lost")
		case lacksShare(shard): // see shares
		default:
			x.checkShardLeader(shard, note)
			x.checkShardPuts(shard, stalls[shard.Leader], note)
			x.checkShardReplication(shard, leaders[shard.Leader], note)
		}
	}
	for _, f := range slices.SortedFunc(maps.Keys(found), func(a, b shardFinding) int {
		return cmp.Or(cmp.Compare(a.problem, b.problem), cmp.Compare(a.leader, b.leader), cmp.Compare(a.remedy, b.remedy))
	}) {
		severity, what := f.describe(found[f])
		x.find(severity, f.remedy, "%s: %s", what, found[f])
	}
}

// checkShardLeader notes a shard that is offline, or whose leader is unresponsive.
func (x *examiner) checkShardLeader(shard *pb.Shard, note func(shardProblem, string)) {
	if metadata.IsOffline(shard) {
		note(x.whyOffline(shard))
		return
	}
	switch leader := metadata.LeaderNode(shard); {
	case x.answers[leader]:
	case x.noQuorum:
		note(leaderUnresponsive, "start voters until the metadata has a quorum, or start broker "+leader)
	case metadata.LiveInSync(shard, x.live) <= int(shard.Spare): // no other broker can take over
		note(leaderUnresponsive, "start broker "+leader)
	default:
		note(leaderUnresponsive, "wait a few seconds: another broker takes over")
	}
}

func (x *examiner) whyOffline(shard *pb.Shard) (_ shardProblem, remedy string) {
	switch electable := inSyncNodes(shard, isCreated); {
	case len(electable) == 0:
		all := inSyncNodes(shard, func(*pb.Replica) bool { return true })
		return noIntactCopy, "bring back the disks of " + strings.Join(all, ", ") + ", or see what can be saved with: shardstream cluster recover"
	case shard.Spare > 0:
		return lacksSecondCopy, x.secondCopy(shard, electable)
	case len(electable) == 1:
		return offline, "start broker " + electable[0] + ": only its disk has all of its records"
	default:
		return offline, "start any of these brokers, whose disks have all of its records: " + strings.Join(electable, ", ")
	}
}

// checkShardPuts notes a shard whose puts wait or fail. stall is its leader's report of a stall, or nil.
func (x *examiner) checkShardPuts(shard *pb.Shard, stall *pb.ReplicaStatus, note func(shardProblem, string)) {
	missing := int(shard.MinInSync) - metadata.LiveInSync(shard, x.live)
	switch {
	case metadata.Stranded(shard):
		x.h.Shards.BelowMinInSync++
		do := "split each of them, or merge it with a neighbour: the new shards accept puts at once"
		if metadata.IsLedger(x.v.Meta.Stream(shard.StreamId).Stream) {
			do = "start or add a broker: calls continue once the ledger has a second replica"
		}
		note(stranded, do)
	case metadata.LeaderNode(shard) != "" && missing > 0:
		x.h.Shards.BelowMinInSync++
		do := "add a broker, or wait until a replica has caught up"
		down := inSyncNodes(shard, func(r *pb.Replica) bool { return !x.live[r.NodeId] || r.State == pb.ReplicaState_REPLICA_STATE_LOST })
		if len(down) > 0 {
			do = "start " + someOf(min(missing, len(down)), down)
		}
		note(tooFewInSync, do)
	case stall != nil && stall.Epoch == shard.Epoch:
		note(stalled, x.stallRemedy(shard, stall))
	}
}

// checkShardReplication notes an under-replicated shard. leader is its leader's report, or nil.
func (x *examiner) checkShardReplication(shard *pb.Shard, leader *pb.ReplicaStatus, note func(shardProblem, string)) {
	if !metadata.IsUnderReplicated(shard, x.live) {
		return
	}
	x.h.Shards.UnderReplicated++
	sources := len(inSyncNodes(shard, isCreated))
	if sources > 0 && (!metadata.IsOffline(shard) || sources > int(shard.Spare)) { // otherwise there is nothing to copy from
		note(underReplicated, cmp.Or(x.obstacle(shard, leader), "nothing: the cluster repairs it automatically; see which broker is catching up"))
	}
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
	slices.Sort(awaited)
	if len(awaited) > 0 {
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

// inSyncNodes returns the sorted nodes of those in-sync replicas that match.
func inSyncNodes(shard *pb.Shard, matches func(*pb.Replica) bool) (nodes []string) {
	for _, r := range shard.Replicas {
		if slices.Contains(shard.InSync, r.Id) && matches(r) {
			nodes = append(nodes, r.NodeId)
		}
	}
	slices.Sort(nodes)
	return nodes
}

func isCreated(r *pb.Replica) bool { return r.State == pb.ReplicaState_REPLICA_STATE_CREATED }

// barred reports replicas that left the in-sync set because they stalled, and until
// when their leaders keep them out.
func (x *examiner) barred() {
	barred, until := groups[string]{}, make(map[string]time.Duration)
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
		x.find(Warning, "check its disk and its network; it returns earlier if puts need it",
			"broker %s fell behind: leaders keep %s of it out of the in-sync sets until %s: %s",
			node, text.Plural(t.count, "replica"), time.Now().Add(until[node]).UTC().Format("15:04:05 UTC"), t)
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
				c := cmp.Or(behind[f.NodeId], &CatchUp{Node: f.NodeId})
				behind[f.NodeId] = c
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
