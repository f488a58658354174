package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"shardstream/stream"
)

// Member is a server of the metadata's raft.
type Member struct {
	ID       string // id of the raft server
	Node     stream.NodeID
	Zone     string
	Voter    bool
	Leader   bool // is the raft leader
	Alive    bool // answers now
	Well     bool // has been alive for long enough to get a vote
	Dead     bool // has been silent for long enough to be replaced as a voter
	Draining bool // should vote only if there are too few others
	Removed  bool // was removed from the cluster; its disk may be deleted at any time
}

// VoterChange is the next step towards the voters that a cluster should have. At
// most one of Promote, Demote, Remove and Transfer is set.
type VoterChange struct {
	Promote, Demote, Remove string // ids of raft servers
	Transfer                bool   // the raft leader should first hand over to another voter
	Waits                   string // the step that waits, and its reason; "" if none waits
}

// WantedVoters returns how many brokers should vote. The number is odd, because four voters survive
// no more failures than three. Brokers that are being drained count only while fewer than three
// others stay, because the operator may cancel the drain.
func WantedVoters(staying, draining int) int {
	n := staying
	if n < 3 {
		n += draining
	}
	switch {
	case n >= 5:
		return 5
	case n >= 3:
		return 3
	}
	return 1
}

// spare returns how many living voters can die before the others are no longer a
// majority. It is negative if the living voters are not a majority now. Removed voters
// count as dead, because the operator may have deleted their disks.
func spare(members []Member) int {
	voters, alive := 0, 0
	for _, m := range members {
		if m.Voter {
			voters++
			if m.Alive && !m.Removed {
				alive++
			}
		}
	}
	return alive - (voters/2 + 1)
}

// allowed reports whether a change of raft's voters is safe. After the change, the
// living voters must be a majority even if one more node dies. If fewer than three
// brokers stay, or if the cluster could not survive a death before the change either,
// it is enough that the living voters are a majority now.
func allowed(before, after []Member) bool {
	staying, _ := brokers(after)
	need := 1
	if staying < 3 {
		need = 0
	}
	return spare(after) >= min(need, max(0, spare(before)))
}

// brokers returns how many members stay, and how many are being drained.
func brokers(members []Member) (staying, draining int) {
	for _, m := range members {
		switch {
		case m.Removed:
		case m.Draining:
			draining++
		default:
			staying++
		}
	}
	return staying, draining
}

// RemovalWaits returns what must happen before the operator may remove a node from the
// cluster, "" if the operator may remove it now. After the removal, the operator may
// stop the node and delete its disk at any time.
func RemovalWaits(members []Member, node stream.NodeID) string {
	after, votes := slices.Clone(members), false
	for i := range after {
		if after[i].Node == node {
			after[i].Removed, votes = true, votes || after[i].Voter
		}
	}
	if !votes || allowed(members, after) {
		return ""
	}
	return waitsFor(members)
}

// waitsFor returns what must happen before one more voter may lose its vote.
func waitsFor(members []Member) string {
	var silent, joining, leaving []string
	for _, m := range members {
		switch {
		case m.Removed || m.Draining:
			if m.Voter {
				leaving = append(leaving, string(m.Node))
			}
		case !m.Alive:
			silent = append(silent, string(m.Node))
		case !m.Voter:
			joining = append(joining, string(m.Node))
		}
	}
	switch {
	case len(joining) > 0:
		return names(joining) + " to get a vote"
	case len(silent) > 0:
		return names(silent) + " to respond: start it, or remove it too"
	}
	if len(leaving) > 0 {
		return "another broker to take over the vote of " + names(leaving)
	}
	return "another broker to join"
}

func names(nodes []string) string {
	slices.Sort(nodes)
	return strings.Join(slices.Compact(nodes), ", ")
}

