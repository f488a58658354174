package model

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// location is the model of a place for backups.
type location struct {
	path               string
	rollbacks, giveUps int  // those of the world, when the location was new
	drilled            bool // a drill has tried to back up to it
	branched           bool // production was restored from a backup that was not the newest
}

// backup is the model of a backup of production that has reported success.
type backup struct {
	*location
	name          string
	step, returns int
	cluster       int // vault.restores when it was made
	goBack        func()
}

// vault holds the backups of a world.
type vault struct {
	*world
	current  *location // of production's job
	made     []backup
	restores int        // of production. Each one founds a new cluster
	drill    *modelSite // its process runs only during its steps
}

// backups backs production up, restores it, and runs drills beside it.
func backups(w *world) {
	v := &vault{world: w}
	v.moveOn()
	restorable := func() bool { return len(v.made) > 0 && w.straggler == nil }

	w.offer("back up", 5, v.canBackUp, v.backUp)
	w.offer("restore the newest backup", 2, restorable, func() { v.restore(v.newest(), nil) })
	w.offer("restore a point in time", 1, restorable, func() {
		b := pick(w, v.made)
		until := b.step - w.rand.IntN(min(b.step, 10))
		w.note("up to step %d", until)
		v.current.branched = true
		v.restore(b, nil, "--backup", b.name, "--until", w.began[until].Format(time.RFC3339Nano), "--accept-loss", "trimmed,empty")
		restored := func(r record) bool { return r.stored < until }
		for _, s := range w.streams {
			s.records = s.filter(restored)
		}
		for _, s := range w.replaced {
			s.records = s.filter(restored)
		}
	})
	w.offer("mistake: restore all brokers but one", 2, func() bool { return restorable() && w.isCluster() }, func() {
		v.restore(v.newest(), pick(w, w.Brokers[1:])) // without the first broker, no other one starts
	})
	w.offer("restore for a drill", 2, func() bool { return restorable() && v.drill == nil }, func() {
		v.drill = newSite(w, "drill", false)
		b := v.newest()
		_, err := w.Run(w.t.Context(), "restore", b.path, "--backup", b.name, "--node-id", "drill", "--data-dir", v.drill.Gateway.Dir)
		w.must(err)
	})
	w.offer("mistake: the drill backs up to production's location", 4, func() bool { return v.drill != nil }, func() {
		v.drill.start()
		_, err := v.drill.operate("backup", v.current.path)
		w.note("error %v", err)
		v.current.drilled = true
		v.drill.killAll()
	})
	w.atEnd(func() { // success must mean restorable, even if no step has tried it
		if len(v.made) > 0 {
			_, err := w.Run(w.t.Context(), "restore", v.newest().path, "--backup", v.newest().name, "--dry-run")
			w.must(err)
		}
	})
}

func (v *vault) newest() backup { return v.made[len(v.made)-1] }

func (v *vault) moveOn() {
	v.current = &location{path: v.Path("copies", v.newName("backups")), rollbacks: v.rollbacks, giveUps: v.giveUps}
}

// inDoubt reports whether a location may have backups of two histories.
func (v *vault) inDoubt(l *location) bool { return l.branched || l.rollbacks < v.rollbacks }

// hasOtherClusters reports whether a backup's location may also have backups of another cluster.
func (v *vault) hasOtherClusters(b backup) bool {
	return b.drilled || slices.ContainsFunc(v.made, func(other backup) bool { return other.location == b.location && other.cluster != b.cluster })
}

// canBackUp reports whether the cluster or the location has each record. Otherwise a backup would wait a minute.
func (v *vault) canBackUp() bool {
	if v.intact() || v.straggler != nil || len(v.made) == 0 {
		return v.intact() && len(v.streams) > 0
	}
	last := v.newest()
	for _, lost := range v.lost {
		if slices.ContainsFunc(lost, func(r record) bool { return r.stored >= last.step }) {
			return false
		}
	}
	return last.returns == v.returns && !v.inDoubt(v.current) && v.current.giveUps == v.giveUps
}

// backUp makes a backup. The product may refuse it only if it can't know which history the location should keep.
func (v *vault) backUp() {
	var made struct{ Name string }
	mayRefuse := v.inDoubt(v.current) || v.current.drilled && v.newest().returns < v.returns
	v.await(func() error {
		err := v.ask(&made, "backup", v.current.path, "--verify")
		if err != nil && mayRefuse {
			v.note("takes a new location after %v", err)
			v.moveOn()
			mayRefuse = false
		}
		return err
	})
	if v.current.giveUps < v.giveUps { // the location may have the records, so the model can't say what a restore returns
		v.note("also to a new location")
		v.moveOn()
		v.backUp()
		return
	}
	v.made = append(v.made, backup{v.current, made.Name, v.step(), v.returns, v.restores, v.snapshot()})
}

