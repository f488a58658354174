package failback

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// TestKillDuringEachStep_M10 follows the page once for each site, and kills that site during each command that changes something.
func TestKillDuringEachStep_M10(t *testing.T) {
	form.LongOnly(t)
	seed := proctest.Seed(t)
	for i, name := range []string{"site-a", "site-b"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1, 2*len(consumers))
			k := killer{w, []*securedSite{w.a, w.b}[i], rand.New(rand.NewPCG(seed, uint64(i))), map[*securedSite]holdings{}}
			w.followPage(k.step)
		})
	}
}

// killer runs the steps of the procedure while a site keeps failing.
type killer struct {
	*world
	victim *securedSite
	random *rand.Rand
	had    map[*securedSite]holdings // before the current step, or when the site last had a gateway
}

// step kills the victim ever later in a command, until the command succeeds first. It then repeats the command with both sites up.
func (k killer) step(line string) {
	target, survivor := k.a, k.other(k.victim)
	if strings.Contains(line, "--profile "+k.b.name) {
		target = k.b
	}
	for _, s := range []*securedSite{k.a, k.b} {
		if s.Gateway.Running() {
			k.had[s] = k.awaitHoldings(s, k.had[s])
		}
	}
	replaces := strings.Contains(line, "--replace")

	at := killPoint{delay: time.Duration(20+k.random.IntN(80)) * time.Millisecond, mirrors: 1}
	for succeeded := false; !succeeded; {
		var killed []*cluster.Node
		killed, succeeded = k.killDuring(line, target, &at)
		if replaces && survivor == target {
			k.undoReplacements(survivor)
		}
		if survivor.Gateway.Running() { // otherwise the next step checks it
			k.awaitHoldings(survivor, k.had[survivor])
		}
		cluster.Serve(k.t, killed...)
	}

	must(k.t, k.insist(k.t.Context(), line))
	if replaces {
		delete(k.had, target) // the ledger accounts for its diverged records
	}
}

// insist repeats a command until it succeeds, because a restarted site needs a moment before it serves everything.
func (k killer) insist(ctx context.Context, line string) error {
	return cluster.Poll(ctx, cluster.CommandPause, func(context.Context) error {
		_, err := k.shell(ctx, line)
		return unlessAllPromoted(err)
	})
}

// killPoint is reached after a delay, or when a command has created or promoted a number of mirrors.
type killPoint struct {
	delay   time.Duration
	mirrors int
}

// killDuring starts a command, kills the victim at a point or after the command, and moves that point later.
func (k killer) killDuring(line string, target *securedSite, at *killPoint) (killed []*cluster.Node, succeeded bool) {
	before, began := len(target.mirrors()), time.Now()
	ctx, interrupt := context.WithCancel(k.t.Context())
	defer interrupt()
	result := make(chan error, 1)
	go func() { result <- k.insist(ctx, line) }()

	for range time.Tick(10 * time.Millisecond) {
		if len(result) > 0 {
			must(k.t, <-result)
			return k.victim.kill(), true
		}
		if time.Since(began) > at.delay {
			at.delay *= 5
			break
		}
		if change := len(target.mirrors()) - before; max(change, -change) >= at.mirrors {
			at.mirrors *= 6
			break
		}
	}
	killed = k.victim.kill()
	k.t.Logf("killed after %v, with %d mirrors before: %s", time.Since(began).Round(time.Millisecond), before, line)
	time.AfterFunc(2*time.Second, interrupt) // the command would wait for the site to return
	return killed, <-result == nil
}

// mirrors returns the names of a site's mirrors, or nothing if it has no gateway.
func (s *securedSite) mirrors() (names []string) {
	var list struct{ Mirrors []struct{ Stream string } }
	_ = s.getConsole("mirrors", &list)
	for _, m := range list.Mirrors {
		names = append(names, m.Stream)
	}
	return names
}

// undoReplacements brings the replaced streams back with the page's command. They stay fenced, so the step can be repeated.
func (k killer) undoReplacements(s *securedSite) {
	example := k.page.commands(k.t, "Undo a replacement", 3)[0]
	for _, name := range s.mirrors() {
		k.run(strings.NewReplacer("orders", name, "site-a", s.name).Replace(example) + " --yes --accept-loss hidden")
	}
}
