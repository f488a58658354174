//go:build linux

package run

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/load"
	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/verdict"
)

// Nemesis is a kind of fault. An episode causes it again and again.
type Nemesis struct {
	Name string
	What string // description in one line
	// Strike causes the fault once and heals it before it returns, even if ctx ends. It
	// returns an error if something could not be healed. A strike that outlasts ctx is the last
	// one, and may leave the healing of disks and links to the episode.
	Strike func(ctx context.Context, w *World) error
	Needs  Need
	// Planned means that no process, disk or link of the cluster fails, so the calls of a mapping must not overlap.
	Planned bool
	// CallTimeout is the timeout of the mappings' functions. By default, no call of an episode reaches it.
	CallTimeout time.Duration
	// Padding sets load.Config.Padding. Args are additional flags of the brokers.
	Padding int
	Args    []string
	Shards  int32 // if set, it replaces Config.Shards
	Brokers int   // if set, it replaces Config.Brokers
	// Light makes the clients only put and read, at a low rate, so that many shards need little CPU time.
	Light bool
	// Unencrypted keeps the stream's records from being encrypted.
	Unencrypted bool
	// Names and LogPipes set the fields of lab.Config.
	Names    lab.Names
	LogPipes bool
	// Stall is added to maxStall.
	Stall time.Duration
	// Leaves has regular expressions for findings and alerts whose cause the nemesis does not end.
	Leaves []string
	// Check runs at the end of the episode, if it is set. It returns a description of a problem, or
	// "".
	Check func(ctx context.Context, w *World) string
}

// Need is something that only some configurations have.
type Need string

const (
	Disks    Need = "disks"    // disks with faults, by powerfs
	Clocks   Need = "clocks"   // a binary with SetClocks
	Previous Need = "previous" // the binary of the previous release, with which the episode starts
	TLS      Need = "TLS"      // certificates between the nodes
	Keys     Need = "keys"     // a stream that stays encrypted
	Mappings Need = "mappings" // event source mappings, also without Config.Mappings
)

// World is the cluster and the clients of an episode, as a nemesis sees them.
type World struct {
	*lab.Lab
	Rand   *rand.Rand
	Events *Events
	// Reshard reshards the stream once.
	Reshard func(ctx context.Context) error
	// Pause pauses the writers, or resumes them.
	Pause func(on bool)
	// Acknowledged returns the number of acknowledged records so far.
	Acknowledged func() int

	*condition
	watcher *verdict.Watcher
	cfg     Config
	dir     string         // of the episode
	ended   []*lab.Process // may have ended by themselves, because their disks had faults

	ledgers []string    // the streams at whose leaders faults aim
	target  *lab.Broker // a leader before the current fault; may be nil

	mappings   []*load.Mapping
	finished   []judge.Mapping // their histories, in the same order
	unreported error           // their troubles that the cluster has not reported

	corrupted *lab.Broker // for rot-live: the broker whose segments get damaged
	flips     int         // for rot-live: number of flipped bits
	renewals  int         // for certificates: number of strikes so far
}

// span returns a random duration in a range.
func (w *World) span(from, to time.Duration) time.Duration {
	return from + time.Duration(w.Rand.Int64N(int64(to-from)+1))
}

func (w *World) anyBroker() *lab.Broker { return w.some(1)[0] }

func (w *World) anyOf(names []string) string { return names[w.Rand.IntN(len(names))] }

// aim makes the leader of a random ledger the target of the next fault. Without a ledger, every second
// fault aims at a leader of the stream, because a random broker may lead nothing.
func (w *World) aim(ctx context.Context) {
	switch w.target = nil; {
	case len(w.ledgers) > 0:
		w.aimAt(ctx, w.anyOf(w.ledgers))
	case w.cfg.Aim && w.Rand.IntN(2) == 0:
		w.aimAt(ctx, stream)
	}
}