// restore destroys production's disks, and restores the backup b. Unless the flags name b, the product
// must choose b, or ask for a name. If forgotten is not nil, that broker starts on an empty directory.
func (v *vault) restore(b backup, forgotten *node, flags ...string) {
	v.note("of step %d", b.step)
	v.killAll()
	v.wipe(v.Brokers...)
	var names []string
	for _, n := range v.Brokers {
		names = append(names, n.Name)
	}
	if flags = append(flags, "--json", "--nodes", strings.Join(names, ",")); v.archive() != "" && !v.chance(3) {
		v.note("into the archive")
		flags = append(flags, "--archive", v.archive())
	}
	restore := func(n *node) (string, error) {
		return v.Run(v.t.Context(), append([]string{"restore", b.path, "--node-id", n.Name, "--data-dir", n.Dir}, flags...)...)
	}
	out, err := restore(v.Brokers[0])
	if err != nil && (v.hasOtherClusters(b) || v.inDoubt(b.location)) && strings.Contains(err.Error(), "--backup") {
		v.note("by its name")
		flags = append(flags, "--backup", b.name)
		out, err = restore(v.Brokers[0])
	}
	v.must(err)
	var first struct{ Name, ClusterID string }
	v.must(json.Unmarshal([]byte(out), &first))
	if first.Name != b.name {
		v.note("the product chooses another backup")
	}
	flags = append(flags, "--backup", first.Name, "--cluster-id", first.ClusterID)
	for _, n := range v.Brokers[1:] {
		_, err := restore(n)
		v.must(err)
	}
	b.goBack()
	v.restores++
	clear(v.lost)
	for _, s := range v.streams {
		s.uncertain = s.givenUp
		v.meet("restore", s, values(s.records)...)
		s.breakMirror()
	}
	if forgotten != nil {
		v.startWithout(forgotten, restore)
	}
	v.start()
	_, err = v.operate("cluster", "resume-deliveries", "--yes")
	v.must(err)
}

// startWithout starts a restored cluster in which one broker lacks its share. `cluster recover` must
// count the records that it would give up. The operator then accepts that loss, or restores the broker.
func (v *vault) startWithout(forgotten *node, restore func(*node) (string, error)) {
	v.note("without %s", forgotten.Name)
	v.wipe(forgotten)
	v.launch(v.Nodes()...)
	plan := v.awaitLosses()
	// The model can't say what is left of a ledger, or read a deleted stream.
	if slices.ContainsFunc(plan.Shards, func(l loss) bool { return v.streams[l.Stream] == nil }) || v.chance(3) {
		v.note("restores it after all")
		v.KillNodes(forgotten)
		v.wipe(forgotten)
		_, err := restore(forgotten)
		v.must(err)
		v.launch(forgotten)
		v.recoverAll()
		return
	}
	v.note("accepts the loss of %d records", plan.AcceptLoss)
	plan = v.recoverAll()
	v.start()
	for _, l := range plan.Shards {
		if lost := v.dropLost(v.streams[l.Stream], l.Shard); lost < l.KnownLost || lost > l.LostAtMost {
			v.failf("%s/%s has lost %d records, but `cluster recover` announced %d to %d", l.Stream, l.Shard, lost, l.KnownLost, l.LostAtMost)
		}
	}
}

// losses is what `cluster recover --json` prints.
type losses struct {
	Silent     []string
	AcceptLoss int
	Shards     []loss
}

type loss struct {
	Stream, Shard         string
	WaitsFor              []string
	Copies                []struct{ Node, State string }
	KnownLost, LostAtMost int
}

// awaitLosses waits until all brokers answer, and each offline shard needs only the operator.
func (w *world) awaitLosses() (plan losses) {
	w.await(func() error {
		plan = losses{}
		st, err := w.status()
		if err = errors.Join(err, w.ask(&plan, "cluster", "recover")); err != nil {
			return err
		}
		ready := len(st.Nodes) == len(w.Brokers) && len(plan.Silent) == 0 && len(plan.Shards) == st.Shards.Offline
		for _, l := range plan.Shards {
			ready = ready && len(l.WaitsFor) == 0 && len(l.Copies) > 0
		}
		if !ready {
			return fmt.Errorf("cluster status: %+v; cluster recover: %+v", st, plan)
		}
		return nil
	})
	return plan
}

// recoverAll accepts the loss that `cluster recover` announces, and returns that announcement.
func (w *world) recoverAll() (accepted losses) {
	w.await(func() error {
		plan := w.awaitLosses()
		if len(plan.Shards) == 0 {
			return nil
		}
		_, err := w.operate("cluster", "recover", "--accept-loss", fmt.Sprint(plan.AcceptLoss))
		for _, l := range plan.Shards { // a shard that has changed meanwhile is refused, and announced again
			accepted.Shards = append(slices.DeleteFunc(accepted.Shards, func(old loss) bool { return old.Stream == l.Stream && old.Shard == l.Shard }), l)
		}
		return errors.Join(err, fmt.Errorf("shards are offline after their recovery: %+v", plan))
	})
	return accepted
}
