package health

import (
	"slices"
	"strings"

	"shardstream/internal/text"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

// raft checks that the metadata can change. If it can't, no shard fails over, no stream is created
// and no node joins.
//
// It sorts the voters that can't vote into three lists. silent has all of them. lost has those whose disk is gone, and startable
// has the others, which an operator can bring back by starting them.
func (x *examiner) raft() {
	raft := x.v.Raft()
	servers := make(map[string]int)
	for _, s := range raft.Servers {
		servers[s.NodeId]++
	}
	voters := raft.Voters
	var silent, lost []string
	for _, node := range voters {
		switch {
		case servers[node] > 1:
			// A node that lost its disk rejoins raft as a new server (I18). Its old server never votes again.
			servers[node]--
			silent, lost = append(silent, node), append(lost, node)
		case !x.answers[node]:
			silent = append(silent, node)
		}
	}
	if raft.Wait != "" {
		x.find(Note, "", "a change of the metadata's voters waits: %s", raft.Wait)
	}
	if len(lost) > 0 {
		x.find(Warning, "nothing: another voter takes its place within about a minute",
			"the disk of %s is gone, and with it a voter of the metadata", strings.Join(lost, ", "))
	}
	startable := slices.DeleteFunc(slices.Clone(silent), func(n string) bool { return slices.Contains(lost, n) })
	need := len(voters)/2 + 1
	answering := len(voters) - len(silent)
	switch {
	case !slices.ContainsFunc(x.v.Meta.Brokers, func(b *pb.Broker) bool { return x.answers[b.NodeId] }):
		x.noQuorum = true
		x.find(Critical, "start the brokers; if they run, check the network between them and this machine", "no broker responds")
	case len(voters) == 0:
	case answering < need:
		x.noQuorum = true
		do := "start " + someOf(min(need-answering, len(startable)), startable)
		if len(startable) < need-answering {
			do = "bring back the lost disk of " + strings.Join(lost, ", ")
		}
		do += "; only if the disks are permanently lost, continue from the disks that are left: " + RecoverCommand(startable)
		x.find(Critical, do,
			"the metadata has no quorum: %d of %d voters respond, %d are needed; nothing fails over and no stream can be changed until then", answering, len(voters), need)
	case raft.Leader == "" || !x.answers[raft.Leader]:
		x.find(Critical, "wait a few seconds; if this lasts, check the voters' logs: "+strings.Join(voters, ", "),
			"the metadata has no leader: one is being elected")
	case len(voters) < x.wantedVoters():
		x.find(Warning, "nothing: another broker becomes a voter about a minute after it is healthy",
			"the metadata has %s, and should have %d", text.Plural(len(voters), "voter"), x.wantedVoters())
	case len(silent) > len(lost) && answering == need:
		x.find(Warning, "stop no other broker until you have started or replaced "+someOf(len(startable), startable), "%s %s %s not respond, and one more failure loses the Raft quorum",
			choose(len(silent), "voter", "voters"), strings.Join(silent, ", "), choose(len(silent), "does", "do"))
	}
}

// hasLeaderAndQuorum reports whether the Raft leader and a quorum of the voters respond. Otherwise the metadata may be stale.
func (v *View) hasLeaderAndQuorum() bool {
	isDown := func(node string) bool { return v.Nodes[node] == nil || !v.Nodes[node].Responds() }
	raft := v.Raft()
	responding := slices.DeleteFunc(slices.Clone(raft.Voters), isDown)
	return !isDown(raft.Leader) && 2*len(responding) > len(raft.Voters)
}

// wantedVoters returns how many voters the cluster should have.
func (x *examiner) wantedVoters() int {
	brokers, draining := x.v.Brokers(), 0
	for _, b := range brokers {
		if b.Draining {
			draining++
		}
	}
	return placement.WantedVoters(len(brokers)-draining, draining)
}
