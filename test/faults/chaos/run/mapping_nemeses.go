//go:build linux

package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/load"
	"shardstream/test/harness/verdict"
)

// slowestCall is longer than the move of an assignment that its gateway no longer renews.
const slowestCall = 16 * time.Second

func mappingNemeses() []Nemesis {
	nemesis := func(name string, planned bool, strike func(*World, context.Context) error, what string) Nemesis {
		return Nemesis{Name: "mapping-" + name, What: what, Needs: Mappings, Planned: planned, Strike: func(ctx context.Context, w *World) error {
			ctx, cancel := w.within(ctx, 4*time.Minute) // a strike that has begun is finished
			defer cancel()
			return strike(w, ctx)
		}}
	}
	gateways := nemesis("gateways", true, (*World).restartCaller, "a gateway stops during its slow call, and joins during the other's")
	gateways.CallTimeout = 2 * slowestCall // a successor waits this long for a call whose gateway has stopped
	return []Nemesis{
		nemesis("update", true, (*World).updateMappings, "during slow calls, the mappings get other settings"),
		nemesis("pause", true, (*World).pauseMappings, "during slow calls, the mappings are paused and resumed"),
		nemesis("rewind", true, (*World).rewindMappings, "during slow calls, the mappings are paused, rewound and resumed"),
		nemesis("reshard", true, (*World).reshardMappings, "during slow calls, the stream is resharded twice"),
		gateways,
		nemesis("unreachable", true, (*World).refuseCaller, "a gateway can't reach a function, and the other one must take over"),
		nemesis("standstill", true, (*World).stopFunctions, "one function is down and the other hangs, until the cluster reports both"),
		nemesis("kill", false, (*World).killCaller, "during slow calls, the mappings get other settings, and a gateway and a broker are killed"),
	}
}

// duringSlowCalls starts a change while each mapping has a slow call. The change gets the gateways of these calls.
// The calls end by themselves, because the change may wait for them.
func (w *World) duringSlowCalls(ctx context.Context, change func(callers []*lab.Process) error) error {
	holding, release := context.WithCancel(ctx)
	defer release()
	var callers []*lab.Process
	for _, m := range w.mappings {
		caller, err := m.Hold(holding)
		if err != nil {
			return err
		}
		w.Events.Add("slow call of "+m.Name, w.gatewayAt(caller).Name)
		callers = append(callers, w.gatewayAt(caller))
	}
	defer time.AfterFunc(w.span(slowestCall/2, slowestCall), release).Stop()
	err := change(callers)
	<-holding.Done()
	return err
}

func (w *World) gatewayAt(address string) *lab.Process {
	return w.Gateways[slices.IndexFunc(w.Gateways, func(g *lab.Process) bool { return g.Host.Address == address })]
}

func (w *World) eachMapping(what string, do func(*load.Mapping) error) (err error) {
	for _, m := range w.mappings {
		w.Events.Add(what, m.Name)
		err = errors.Join(err, do(m))
	}
	return err
}

func (w *World) changeSettings(ctx context.Context) error {
	return w.eachMapping("update", func(m *load.Mapping) error { return m.Update(ctx) })
}

func (w *World) updateMappings(ctx context.Context) error {
	return w.duringSlowCalls(ctx, func([]*lab.Process) error { return w.changeSettings(ctx) })
}

// whilePaused pauses the mappings during slow calls, and resumes each of them after do.
func (w *World) whilePaused(ctx context.Context, what string, do func(*load.Mapping) error) error {
	return w.duringSlowCalls(ctx, func([]*lab.Process) error {
		return errors.Join(
			w.eachMapping("pause", func(m *load.Mapping) error { return m.Enable(ctx, false) }),
			w.eachMapping(what, func(m *load.Mapping) error { return errors.Join(do(m), m.Enable(ctx, true)) }),
		)
	})
}

func (w *World) pauseMappings(ctx context.Context) error {
	return w.whilePaused(ctx, "resume", func(*load.Mapping) error { return wait.For(ctx, w.span(0, 3*time.Second)) })
}

func (w *World) rewindMappings(ctx context.Context) error {
	return w.whilePaused(ctx, "rewind and resume", func(m *load.Mapping) error {
		return m.Rewind(ctx, func() error {
			_, err := w.Consumers(ctx, "rewind", m.UUID, "--to", "trim-horizon", "--yes")
			return err
		})
	})
}

func (w *World) reshardMappings(ctx context.Context) error {
	return w.duringSlowCalls(ctx, func([]*lab.Process) error {
		for range 2 {
			w.reshardWithin(ctx, 30*time.Second)
		}
		return nil
	})
}

func (w *World) restartCaller(ctx context.Context) error {
	var stopped *lab.Process
	if err := w.duringSlowCalls(ctx, func(callers []*lab.Process) error {
		stopped = callers[w.Rand.IntN(len(callers))]
		w.Events.Add("SIGTERM", stopped.Name)
		return stopped.Stop(ctx)
	}); err != nil {
		return err
	}
	for moved := false; !moved; {
		if err := w.duringSlowCalls(ctx, func(callers []*lab.Process) error {
			if moved = slices.Contains(callers, stopped); stopped.Running() {
				return nil
			}
			return w.startGateway(ctx, stopped)
		}); err != nil {
			return fmt.Errorf("no mapping has moved to %s: %w", stopped.Name, err)
		}
	}
	return nil
}

func (w *World) killCaller(ctx context.Context) error {
	return w.duringSlowCalls(ctx, func(callers []*lab.Process) error {
		caller := callers[w.Rand.IntN(len(callers))]
		err := w.changeSettings(ctx)
		w.Events.Add("kill -9", caller.Name)
		caller.Kill()
		return errors.Join(err, w.down(ctx, w.some(1), w.span(0, 2*time.Second)), w.startGateway(ctx, caller))
	})
}

func (w *World) refuseCaller(ctx context.Context) error {
	m := w.mappings[w.Rand.IntN(len(w.mappings))]
	nextCaller := func() (string, error) {
		ctx, release := context.WithCancel(ctx)
		defer release()
		return m.Hold(ctx)
	}
	refused, err := nextCaller()
	if err != nil {
		return err
	}
	w.Events.Add("can't reach "+m.Name, w.gatewayAt(refused).Name)
	defer m.Refuse(func(gateway string) bool { return gateway == refused })()
	for caller := refused; caller == refused; {
		if caller, err = nextCaller(); err != nil {
			return err
		}
	}
	w.Events.Add("moved", m.Name)
	return nil
}

// stopFunctions leaves all calls of one function hanging until ctx ends. One call is not enough: if it retries a failed
// batch, its shard counts as failing and not as stalled.
func (w *World) stopFunctions(ctx context.Context) error {
	order := w.Rand.Perm(len(w.mappings))
	down, hanging := w.mappings[order[0]], w.mappings[order[1]]
	w.Events.Add("function hangs", hanging.Name)
	hanging.Hang(ctx)
	w.Events.Add("function down", down.Name)
	end := down.Refuse(func(string) bool { return true })
	w.awaitTrouble(ctx, down, verdict.Failing, time.Minute)
	end()
	w.Events.Add("function up", down.Name)
	w.awaitTrouble(ctx, hanging, verdict.Stalled, 2*time.Minute)
	return nil
}