// aimAt waits until a shard of a stream or ledger has a leader, and makes that broker the target.
func (w *World) aimAt(ctx context.Context, name string) {
	pick := w.Rand.Int() // only once, so that the later choices do not depend on the wait
	for w.target = nil; ctx.Err() == nil; wait.For(ctx, 100*time.Millisecond) {
		leaders, _ := w.Leaders(ctx, name) // after an error, ask again
		nodes := slices.DeleteFunc(slices.Sorted(maps.Values(leaders)), func(node string) bool { return node == "" })
		for _, b := range w.Brokers {
			if len(nodes) > 0 && b.Name == nodes[pick%len(nodes)] {
				w.target = b
				w.Events.Add("leads "+name, b.Name)
				return
			}
		}
	}
}

// some returns n distinct random brokers. If there is a target, it comes first.
func (w *World) some(n int) []*lab.Broker {
	var list []*lab.Broker
	for _, i := range w.Rand.Perm(len(w.Brokers)) {
		list = append(list, w.Brokers[i])
	}
	if i := slices.Index(list, w.target); i > 0 {
		list[0], list[i] = list[i], list[0]
	}
	return list[:n]
}

func (w *World) minority() int { return (len(w.Brokers) - 1) / 2 }

// raftLeader returns the raft leader, or a random broker if the leader is unknown.
func (w *World) raftLeader(ctx context.Context) *lab.Broker {
	if b := w.RaftLeader(ctx); b != nil {
		return b
	}
	return w.anyBroker()
}

// down kills brokers at the same time, waits, and starts them again.
func (w *World) down(ctx context.Context, victims []*lab.Broker, away time.Duration) error {
	led := w.led(ctx)
	w.kill(victims, led)
	wait.For(ctx, away)
	return w.up(ctx, victims)
}

// kill kills brokers at the same time. led has the shards that each of them leads.
func (w *World) kill(victims []*lab.Broker, led map[string][]string) {
	var killed sync.WaitGroup
	for _, b := range victims {
		w.Events.Add("kill -9", b.Name, led[b.Name]...)
		killed.Go(b.Kill)
	}
	killed.Wait()
}

func (w *World) killOne(b *lab.Broker) { w.kill([]*lab.Broker{b}, nil) }

// start starts brokers and does not wait until they serve.
func (w *World) start(victims []*lab.Broker) error {
	for _, b := range victims {
		w.Events.Add("start", b.Name)
		if err := b.Start(); err != nil {
			return err
		}
	}
	return nil
}

// led returns the shards that each node leads, nil if that is unknown.
func (w *World) led(ctx context.Context) map[string][]string {
	leaders, err := w.Leaders(ctx, stream)
	if err != nil {
		return nil
	}
	by := make(map[string][]string)
	for shard, node := range leaders {
		by[node] = append(by[node], shard)
	}
	return by
}

