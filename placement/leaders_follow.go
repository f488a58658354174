package placement

import (
	"cmp"
	"maps"
	"slices"

	"shardstream/stream"
)

// The shards that have their replicas on the same brokers form a group. A group is gathered if one broker leads all its
// shards, and spread if each broker leads a share. leaders_state.go decides which, and this file chooses the leaders.

// FollowLoad returns the moves that give each gathered group one leader and each spread group even leaders,
// and the groups for the next call. A group that is not in before begins as its leaders are.
//
// Leaderships stay where they are unless a move gathers a group or makes the brokers more even. So a second
// call after the moves returns none.
func FollowLoad(shards []Shard, before LeaderGroups, c Conditions) ([]Move, LeaderGroups) {
	shards = sortedByID(shards)
	p := leaderPlan{shards: shards, leaders: make([]stream.NodeID, len(shards)), leads: make(map[stream.NodeID]int)}
	for i, sh := range shards {
		p.leaders[i] = startingLeader(sh)
		p.leads[p.leaders[i]]++
	}
	groups, closed := p.groups()
	for _, g := range groups {
		state, known := before[g.key]
		if !known {
			state = LeaderGroup{Leader: p.leaders[g.shards[0]]}
			state.Spread = !p.leadsAll(state.Leader, g.shards)
		}
		state.Nodes, state.Shards = g.Nodes, len(g.shards)
		g.LeaderGroup = state.next(c)
	}
	moves := p.follow(slices.Concat(groups, closed))
	after := make(LeaderGroups, len(groups))
	// Keep the state of a group without shards for a while, because the caller leaves out shards while it changes them.
	for key, g := range before {
		if g.Shards > 0 {
			g.Shards, g.emptyAt = 0, c.Now
		}
		if c.Now.Sub(g.emptyAt) < firstCalm {
			after[key] = g.next(c)
		}
	}
	for _, g := range groups {
		after[g.key] = g.LeaderGroup
	}
	return moves, after
}

// leaderPlan holds the leaders that one call of FollowLoad has chosen so far.
type leaderPlan struct {
	shards  []Shard
	leaders []stream.NodeID       // for each shard
	leads   map[stream.NodeID]int // how many shards each broker leads

	spreadOn map[stream.NodeID][]*plannedGroup // each broker's spread groups
}

type plannedGroup struct {
	LeaderGroup
	key    string
	shards []int // positions in leaderPlan.shards
	// alike has the same positions in sets of shards that probably have a similar load: the open shards of
	// a stream, or its closed ones.
	alike [][]int
}

// startingLeader returns a shard's leader, or the first able replica if the leader is not able.
func startingLeader(sh Shard) (node stream.NodeID) {
	for _, r := range sh.Replicas {
		if r.Leader && r.Able {
			return r.Node
		}
		if r.Leader {
			node = r.Node
		}
	}
	return cmp.Or(firstAble(sh), node)
}

func firstAble(sh Shard) stream.NodeID {
	for _, r := range sh.Replicas {
		if r.Able {
			return r.Node
		}
	}
	return ""
}

// groups divides the shards by their brokers, in the order of each group's first shard. If only its closed shards make a
// group too large to gather, they form a group in closed, which stays spread.
func (p *leaderPlan) groups() (groups, closed []*plannedGroup) {
	byKey := make(map[string]*plannedGroup)
	var nodes []stream.NodeID
	var key []byte
	for i, sh := range p.shards {
		nodes, key = nodes[:0], key[:0]
		for _, r := range sh.Replicas {
			nodes = append(nodes, r.Node)
		}
		slices.Sort(nodes)
		for _, n := range nodes {
			key = append(append(key, n...), 0)
		}
		g := byKey[string(key)]
		if g == nil {
			g = &plannedGroup{LeaderGroup: LeaderGroup{Nodes: slices.Clone(nodes)}, key: string(key)}
			byKey[g.key], groups = g, append(groups, g)
		}
		g.shards = append(g.shards, i)
	}
	for _, g := range groups {
		if rest := p.splitOffClosed(g); rest != nil {
			closed = append(closed, rest)
		}
	}
	for _, g := range slices.Concat(groups, closed) {
		slices.SortStableFunc(g.shards, p.compareAlike)
		first := 0
		for i := range g.shards {
			if i+1 == len(g.shards) || p.compareAlike(g.shards[i], g.shards[i+1]) != 0 {
				g.alike, first = append(g.alike, g.shards[first:i+1]), i+1
			}
		}
	}
	return groups, closed
}

// splitOffClosed removes the closed shards from a group that only they take above MaxGathered, and returns them as a
// spread group. Otherwise it returns nil.
func (p *leaderPlan) splitOffClosed(g *plannedGroup) *plannedGroup {
	if len(g.shards) <= MaxGathered {
		return nil
	}
	var open, closed []int
	for _, i := range g.shards {
		if p.shards[i].Closed {
			closed = append(closed, i)
		} else {
			open = append(open, i)
		}
	}
	if len(open) == 0 || len(open) > MaxGathered {
		return nil
	}
	g.shards = open
	return &plannedGroup{LeaderGroup: LeaderGroup{Nodes: g.Nodes, Spread: true}, shards: closed}
}

// compareAlike orders shards by stream, with the closed ones last.
func (p *leaderPlan) compareAlike(i, j int) int {
	x, y := &p.shards[i], &p.shards[j]
	switch {
	case x.ID.Stream != y.ID.Stream || x.Closed == y.Closed:
		return cmp.Compare(x.ID.Stream, y.ID.Stream)
	case x.Closed:
		return 1
	}
	return -1
}

