package pump

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

// This file decides which mappings move to another gateway. Only an assignment's owner moves it.

const (
	// probation is how long a gateway beats before it accepts mappings, so that one in a crash loop gets none.
	probation = 10 * time.Second
	// patience is how long all calls may miss the function before another gateway tries.
	patience = 15 * time.Second
	// rotateAfter replaces patience if the other gateways have missed the function too.
	rotateAfter = 2 * time.Minute
	// These bound how long a gateway that has missed a function gets none of its mappings for balance.
	firstBan, longestBan = 10 * time.Minute, 24 * time.Hour
)

// ban notes that this gateway could not reach a function.
type ban struct {
	began, renewed time.Time
	length         time.Duration // doubles with each ban
}

func (b ban) holds() bool { return time.Since(b.renewed) < b.length }

func targetOf(s *pb.MappingSettings) string { return s.Function + ":" + s.Qualifier }

// offer returns what the gateway tells the others.
func (p *pump) offer(all map[string]enabled) assignments.Offer {
	o := assignments.Offer{MissedMs: make(map[string]int64), Refusals: make(map[string]string)}
	functions := make(map[string]bool)
	for _, e := range all {
		if e.wanted && time.Since(p.steadySince) >= probation {
			functions[e.settings.Function] = true
		}
	}
	o.Functions = slices.Sorted(maps.Keys(functions))
	for target, b := range p.bans {
		if b.holds() {
			o.MissedMs[target] = b.renewed.UnixMilli()
		} else if time.Since(b.renewed) > 2*longestBan {
			delete(p.bans, target)
		}
	}
	for id, r := range p.refusals.Range {
		if r := r.(refusal); time.Since(r.at) > 2*retryBackoff.Max {
			p.refusals.CompareAndDelete(id, r)
		} else if len(o.Refusals) < maxRefusals {
			o.Refusals[id.(string)] = r.reason
		}
	}
	return o
}

// spread starts the moves of this gateway's mappings. All gateways work out the same moves for balance, so they
// do not all pick one heir. Each such move narrows a difference of two or more mappings, so the moves end.
func (p *pump) spread(all map[string]enabled, r assignments.Roster) {
	load := make(map[string]int)
	for id := range all {
		load[r.Assignments[id].Owner]++
	}
	// An owner may put its move off. So an owner counts only what it gives, and an heir only what it gets.
	kept := maps.Clone(load)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		owner, s := r.Assignments[id].Owner, all[id].settings
		if r.Gateways[owner] == nil {
			continue
		}
		heir, banned := bestHeir(r.Gateways, load, owner, s)
		f := p.Function(s.Function)
		serial := f != nil && f.Slots() == 1 // two gateways would call it at once
		balances := heir != "" && !banned && !serial && kept[owner]-load[heir] >= 2
		if balances {
			kept[owner]--
			load[heir]++
		}
		w := p.workers[id]
		if owner != p.Name || w == nil || !w.holds(r.Assignments[id]) || w.heir.Load() != nil {
			continue
		}
		missing, oldest := w.activity.times()
		if missing < patience {
			if balances && oldest < grace { // the heir would repeat a slow call's batch
				w.move(heir, "that gateway has fewer mappings")
			}
			continue
		}
		const reason = "this gateway can't reach the function"
		switch b := p.ban(targetOf(s)); {
		case oldest >= patience: // that call has reached the function
		case heir != "" && (!banned || missing >= rotateAfter):
			w.move(heir, reason)
		case hasOlder(r.Gateways) && (b.began.After(w.began) || missing >= rotateAfter):
			p.yielded[id] = time.Now()
			w.move("", reason) // release 1.0.0 does not say which functions it has
		}
	}
}

// ban starts or renews a ban.
func (p *pump) ban(target string) ban {
	b := p.bans[target]
	if !b.holds() {
		b.began, b.length = time.Now(), wait.Backoff{First: firstBan, Max: longestBan}.Next(b.length)
	}
	b.renewed = time.Now()
	p.bans[target] = b
	return b
}

// bestHeir returns the other gateway with the function and the fewest mappings, or "". If all have a ban, it returns
// the gateway with the oldest.
func bestHeir(gateways map[string]*assignments.Offer, load map[string]int, owner string, s *pb.MappingSettings) (heir string, banned bool) {
	var heirMs int64
	for name, o := range gateways {
		if name == owner || o == nil || !slices.Contains(o.Functions, s.Function) {
			continue
		}
		ms := o.MissedMs[targetOf(s)]
		if heir == "" || cmp.Or(cmp.Compare(ms, heirMs), cmp.Compare(load[name], load[heir]), cmp.Compare(name, heir)) < 0 {
			heir, heirMs = name, ms
		}
	}
	return heir, heirMs != 0
}

// hasOlder reports whether a gateway runs release 1.0.0.
func hasOlder(gateways map[string]*assignments.Offer) bool {
	return slices.Contains(slices.Collect(maps.Values(gateways)), nil)
}

func (w *worker) holds(c assignments.Assignment) bool {
	epoch := w.epoch.Load()
	return epoch != nil && *epoch == c.Epoch
}

func (w *worker) move(heir, reason string) {
	w.Log.Info("passing an event source mapping to another gateway", "mapping", w.id, "to", cmp.Or(heir, "any"), "reason", reason)
	w.heir.Store(heir)
	w.stop()
}