// Voters returns the next change towards the wanted voters: enough of them, spread over the zones,
// and none dead or draining. Unless there are too many voters, a dead or draining voter keeps its
// vote until another member has been promoted, because fewer voters would survive fewer failures.
//
// The steps are, by priority: remove a member that has left the cluster; demote a surplus voter, if allowed; promote a member if
// too few voters stay; promote a member to balance the zones. The raft leader first transfers its leadership instead of being
// removed or demoted.
func Voters(members []Member) VoterChange {
	members = slices.SortedFunc(slices.Values(members), func(x, y Member) int { return cmp.Compare(x.ID, y.ID) })
	v := sortVoters(members)
	for _, m := range members {
		switch {
		case m.Removed && !m.Leader:
			return VoterChange{Remove: m.ID}
		case m.Removed && v.hasSuccessor():
			return VoterChange{Transfer: true}
		}
	}
	waits := ""
	if v.all() > v.wanted {
		surplus := v.surplus()
		switch after := without(members, surplus.ID); {
		case surplus.ID == "":
		case !allowed(members, after):
			waits = fmt.Sprintf("%s keeps its vote and waits for %s", surplus.Node, waitsFor(members))
		case surplus.Leader:
			return VoterChange{Transfer: true}
		default:
			return VoterChange{Demote: surplus.ID}
		}
	}
	promote := ""
	switch {
	case len(v.staying) < v.wanted:
		promote = v.next()
	case waits == "":
		promote = v.nextForZones()
	}
	if staying, _ := brokers(members); promote == "" && waits == "" && staying >= 3 && len(v.leaving) > 0 {
		waits = fmt.Sprintf("%s keeps its vote and waits for %s", v.leaving[0].Node, waitsFor(members))
	}
	return VoterChange{Promote: promote, Waits: waits}
}

// without returns a copy of members in which the member id has no vote.
func without(members []Member, id string) []Member {
	after := slices.Clone(members)
	for i := range after {
		after[i].Voter = after[i].Voter && after[i].ID != id
	}
	return after
}

type voters struct {
	staying, leaving, dead []Member       // current voters
	waiting                []Member       // nonvoters that may get a vote
	inZone                 map[string]int // number of staying voters in each zone
	wanted                 int            // number of voters that the cluster should have
}

func sortVoters(members []Member) voters {
	v := voters{inZone: make(map[string]int), wanted: WantedVoters(brokers(members))}
	for _, m := range members {
		switch {
		case m.Voter && m.Dead:
			v.dead = append(v.dead, m)
		case m.Voter && (m.Draining || m.Removed):
			v.leaving = append(v.leaving, m)
		case m.Voter:
			v.staying = append(v.staying, m)
			v.inZone[m.Zone]++
		case m.Well && !m.Draining && !m.Removed:
			v.waiting = append(v.waiting, m)
		}
	}
	return v
}

func (v voters) all() int { return len(v.staying) + len(v.leaving) + len(v.dead) }

// hasSuccessor reports whether a voter that stays can become raft leader.
func (v voters) hasSuccessor() bool {
	return slices.ContainsFunc(v.staying, func(m Member) bool { return m.Alive })
}

// next returns the member to promote, from the zone with the fewest voters, or "". It skips a sole
// candidate if the number of voters is odd and no voter is dead or leaving, because the promotion
// would leave an even number of voters.
func (v voters) next() string {
	wouldLeaveEven := len(v.dead)+len(v.leaving) == 0 && v.all()%2 == 1 && len(v.waiting) == 1
	if len(v.waiting) == 0 || wouldLeaveEven {
		return ""
	}
	return slices.MinFunc(v.waiting, func(x, y Member) int { return cmp.Compare(v.inZone[x.Zone], v.inZone[y.Zone]) }).ID
}

// surplus returns the voter that should lose its vote. It prefers a dead voter, then a leaving
// voter, then a voter from the zone with the most voters. It returns the raft leader only if that is
// the last leaving voter.
func (v voters) surplus() Member {
	if len(v.dead) > 0 {
		return v.dead[len(v.dead)-1]
	}
	if len(v.leaving) > 0 {
		last := slices.MinFunc(v.leaving, func(x, y Member) int { return cmp.Or(compareBool(x.Leader, y.Leader), -cmp.Compare(x.ID, y.ID)) })
		if !last.Leader || v.hasSuccessor() {
			return last
		}
	}
	rest := slices.DeleteFunc(slices.Clone(v.staying), func(m Member) bool { return m.Leader })
	if len(rest) == 0 {
		return Member{}
	}
	return slices.MaxFunc(rest, func(x, y Member) int {
		return cmp.Or(cmp.Compare(v.inZone[x.Zone], v.inZone[y.Zone]), cmp.Compare(x.ID, y.ID))
	})
}

// nextForZones returns a member to promote in a zone that has at least two voters fewer
// than another zone, or "". The next change then demotes a voter of the other zone.
func (v voters) nextForZones() string {
	if len(v.dead)+len(v.leaving) > 0 || len(v.waiting) == 0 {
		return ""
	}
	crowded := 0
	for _, m := range v.staying {
		if !m.Leader || v.inZone[m.Zone] > 1 {
			crowded = max(crowded, v.inZone[m.Zone])
		}
	}
	best := slices.MinFunc(v.waiting, func(x, y Member) int { return cmp.Compare(v.inZone[x.Zone], v.inZone[y.Zone]) })
	if v.inZone[best.Zone]+2 <= crowded {
		return best.ID
	}
	return ""
}
