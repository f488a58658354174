package pump

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/delivery/assign"
	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/simworld"
)

const slowTimeout = 2 * time.Minute

// fleet starts gateways whose function takes time, and continues after a hang-up. It checks E9 for mappings with one
// lane. Its fields and methods need the world's lock.
type fleet struct {
	*world
	takes     func(data string) time.Duration // by the call's first record
	busyUntil map[string]time.Time            // by function and shard
	fails     func(*pb.LeaseRequest) bool     // decides which calls don't reach the lease store
	timeout   time.Duration
	slots     int
	moves     int // how often a gateway has passed an assignment to another
}

type member struct {
	*process
	name   string
	cutOff bool   // from all functions
	only   string // the one function that it knows, or empty
}

// newFleet returns a fleet in which the first call with the record "slow" takes a minute.
func newFleet(w *world) *fleet {
	slow := map[string]time.Duration{"slow": time.Minute}
	return &fleet{
		world: w, timeout: slowTimeout, slots: 16,
		busyUntil: map[string]time.Time{}, fails: func(*pb.LeaseRequest) bool { return false },
		takes: func(data string) time.Duration { defer delete(slow, data); return slow[data] },
	}
}

func (f *fleet) join() *member {
	g := &member{}
	g.process = f.start(func(cfg *Config) {
		g.name = cfg.Name
		store, find := cfg.Store, cfg.Function
		cfg.Store = func(ctx context.Context, r *pb.LeaseRequest) (_ *pb.LeaseResponse, err error) {
			f.Do(func() {
				if f.fails(r) {
					err = simworld.ErrFault
				} else if owner, _ := assignmentIn(r); owner != "" && owner != g.name {
					f.moves++
				}
			})
			if err != nil {
				return nil, err
			}
			return store(ctx, r)
		}
		cfg.Function = func(name string) *function.Function {
			quick, knows := find(name), false
			if f.Do(func() { knows = g.only == "" || g.only == name }); quick == nil || !knows {
				return nil
			}
			slow := *quick
			f.Do(func() { slow.Timeout, slow.Concurrency = f.timeout, f.slots })
			slow.Invoke = func(ctx context.Context, c function.Call) function.Result { return f.invoke(ctx, g, quick, c) }
			return &slow
		}
	})
	return g
}

// assignmentIn reports whether a request writes an assignment, and returns its new owner.
func assignmentIn(r *pb.LeaseRequest) (owner string, ok bool) {
	if w := r.GetWrite().GetWrites(); len(w) == 1 && leasestore.Get(w[0].Item, "epoch") != nil {
		return string(leasestore.Get(w[0].Item, "value").GetScalar()), true
	}
	return "", false
}

func (f *fleet) invoke(ctx context.Context, g *member, quick *function.Function, c function.Call) function.Result {
	var e event
	if err := json.Unmarshal(c.Event, &e); err != nil {
		f.T.Error(err)
	}
	first, until := e.Records[0].Kinesis, time.Time{}
	n, _ := stream.ParseSequence(first.SequenceNumber)
	f.Do(func() {
		if key := fmt.Sprint(quick.Name, "/", n.Shard); !g.cutOff {
			if left := time.Until(f.busyUntil[key]); left > 0 {
				f.T.Errorf("E9: a call of %s begins %s before the previous one ends", key, left)
			}
			until = time.Now().Add(f.takes(string(first.Data)))
			f.busyUntil[key] = until
		}
	})
	if !until.IsZero() {
		if r := quick.Invoke(ctx, c); wait.For(ctx, time.Until(until)) == nil {
			return r
		}
	}
	return function.Result{Problem: "no connection"}
}

// timedStore is the lease store with the ages of its items.
func (f *fleet) timedStore() ownstore.Store {
	return func(ctx context.Context, r *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		response, err := f.store()(ctx, r)
		response.NowMs = time.Now().UnixMilli()
		return response, err
	}
}

func (f *fleet) assignments() map[string]assignments.Assignment {
	assigned, err := assignments.Store(f.timedStore()).All(f.T.Context(), metadata.FeatureLevel)
	if err != nil {
		f.T.Error(err)
	}
	return assigned
}

func (f *fleet) expectOwner(name string) {
	if f.T.Helper(); f.assignments()[mappingID].Owner != name {
		f.T.Errorf("the assignment is %+v, want the owner %q", f.assignments()[mappingID], name)
	}
}

func (f *fleet) enable(on bool) { f.putMapping(mappingID, func(m *pb.Mapping) { m.Enabled = on }) }

// replace deletes a mapping, and creates another with its function.
func (f *fleet) replace(old, next string) {
	var name string
	f.putMapping(old, func(m *pb.Mapping) {
		name, m.Transition = m.Settings.Function, pb.MappingTransition_MAPPING_TRANSITION_DELETING
	})
	f.putMapping(next, func(m *pb.Mapping) { m.Settings.Function = name })
}