// follow gathers and spreads the groups, and returns the moves. The loop ends: each step makes a set of alike
// shards more even, or leaves these sets as even as they are and makes the brokers more even.
func (p *leaderPlan) follow(groups []*plannedGroup) (moves []Move) {
	p.spreadOn = make(map[stream.NodeID][]*plannedGroup)
	for _, g := range groups {
		if !g.Spread {
			p.gather(g, p.gatherer(g))
			continue
		}
		for _, node := range g.Nodes {
			p.spreadOn[node] = append(p.spreadOn[node], g)
		}
	}
	for again := true; again; {
		again = false
		for _, g := range groups {
			if !g.Spread {
				again = p.handOver(g) || again
				continue
			}
			for _, alike := range g.alike {
				again = p.spread(g.Nodes, alike) || again
			}
		}
		// A move makes two brokers more even only if the receiver leads at least two shards fewer.
		for _, node := range slices.Sorted(maps.Keys(p.spreadOn)) {
			again = again || p.relieve(node, p.leads[node]-2, make(map[stream.NodeID]bool))
		}
	}
	for i, sh := range p.shards {
		if to := p.leaders[i]; to != "" && !slices.ContainsFunc(sh.Replicas, func(r Replica) bool { return r.Leader && r.Node == to }) {
			moves = append(moves, Move{sh.ID, to})
		}
	}
	return moves
}

// gatherer returns the broker that leads most of a group's shards. If none has the majority, it
// returns the first in the order of replicas, on which new shards begin.
func (p *leaderPlan) gatherer(g *plannedGroup) stream.NodeID {
	for _, node := range g.Nodes {
		if 2*p.count(node, g.shards) > len(g.shards) {
			return node
		}
	}
	return cmp.Or(firstAble(p.shards[g.shards[0]]), p.leaders[g.shards[0]])
}

func (p *leaderPlan) gather(g *plannedGroup, leader stream.NodeID) {
	g.Leader = leader
	for _, i := range g.shards {
		if p.able(leader, i) {
			p.move(i, leader)
		}
	}
}

// handOver moves a whole gathered group to another broker if that makes the brokers more even. That is so if the other broker
// leads fewer shards than the group's leader does outside this group.
func (p *leaderPlan) handOver(g *plannedGroup) (moved bool) {
	best, fewest := g.Leader, p.leads[g.Leader]-len(g.shards)
	for _, r := range p.shards[g.shards[0]].Replicas {
		if p.leads[r.Node] < fewest && !slices.ContainsFunc(g.shards, func(i int) bool { return !p.able(r.Node, i) }) {
			best, fewest = r.Node, p.leads[r.Node]
		}
	}
	if best == g.Leader || !p.leadsAll(g.Leader, g.shards) {
		return false
	}
	p.gather(g, best)
	return true
}

// spread makes the leaders of alike shards more even, and with second priority the brokers. Even brokers
// alone would not do: all shards of the one busy stream could stay on one broker.
func (p *leaderPlan) spread(nodes []stream.NodeID, alike []int) (moved bool) {
	counts := make([]int, 0, 8)
	for _, node := range nodes {
		counts = append(counts, p.count(node, alike))
	}
	for _, i := range alike {
		from := slices.Index(nodes, p.leaders[i])
		if from < 0 {
			continue // the shard has no leader
		}
		// Compare with the present leader's counts without this shard, so that each move is a strict gain.
		to := from
		count, leads := counts[from]-1, p.leads[nodes[from]]-1
		for n, node := range nodes {
			if cmp.Or(cmp.Compare(counts[n], count), cmp.Compare(p.leads[node], leads)) < 0 && p.able(node, i) {
				to = n
				count, leads = counts[n], p.leads[node]
			}
		}
		if to != from {
			counts[from]--
			counts[to]++
			p.move(i, nodes[to])
			moved = true
		}
	}
	return moved
}

// relieve moves a leadership from a broker to another that leads at most limit shards. Where groups overlap, that can take a
// chain of brokers, each of which takes over one shard and hands over another. No set of alike shards becomes less even.
func (p *leaderPlan) relieve(from stream.NodeID, limit int, visited map[stream.NodeID]bool) bool {
	visited[from] = true
	for _, g := range p.spreadOn[from] {
		for _, to := range g.Nodes {
			if visited[to] {
				continue
			}
			shard, ok := p.surplusShard(g, from, to)
			if ok && (p.leads[to] <= limit || p.relieve(to, limit, visited)) {
				p.move(shard, to)
				return true
			}
		}
	}
	return false
}

// surplusShard returns a shard of a group whose leadership can move between two brokers. It considers only sets of alike shards
// in which from leads more shards than to, so that the move makes no set less even.
func (p *leaderPlan) surplusShard(g *plannedGroup, from, to stream.NodeID) (shard int, ok bool) {
	for _, alike := range g.alike {
		i := slices.IndexFunc(alike, func(i int) bool { return p.leaders[i] == from && p.able(to, i) })
		if i >= 0 && p.count(from, alike) > p.count(to, alike) {
			return alike[i], true
		}
	}
	return 0, false
}

func (p *leaderPlan) move(shard int, to stream.NodeID) {
	p.leads[p.leaders[shard]]--
	p.leads[to]++
	p.leaders[shard] = to
}

func (p *leaderPlan) able(node stream.NodeID, shard int) bool {
	return slices.ContainsFunc(p.shards[shard].Replicas, func(r Replica) bool { return r.Able && r.Node == node })
}

func (p *leaderPlan) count(node stream.NodeID, shards []int) (n int) {
	for _, i := range shards {
		if p.leaders[i] == node {
			n++
		}
	}
	return n
}

func (p *leaderPlan) leadsAll(node stream.NodeID, shards []int) bool {
	return p.count(node, shards) == len(shards)
}
