package assign

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/wait"
	"shardstream/metadata"
)

// This file decides which tasks move to another gateway. Only an assignment's owner moves it.

const (
	// minUptime is how long a gateway heartbeats before it accepts tasks, so that one in a crash loop gets none.
	minUptime = 10 * time.Second
	// unreachableAfter is how long all calls may miss a target before another gateway tries.
	unreachableAfter = 15 * time.Second
	// These bound how long a gateway that could not reach a target gets none of its tasks for balance.
	firstBan, longestBan = 10 * time.Minute, 24 * time.Hour

	// refusalLife is how long heartbeats publish a refusal. A worker retries a refused write at least every 5 s.
	refusalLife = 10 * time.Second
	// maxRefusals keeps a heartbeat small.
	maxRefusals = 100
	// maxCapabilities keeps a heartbeat below the lease store's limit for an item, although each mirror is a capability.
	maxCapabilities = 4000
)

// ban notes that this gateway could not reach a target.
type ban struct {
	renewed time.Time
	length  time.Duration // doubles with each ban
}

func (b ban) holds() bool { return time.Since(b.renewed) < b.length }

// refusal is the lease store's reason for refusing a task's write.
type refusal struct {
	reason string
	at     time.Time
}

// offer returns what the gateway tells the others. It also forgets old bans and refusals.
func (l *loop) offer(tasks map[string]Task) assignments.Offer {
	o := assignments.Offer{FeatureLevel: metadata.FeatureLevel, MissedMs: make(map[string]int64), Refusals: make(map[string]string)}
	if time.Since(l.steadySince) >= minUptime {
		o.Capabilities = capabilities(tasks)
	}
	for target, b := range l.bans {
		if l.cfg.Misses != nil {
			if !l.cfg.Misses(target) {
				delete(l.bans, target)
				continue
			}
			b = l.renewBan(target)
		}
		if b.holds() {
			o.MissedMs[target] = b.renewed.UnixMilli()
		} else if time.Since(b.renewed) > 2*longestBan {
			delete(l.bans, target)
		}
	}
	for id, value := range l.refusals.Range {
		r := value.(refusal)
		if time.Since(r.at) > refusalLife {
			l.refusals.CompareAndDelete(id, r)
		} else if len(o.Refusals) < maxRefusals {
			o.Refusals[id.(string)] = r.reason
		}
	}
	return o
}

// capabilities returns the capabilities of the tasks that this gateway can run, in order.
func capabilities(tasks map[string]Task) []string {
	var all []string
	for _, t := range tasks {
		if t.CanRun {
			all = append(all, t.Capability)
		}
	}
	slices.Sort(all)
	all = slices.Compact(all)
	return all[:min(len(all), maxCapabilities)]
}

// candidate is the gateway to which a task could move.
type candidate struct {
	name   string // empty if no other gateway offers the task's capability
	banned bool   // it could not reach the task's target recently
}

// spread starts the moves of this gateway's tasks. All gateways compute the same moves for balance, so they do not
// all pick one successor. Each such move narrows a difference of two or more tasks, so the moves end.
func (l *loop) spread(tasks map[string]Task, roster *Roster) {
	load := make(map[string]int)
	for id := range tasks {
		load[roster.Assignments[id].Owner]++
	}
	// An owner may postpone its move, so no gateway can count on the moves of others. kept is each gateway's load minus the
	// tasks that it gives away, and load grows by the tasks that it receives. A move is then right even if no other move
	// happens.
	kept := maps.Clone(load)
	for _, id := range slices.Sorted(maps.Keys(tasks)) {
		t, stored := tasks[id], roster.Assignments[id]
		if roster.Gateways[stored.Owner] == nil {
			continue
		}
		next := bestCandidate(roster.Gateways, load, stored.Owner, t)
		balances := next.name != "" && !next.banned && !t.Pinned && kept[stored.Owner]-load[next.name] >= 2
		if balances {
			kept[stored.Owner]--
			load[next.name]++
		}
		a := l.held[id]
		if stored.Owner != l.cfg.Name || a == nil || a.Epoch() != stored.Epoch || a.successor.Load() != nil {
			continue
		}
		state := a.worker.State()
		switch {
		case state.Unreachable >= unreachableAfter:
			l.moveForReach(a, t.Target, state, next)
		case balances && state.OldestCall < Grace: // the successor would repeat a slower call
			l.move(a, next.name, "that gateway has fewer "+l.cfg.Kind.Key+"s")
		}
	}
}

// moveForReach bans this gateway for a target that it can't reach, and lets another gateway try. If the best candidate has a
// ban too, the task moves only after RotateAfter. With Config.Misses it never does, because that candidate keeps probing the
// target, and lifts its own ban.
func (l *loop) moveForReach(a *Assignment, target string, state WorkerState, next candidate) {
	reason := "this gateway can't reach " + l.cfg.Kind.Target
	l.renewBan(target)
	rotates := state.Unreachable >= RotateAfter && l.cfg.Misses == nil
	switch {
	case state.OldestCall >= unreachableAfter: // that call has reached the target
	case next.name != "" && (!next.banned || rotates):
		l.move(a, next.name, reason)
	}
}

// renewBan starts or renews a ban.
func (l *loop) renewBan(target string) ban {
	b := l.bans[target]
	if !b.holds() {
		b.length = wait.Backoff{First: firstBan, Max: longestBan}.Next(b.length)
	}
	b.renewed = time.Now()
	l.bans[target] = b
	return b
}

// bestCandidate returns the other gateway with the task's capability and the fewest tasks. If all have a ban, it
// returns the gateway with the oldest ban.
func bestCandidate(gateways map[string]*assignments.Offer, load map[string]int, owner string, t Task) candidate {
	var best string
	var bestMissedMs int64
	for name, o := range gateways {
		if name == owner || !slices.Contains(o.Capabilities, t.Capability) {
			continue
		}
		missedMs := o.MissedMs[t.Target]
		order := cmp.Or(cmp.Compare(missedMs, bestMissedMs), cmp.Compare(load[name], load[best]), cmp.Compare(name, best))
		if best == "" || order < 0 {
			best, bestMissedMs = name, missedMs
		}
	}
	return candidate{name: best, banned: bestMissedMs != 0}
}

// move stops a worker, whose Release then names the successor.
func (l *loop) move(a *Assignment, successor, reason string) {
	kind := l.cfg.Kind
	l.cfg.Log.Info("passing "+kind.Singular+" to another gateway", kind.Key, a.Task.Name, "to", successor, "reason", reason)
	a.successor.Store(&successor)
	a.Stop()
}