// up starts brokers and waits until they serve.
func (w *World) up(ctx context.Context, victims []*lab.Broker) error {
	if err := w.start(victims); err != nil {
		return err
	}
	ctx, cancel := w.within(ctx, time.Minute)
	defer cancel()
	for _, b := range victims {
		if err := b.Ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

// startGateway starts a gateway and waits until it serves.
func (w *World) startGateway(ctx context.Context, g *lab.Process) error {
	w.Events.Add("start", g.Name)
	if err := g.Start(); err != nil {
		return err
	}
	ctx, cancel := w.within(ctx, time.Minute)
	defer cancel()
	return g.Ready(ctx)
}

// Nemeses returns all nemeses, in the order in which a run uses them. Those that are most
// likely to find bugs come first.
func Nemeses() []Nemesis {
	all := slices.Concat(fileNemeses(), lagNemeses(), clockNemeses(), linkNemeses(), powerNemeses(), processNemeses(), networkNemeses(), diskNemeses(), lifeNemeses())
	all = slices.Concat(all, grayNemeses(), hostNemeses(), mappingNemeses())
	all = append(all, together(without(slices.Concat(processNemeses(), powerNemeses(), diskNemeses()), "none"), networkNemeses()))
	return append(all, lastingNemeses()...)
}

func processNemeses() []Nemesis {
	return []Nemesis{
		{Name: "none", Planned: true, What: "no fault", Strike: func(ctx context.Context, _ *World) error {
			wait.For(ctx, time.Second)
			return nil
		}},
		{Name: "kill", What: "one broker is killed and starts again within seconds", Strike: func(ctx context.Context, w *World) error {
			return w.down(ctx, w.some(1), w.span(0, 2*time.Second))
		}},
		{Name: "kill-raft-leader", What: "the raft leader is killed", Strike: func(ctx context.Context, w *World) error {
			return w.down(ctx, []*lab.Broker{w.raftLeader(ctx)}, w.span(0, 2*time.Second))
		}},
		{Name: "kill-majority", What: "a majority of the brokers is killed at the same time", Strike: func(ctx context.Context, w *World) error {
			return w.down(ctx, w.some(len(w.Brokers)-w.minority()), w.span(0, 2*time.Second))
		}},
		{Name: "kill-all", What: "all brokers are killed at the same time", Strike: func(ctx context.Context, w *World) error {
			return w.down(ctx, w.some(len(w.Brokers)), w.span(0, time.Second))
		}},
		{Name: "kill-twice", Padding: 4 << 10, What: "on a slow network, two brokers are killed one after the other, the second before the others have caught up", Strike: func(ctx context.Context, w *World) error {
			for _, a := range w.Brokers {
				for _, b := range w.Brokers {
					if a != b {
						w.Network.Set(a.Host, b.Host, network.Rule{Rate: 300 << 10})
					}
				}
			}
			wait.For(ctx, w.span(time.Second, 2*time.Second))
			two := w.some(2)
			for i, b := range two {
				if i > 0 {
					wait.For(ctx, w.span(20*time.Millisecond, 400*time.Millisecond))
				}
				w.killOne(b)
			}
			wait.For(ctx, w.span(0, time.Second))
			w.Network.Heal()
			return w.up(ctx, two)
		}},
		{Name: "mute-then-kill-twice", What: "a broker commits records, but is killed before its followers learn that; another broker is killed during the failover", Strike: func(ctx context.Context, w *World) error {
			const delay = 150 * time.Millisecond
			w.aimAt(ctx, stream)
			two := w.some(2)
			// An election would make the failover's time unpredictable, but the victim must lead.
			if two[0] == w.raftLeader(ctx) && len(w.led(ctx)[two[1].Name]) > 0 {
				slices.Reverse(two)
			}
			for _, a := range w.Brokers {
				for _, b := range w.Brokers {
					if a != b {
						w.Network.Set(a.Host, b.Host, network.Rule{Delay: delay})
					}
				}
			}
			wait.For(ctx, w.span(time.Second, 2*time.Second))
			for _, b := range w.Brokers {
				if b != two[0] {
					w.Network.Set(two[0].Host, b.Host, network.Rule{Cut: true})
				}
			}
			wait.For(ctx, 2*delay) // the acknowledgements that are under way arrive
			w.killOne(two[0])
			wait.For(ctx, w.span(1450*time.Millisecond, 1850*time.Millisecond)) // about then, the new leaders cut their followers' logs
			w.killOne(two[1])
			wait.For(ctx, w.span(0, time.Second))
			w.Network.Heal()
			return w.up(ctx, two)
		}},
		{Name: "kill-gateway", What: "a gateway is killed", Strike: func(ctx context.Context, w *World) error {
			g := w.Gateways[w.Rand.IntN(len(w.Gateways))]
			w.Events.Add("kill -9", g.Name)
			g.Kill()
			wait.For(ctx, w.span(0, time.Second))
			return w.startGateway(ctx, g)
		}},
		{Name: "pause", What: "one broker is frozen (SIGSTOP) for 0.3 to 5 s", Strike: func(ctx context.Context, w *World) error {
			return w.freeze(ctx, w.some(1), w.span(300*time.Millisecond, 5*time.Second))
		}},
		{Name: "pause-raft-leader", What: "the raft leader is frozen", Strike: func(ctx context.Context, w *World) error {
			return w.freeze(ctx, []*lab.Broker{w.raftLeader(ctx)}, w.span(time.Second, 5*time.Second))
		}},
		{Name: "pause-all", What: "all brokers are frozen, and continue one after the other", Strike: func(ctx context.Context, w *World) error {
			return w.freeze(ctx, w.some(len(w.Brokers)), w.span(300*time.Millisecond, 3*time.Second))
		}},
		{Name: "pause-then-kill", What: "one broker is frozen, and continues when another is killed", Strike: func(ctx context.Context, w *World) error {
			two := w.some(2)
			w.Events.Add("SIGSTOP", two[0].Name)
			two[0].Pause()
			wait.For(ctx, w.span(500*time.Millisecond, 2*time.Second))
			w.killOne(two[1])
			w.Events.Add("SIGCONT", two[0].Name)
			two[0].Resume()
			wait.For(ctx, w.span(0, time.Second))
			return w.up(ctx, two[1:])
		}},
	}
}

// freeze pauses brokers for a while, and resumes them one after the other.
func (w *World) freeze(ctx context.Context, victims []*lab.Broker, length time.Duration) error {
	led := w.led(ctx)
	for _, b := range victims {
		w.Events.Add("SIGSTOP", b.Name, led[b.Name]...)
		b.Pause()
	}
	wait.For(ctx, length)
	for _, b := range victims {
		w.Events.Add("SIGCONT", b.Name)
		b.Resume()
		if len(victims) > 1 {
			wait.For(ctx, w.span(0, time.Second))
		}
	}
	return nil
}

// linkNemeses returns nemeses that cut links for so long that the cluster must work without them.
func linkNemeses() []Nemesis {
	cut := network.Rule{Cut: true}
	return []Nemesis{
		{Name: "isolate-from-brokers", What: "one broker can't reach the other brokers for up to 25 s, but gateways can reach it", Strike: func(ctx context.Context, w *World) error {
			all := w.some(len(w.Brokers))
			w.Events.Add("cut off from brokers", all[0].Name)
			for _, other := range all[1:] {
				w.Network.Both(all[0].Host, other.Host, cut)
			}
			wait.For(ctx, w.span(time.Second, 25*time.Second))
			w.Network.Heal()
			w.Events.Add("heal", "network")
			return nil
		}},
		{Name: "link-down", What: "the link between two brokers is cut while writers pause, the stream is resharded and brokers restart", Strike: func(ctx context.Context, w *World) error {
			all := w.some(len(w.Brokers))
			w.Events.Add("link cut", all[0].Name+" "+all[1].Name)
			w.Network.Both(all[0].Host, all[1].Host, cut)
			w.Pause(true)
			wait.For(ctx, w.span(time.Second, 4*time.Second))
			w.Pause(false)
			w.reshardWithin(ctx, 10*time.Second)
			restarted := w.some(1 + w.Rand.IntN(len(w.Brokers)))
			w.kill(restarted, w.led(ctx))
			if err := w.start(restarted); err != nil {
				return err
			}
			wait.For(ctx, w.span(4*time.Second, 10*time.Second))
			w.reshardWithin(ctx, 10*time.Second)
			w.Network.Heal()
			w.Events.Add("heal", "network")
			return w.restore(ctx, all)
		}},
	}
}

// reshardWithin tries to reshard the stream. It only logs an error, because a fault may prevent the
// reshard.
func (w *World) reshardWithin(ctx context.Context, d time.Duration) {
	ctx, cancel := w.pace.WithTimeout(ctx, d)
	defer cancel()
	w.Events.Add("reshard", "stream")
	if err := w.Reshard(ctx); err != nil {
		w.Events.Add("reshard failed", err.Error())
	}
}

func networkNemeses() []Nemesis {
	cut := network.Rule{Cut: true}
	return []Nemesis{
		{Name: "isolate", What: "one broker is cut off from all others", Strike: func(ctx context.Context, w *World) error {
			b := w.anyBroker()
			return w.broken(ctx, "cut off", b.Name, func() {
				for _, h := range w.all() {
					w.Network.Both(b.Host, h, cut)
				}
			})
		}},
		{Name: "halves", What: "a minority of the brokers and one gateway can't reach the others", Strike: func(ctx context.Context, w *World) error {
			few := w.some(max(1, w.minority()))
			one := []*network.Host{w.Gateways[0].Host}
			for _, b := range few {
				one = append(one, b.Host)
			}
			return w.broken(ctx, "split", few[0].Name, func() {
				for _, a := range one {
					for _, b := range w.all() {
						if !slices.Contains(one, b) && b != w.Clients {
							w.Network.Both(a, b, cut)
						}
					}
				}
			})
		}},
		{Name: "deaf", What: "one broker can send, but not receive", Strike: func(ctx context.Context, w *World) error {
			b := w.anyBroker()
			return w.broken(ctx, "deaf", b.Name, func() {
				for _, h := range w.all() {
					w.Network.Set(h, b.Host, cut)
				}
			})
		}},
		{Name: "mute", What: "one broker can receive, but not send", Strike: func(ctx context.Context, w *World) error {
			b := w.anyBroker()
			return w.broken(ctx, "mute", b.Name, func() {
				for _, h := range w.all() {
					w.Network.Set(b.Host, h, cut)
				}
			})
		}},
		{Name: "bridge", What: "two brokers can't reach each other, but can reach all others", Strike: func(ctx context.Context, w *World) error {
			two := w.some(2)
			return w.broken(ctx, "link cut", two[0].Name+" "+two[1].Name, func() { w.Network.Both(two[0].Host, two[1].Host, cut) })
		}},
		{Name: "gateway-cut", What: "a gateway can't reach one of the brokers", Strike: func(ctx context.Context, w *World) error {
			b, g := w.anyBroker(), w.Gateways[w.Rand.IntN(len(w.Gateways))]
			return w.broken(ctx, "link cut", b.Name+" "+g.Name, func() { w.Network.Both(b.Host, g.Host, cut) })
		}},
		{Name: "flapping", What: "one broker is cut off and reconnected every 0.1 to 1 s", Strike: func(ctx context.Context, w *World) error {
			b := w.anyBroker()
			w.Events.Add("flapping", b.Name)
			for range 5 {
				for _, h := range w.all() {
					w.Network.Both(b.Host, h, cut)
				}
				wait.For(ctx, w.span(100*time.Millisecond, time.Second))
				w.Network.Heal()
				wait.For(ctx, w.span(100*time.Millisecond, time.Second))
			}
			w.Events.Add("heal", "network")
			return nil
		}},
		{Name: "bad-network", What: "all frames are delayed by up to 30 ms, 2 % are lost, and some arrive out of order", Strike: func(ctx context.Context, w *World) error {
			r := network.Rule{Delay: time.Millisecond, Jitter: w.span(time.Millisecond, 30*time.Millisecond), Loss: 0.02, Reorder: 0.1}
			return w.broken(ctx, "bad network", "all", func() {
				for _, a := range w.all() {
					for _, b := range w.all() {
						if a != b {
							w.Network.Set(a, b, r)
						}
					}
				}
			})
		}},
		{Name: "slow-node", What: "all frames to and from one broker take 25 to 150 ms", Strike: func(ctx context.Context, w *World) error {
			b := w.anyBroker()
			r := network.Rule{Delay: w.span(25*time.Millisecond, 150*time.Millisecond)}
			return w.broken(ctx, "slow link", b.Name, func() {
				for _, h := range w.all() {
					w.Network.Both(b.Host, h, r)
				}
			})
		}},
	}
}

func (w *World) all() []*network.Host {
	list := []*network.Host{w.Clients}
	for _, p := range w.Processes() {
		list = append(list, p.Host)
	}
	return list
}

// broken calls do to break the network, and heals the network after a random time.
func (w *World) broken(ctx context.Context, what, whom string, do func()) error {
	w.Events.Add(what, whom)
	do()
	wait.For(ctx, w.span(500*time.Millisecond, 6*time.Second))
	w.Network.Heal()
	w.Events.Add("heal", "network")
	return nil
}