// runPlannedSchedule makes only planned changes, during slow calls and with a lease store that fails now and then.
func runPlannedSchedule(t *testing.T, seed uint64) {
	f := newFleet(newWorld(t, seed, defaults))
	f.takes = func(string) time.Duration { return time.Duration(f.Rand.IntN(2)*f.Rand.IntN(30)) * time.Second }
	failedAt := time.Now()
	f.fails = func(*pb.LeaseRequest) bool {
		if time.Since(failedAt) < assignments.HeartbeatLife || !f.Chance(20) { // a lapsed beat is no planned change
			return false
		}
		failedAt = time.Now()
		return true
	}
	other := "other"
	f.putMapping(other, func(*pb.Mapping) {})
	var gateways []*member
	f.Do(func() { gateways = []*member{f.join(), f.join()} })
	for step := range 60 {
		f.after(4*time.Second, func() {
			f.put(f.Rand.IntN(16), fmt.Sprint(step))
			switch i := f.Rand.IntN(2); f.Rand.IntN(20) {
			case 0, 1:
				f.putMapping(mappingID, func(m *pb.Mapping) { m.Settings.BatchSize++ })
			case 2, 3, 4:
				f.enable(f.Chance(60))
			case 5:
				gateways[i].cancel()
				gateways[i] = f.join()
			case 6:
				gateways[i].lacks = !gateways[i].lacks
			case 7:
				gateways[i].cutOff = !gateways[i].cutOff
			case 8:
				f.replace(other, other+"+")
				other += "+"
			case 9:
				f.Split(f.shardOf(f.Rand.IntN(16)))
			}
		})
	}
	f.Do(func() { f.enable(true); f.join() })
	f.after(8*time.Minute, func() {
		if got := f.summary().Totals.Handled; got != uint64(len(f.all)) {
			t.Errorf("E1: %d of %d records count as handled", got, len(f.all))
		}
	})
}

func TestPlannedChangeDelaysOnlyTheSlowShard_E9(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fleet, *member)
		within time.Duration
		rest   string
	}{
		"update": {func(f *fleet, _ *member) {
			f.Do(func() { f.putMapping(mappingID, func(m *pb.Mapping) { m.Settings.BatchSize++ }) })
		}, time.Minute, "next"},
		"pause": {func(f *fleet, g *member) {
			f.Do(func() { f.enable(false) })
			f.after(20*time.Second, func() { f.expectOwner(g.name); f.enable(true) })
		}, time.Minute, "next"},
		"delete":          {func(f *fleet, _ *member) { f.Do(func() { f.replace(mappingID, "new") }) }, time.Minute, "slow next"},
		"function leaves": {func(f *fleet, g *member) { f.Do(func() { g.lacks = true }) }, time.Minute, "slow next"},
		"exit": {func(f *fleet, g *member) {
			g.stop()
			f.after(20*time.Second, func() {
				if s := f.summary(); s.FailingShards != 1 || !strings.Contains(s.Error.GetCause(), "previous gateway") {
					f.T.Errorf("the wait shows as %v", s)
				}
			})
		}, slowTimeout, "slow next"},
		"exit and a lower timeout": {func(f *fleet, g *member) {
			g.stop()
			f.Do(func() { f.timeout = time.Minute })
		}, time.Minute + assign.Grace, "slow next"},
		"exit and rewind": {func(f *fleet, g *member) {
			f.Do(func() { f.enable(false) })
			g.stop()
			f.Do(func() { f.rewind(&pb.MappingCheckpoint{Version: 9}); f.enable(true) })
		}, slowTimeout, "slow next"},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, defaults, []string{"slow"}, func(w *world) {
				f, began := newFleet(w), time.Now()
				g := f.join()
				f.after(time.Second, func() { f.join(); f.put(0, "next") })
				c.change(f, g)
				f.after(12*time.Second, func() { f.put(8, "beside") })
				f.after(time.Second, func() { f.expectCalls("slow|beside") })
				f.after(c.within+2*assign.HeartbeatEvery-time.Since(began), func() { f.expectCalls("slow|beside|" + c.rest) })
			})
		})
	}
}

func TestAllShardsAwaitANoticeIfTheFunctionTakesOneCall(t *testing.T) {
	scenario(t, defaults, []string{"slow"}, func(w *world) {
		f := newFleet(w)
		f.slots = 1
		g := f.join()
		f.after(time.Second, func() { f.join(); f.put(8, "beside"); g.cancel() })
		f.after(time.Minute, func() { f.expectCalls("slow") })
		f.after(slowTimeout, func() { f.checkSettled(f.all) })
	})
}

func TestAssignmentWithoutAWorkerIsFreed(t *testing.T) {
	scenario(t, defaults, nil, func(w *world) {
		f := newFleet(w)
		f.putMapping("other", func(*pb.Mapping) {})
		g := f.join()
		f.after(time.Second, func() {
			began := time.Now()
			f.fails = func(*pb.LeaseRequest) bool { return time.Since(began) < 5*time.Second }
			f.enable(false)
		})
		f.after(4*time.Second, func() { f.expectOwner(g.name) })
		f.after(2*assign.HeartbeatEvery, func() { f.expectOwner(""); f.replace("other", "new") })
		f.after(time.Second, func() {
			if c, exists := f.assignments()["other"]; exists {
				t.Errorf("a deleted mapping has the assignment %v", c)
			}
		})
	})
}

func TestOutageOfTheStoreMovesNoAssignment_E9(t *testing.T) {
	scenario(t, defaults, []string{"slow"}, func(w *world) {
		f := newFleet(w)
		g := f.join()
		f.after(2*time.Second, func() { f.join() })
		f.after(2*time.Second, func() {
			began := time.Now()
			f.fails = func(*pb.LeaseRequest) bool { return time.Since(began) < 10*assign.HeartbeatEvery } // the other gateway is back first
		})
		f.after(time.Minute, func() { f.expectOwner(g.name); f.expectCalls("slow") })
	})
}

func TestMappingsSpreadToGatewaysThatHaveTheirFunction(t *testing.T) {
	scenario(t, defaults, nil, func(w *world) {
		f := newFleet(w)
		for i := range 9 {
			f.putMapping(fmt.Sprint("z", i), func(*pb.Mapping) {})
		}
		f.join()
		f.after(time.Second, func() { f.join(); f.join(); f.join().only = mappingID })
		for _, d := range []time.Duration{30 * time.Second, 10 * time.Minute} {
			f.after(d, func() {
				load := map[string]int{}
				for _, c := range f.assignments() {
					load[c.Owner]++
				}
				if got := slices.Sorted(maps.Values(load)); !slices.Equal(got, []int{1, 3, 3, 3}) || load[""] > 0 || f.moves > 9 {
					t.Errorf("after %d moves, the gateways have %v", f.moves, load)
				}
			})
		}
	})
}

func TestMappingsLeaveAGatewayThatIsCutOff(t *testing.T) {
	scenario(t, defaults, numbers(1), func(w *world) {
		f := newFleet(w)
		f.putMapping("other", func(*pb.Mapping) {})
		f.Do(func() { f.join().cutOff = true })
		f.after(time.Second, func() { f.join() })
		f.after(time.Minute, func() { f.expectCalls("1|1"); f.moves = 0 })
		for range 60 {
			f.after(time.Minute, func() { f.put(0, "more") })
		}
		f.after(time.Minute, func() {
			if f.checkSettled(f.all); f.moves > 2*2*3 { // there and back, for two mappings and three bans
				t.Errorf("%d moves in an hour", f.moves)
			}
		})
	})
}

func TestGatewaysTakeSlowTurnsWhileNoneReachesTheFunction(t *testing.T) {
	scenario(t, defaults, numbers(1), func(w *world) {
		f := newFleet(w)
		var all []*member
		for i := range 3 {
			f.Do(func() { all = append(all, f.join()); all[i].cutOff = true })
		}
		f.after(10*time.Minute, func() {
			if f.moves > 7 {
				t.Errorf("%d moves in 10 minutes", f.moves)
			}
			all[slices.IndexFunc(all, func(g *member) bool { return g.name != f.assignments()[mappingID].Owner })].cutOff = false
		})
		f.after(5*time.Minute, func() { f.expectCalls("1") })
	})
}

func TestMappingRunsInAStoreWithoutRoomForClients(t *testing.T) {
	scenario(t, defaults, numbers(1), func(w *world) {
		limits := leasestore.DefaultLimits
		limits.Tables, limits.Items, limits.Bytes = 0, 0, 0
		w.leases = leasestore.NewStore(limits)
		w.run(time.Second, func() {
			if s := w.summary(); s.Totals.Handled != 1 {
				t.Errorf("got %v", s)
			}
		})
	})
}

func TestRefusalOfTheStoreShowsWithTheAssignment(t *testing.T) {
	scenario(t, defaults, numbers(1), func(w *world) {
		limits := leasestore.DefaultLimits
		limits.TableItems = 1
		w.leases = leasestore.NewStore(limits)
		w.run(2*assign.HeartbeatEvery, func() {
			if c := newFleet(w).assignments()[mappingID]; !strings.Contains(c.Refusal, "1 items in a table") {
				t.Errorf("got %+v", c)
			}
		})
	})
}

func TestSweepKeepsANoticeUntilItsTimeout_E9(t *testing.T) {
	scenario(t, defaults, nil, func(w *world) {
		ctx, s := w.T.Context(), newFleet(w).timedStore()
		errCreate := s.Create(ctx)
		errPost := assignments.Store(s).Post(ctx, "epoch", assignments.Notice{Left: map[uint32]time.Duration{0: 16 * time.Minute}})
		w.after(15*time.Minute, func() {
			errSweep := assignments.Store(s).Sweep(ctx, func(string, int) bool { return false })
			if r, err := assignments.Store(s).Roster(ctx, metadata.FeatureLevel); r.Notices["epoch"].Left[0] != time.Minute {
				t.Error(r, errCreate, errPost, errSweep, err)
			}
		})
	})
}
