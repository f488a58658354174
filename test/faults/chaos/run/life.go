//go:build linux

package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/network"
)

// lifeNemeses returns nemeses that imitate operators: restarts, upgrades, reshards, and replacements
// of brokers, disks and certificates.
func lifeNemeses() []Nemesis {
	return []Nemesis{
		{
			Name: "rolling-restart", Strike: restartInTurn,
			What: "each broker in turn is stopped with SIGTERM and started again",
		},
		{
			Name: "upgrade", Needs: Previous, Strike: upgradeInTurn,
			What: "each broker and then each gateway is upgraded to the new release, and after each upgrade a broker is killed",
			// A short episode ends in the middle of the upgrade.
			Leaves: []string{"until all brokers are (updated|upgraded)", "the upgrade waits for these gateways"},
		},
		{
			Name: "certificates", Needs: TLS, Strike: rotateCertificates,
			What: "certificates are renewed, and the authority and the gossip key are rotated, while brokers are killed",
		},
		{
			Name: "keys-away", Needs: Keys, Strike: takeKeys,
			What: "one gateway has no keys for the encrypted stream, and then both",
		},
		{
			Name: "reshard", Planned: true, Strike: reshardOnce,
			What: "one reshard after the other",
		},
		{
			Name: "reshard-kill", Strike: killDuringReshard,
			What: "a broker is killed during a reshard",
		},
		{
			Name: "wipe", Strike: wipeOneDisk,
			What: "a broker is killed, and starts again with an empty disk",
		},
		{
			Name: "alone-then-wiped", Strike: wipeLastSurvivor,
			What: "two of three brokers are killed, then the third loses its disk, and all start again",
		},
		{
			Name: "wipe-at-floor", Strike: wipeAtMinInSync,
			What: "one of three brokers is down; then one of the other two loses its disk while the last one is down too",
		},
		{
			Name: "wipe-slow", Padding: 8 << 10, Strike: killDuringSlowCopy,
			What: "one of three brokers is down; another one loses its disk, and the last one is killed before it has copied much to it",
		},
		{
			Name: "old-copy", Strike: restoreOldDisk,
			What: "a broker's disk is restored from a copy that is some seconds old",
		},
		{
			Name: "membership", Strike: replaceOneBroker,
			What: "a broker joins, and another is drained and removed",
		},
		{
			Name: "membership-kill", Strike: replaceDuringFaults,
			What: "a broker joins, and another is drained and removed, while a third one is killed and the stream is resharded",
		},
	}
}

func restartInTurn(ctx context.Context, w *World) error {
	for _, b := range w.Brokers {
		if ctx.Err() != nil {
			return nil
		}
		if err := w.stop(ctx, b); err != nil {
			return err
		}
		if err := w.up(ctx, []*lab.Broker{b}); err != nil {
			return err
		}
		if err := w.healthyWithin(ctx, time.Minute); err != nil {
			return fmt.Errorf("after the restart of %s: %w", b.Name, err)
		}
	}
	return nil
}

func upgradeInTurn(ctx context.Context, w *World) error {
	for _, b := range w.Brokers {
		if ctx.Err() != nil {
			return nil
		}
		w.Events.Add("upgrade", b.Name)
		stopping, cancel := w.within(ctx, time.Minute)
		err := b.Stop(stopping)
		cancel()
		if err != nil {
			return err
		}
		b.Use(w.cfg.Program)
		if err := w.up(ctx, []*lab.Broker{b}); err != nil {
			return err
		}
		if err := w.down(ctx, w.some(1), w.span(0, time.Second)); err != nil {
			return err
		}
	}
	return upgradeGateways(ctx, w)
}

// upgradeGateways lets the metadata level rise, which waits for the last gateway.
func upgradeGateways(ctx context.Context, w *World) error {
	for _, g := range w.Gateways {
		if ctx.Err() != nil {
			return nil
		}
		w.Events.Add("upgrade", g.Name)
		g.Kill()
		g.Use(w.cfg.Program)
		if err := w.startGateway(ctx, g); err != nil {
			return err
		}
		if err := w.down(ctx, w.some(1), w.span(0, time.Second)); err != nil {
			return err
		}
	}
	return nil
}

func reshardOnce(ctx context.Context, w *World) error {
	w.Events.Add("reshard", "stream")
	if err := w.Reshard(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	return nil
}

func killDuringReshard(ctx context.Context, w *World) error {
	done := make(chan error, 1)
	w.Events.Add("reshard", "stream")
	go func() { done <- w.Reshard(ctx) }()
	wait.For(ctx, w.span(0, 50*time.Millisecond))
	err := w.down(ctx, w.some(1), w.span(0, time.Second))
	if failed := <-done; err == nil && ctx.Err() == nil && failed != nil {
		w.Events.Add("reshard failed", failed.Error())
	}
	return err
}

func wipeOneDisk(ctx context.Context, w *World) error {
	b := w.anyBroker()
	if err := w.killAndAwaitCopies(ctx, b); err != nil {
		return err
	}
	w.Events.Add("disk emptied", b.Name)
	if err := os.RemoveAll(b.Disk.Path()); err != nil {
		return err
	}
	if err := w.up(ctx, []*lab.Broker{b}); err != nil {
		return err
	}
	return w.healthyWithin(ctx, 2*time.Minute)
}

func wipeLastSurvivor(ctx context.Context, w *World) error {
	all := w.some(len(w.Brokers))
	few := w.minority() + 1
	for _, b := range all[few-1:] {
		w.killOne(b)
	}
	wait.For(ctx, w.span(2*time.Second, 4*time.Second)) // with a bug, the last broker would accept puts alone now
	if err := w.wipe(all[:1]); err != nil {
		return err
	}
	return w.restore(ctx, all)
}

func wipeAtMinInSync(ctx context.Context, w *World) error {
	all := w.some(len(w.Brokers))
	third, wiped, other := all[2:], all[:1], all[1:2]
	if err := w.killAndAwaitCopies(ctx, third[0]); err != nil {
		return err
	}
	w.killOne(other[0])
	if err := w.wipe(wiped); err != nil {
		return err
	}
	if err := w.start(append(wiped[:1:1], third...)); err != nil {
		return err
	}
	wait.For(ctx, w.span(2*time.Second, 5*time.Second))
	return w.restore(ctx, all)
}

func killDuringSlowCopy(ctx context.Context, w *World) error {
	all := w.some(len(w.Brokers))
	third, wiped, other := all[2], all[0], all[1]
	if err := w.killAndAwaitCopies(ctx, third); err != nil {
		return err
	}
	if err := w.wipe(all[:1]); err != nil {
		return err
	}
	slow := network.Rule{Rate: 150 << 10}
	w.Network.Set(other.Host, wiped.Host, slow)
	w.Network.Set(other.Host, third.Host, slow)
	if err := w.start([]*lab.Broker{wiped, third}); err != nil {
		return err
	}
	wait.For(ctx, w.span(6*time.Second, 9*time.Second)) // until the broker with the new disk may vote again
	w.killOne(other)
	w.Network.Heal()
	wait.For(ctx, w.span(2*time.Second, 5*time.Second))
	return w.restore(ctx, all)
}

func restoreOldDisk(ctx context.Context, w *World) error {
	b := w.anyBroker()
	copied := filepath.Join(filepath.Dir(b.Log), "copy-"+b.Name)
	w.killOne(b)
	if err := os.RemoveAll(copied); err != nil {
		return err
	}
	if err := os.CopyFS(copied, os.DirFS(b.Disk.Path())); err != nil {
		return err
	}
	victims := []*lab.Broker{b}
	if err := w.up(ctx, victims); err != nil {
		return err
	}
	healthy, cancel := w.within(ctx, 2*time.Minute)
	defer cancel()
	if err := w.Healthy(healthy); err != nil {
		return err
	}
	wait.For(ctx, w.span(time.Second, 3*time.Second))
	w.killOne(b)
	w.Events.Add("old disk", b.Name)
	if err := os.RemoveAll(b.Disk.Path()); err != nil {
		return err
	}
	if err := os.CopyFS(b.Disk.Path(), os.DirFS(copied)); err != nil {
		return err
	}
	if err := w.up(ctx, victims); err != nil {
		return err
	}
	return w.Healthy(healthy)
}

func replaceOneBroker(ctx context.Context, w *World) error {
	return w.replaceBroker(ctx, func(*lab.Broker) (finish func()) { return func() {} })
}

func replaceDuringFaults(ctx context.Context, w *World) error {
	var beside sync.WaitGroup
	var failed error
	err := w.replaceBroker(ctx, func(old *lab.Broker) (finish func()) {
		third := w.Brokers[w.Rand.IntN(len(w.Brokers)-1)]
		for third == old {
			third = w.Brokers[w.Rand.IntN(len(w.Brokers)-1)]
		}
		away, later := w.span(0, time.Second), w.span(0, time.Second)
		beside.Go(func() {
			wait.For(ctx, later)
			failed = w.down(ctx, []*lab.Broker{third}, away)
		})
		beside.Go(func() {
			if err := w.Reshard(ctx); err != nil && ctx.Err() == nil {
				w.Events.Add("reshard failed", err.Error())
			}
		})
		return beside.Wait
	})
	return errors.Join(err, failed)
}

// rotateCertificates takes the next step of a rotation and renews all certificates. One broker is down
// while its files change. Another kill follows while the processes read their new files.
func rotateCertificates(ctx context.Context, w *World) error {
	ctx, cancel := w.within(ctx, 2*time.Minute)
	defer cancel()
	step, days := []string{"add", "use", "retire"}[w.renewals%3], 400+w.renewals
	w.renewals++
	absent := w.some(1)
	w.kill(absent, w.led(ctx))
	w.Events.Add("rotate "+step+" and renew", "all certificates")
	if err := errors.Join(w.Certs(ctx, "rotate", step, "--yes"), w.Certs(ctx, "renew", "--days", fmt.Sprint(days)), w.up(ctx, absent)); err != nil {
		return err
	}
	if err := w.down(ctx, w.some(1), w.span(0, time.Second)); err != nil {
		return err
	}
	// The later expiry shows that a process has read the files of this step.
	return w.AwaitCertificates(ctx, time.Now().AddDate(0, 0, days-1))
}

// takeKeys removes the keyrings of the gateways. The second gateway first accepts puts for so long that a
// new record could use up its receives at the first gateway.
func takeKeys(ctx context.Context, w *World) (err error) {
	for i, away := range []time.Duration{8 * time.Second, 3 * time.Second} {
		w.Events.Add("keys away", w.Gateways[i].Name)
		err = errors.Join(err, w.TakeKeys(w.Gateways[i]))
		wait.For(ctx, away)
	}
	for _, g := range w.Gateways {
		err = errors.Join(err, w.GiveKeys(g))
	}
	w.Events.Add("heal", "keys")
	wait.For(ctx, 2*time.Second) // until the gateways have noticed
	return err
}

// wipe kills brokers and empties their disks.
func (w *World) wipe(victims []*lab.Broker) error {
	for _, b := range victims {
		w.killOne(b)
		w.Events.Add("disk emptied", b.Name)
		w.impair(b)
		if err := os.RemoveAll(b.Disk.Path()); err != nil {
			return err
		}
	}
	return nil
}

// restore starts the brokers that are down, and waits until the cluster is healthy.
func (w *World) restore(ctx context.Context, all []*lab.Broker) error {
	if err := w.start(slices.DeleteFunc(slices.Clone(all), (*lab.Broker).Running)); err != nil {
		return err
	}
	return w.healthyWithin(ctx, 2*time.Minute)
}

// healthyWithin waits up to d until the cluster is healthy, even if ctx ends.
func (w *World) healthyWithin(ctx context.Context, d time.Duration) error {
	ctx, cancel := w.within(ctx, d)
	defer cancel()
	return w.Healthy(ctx)
}

// killAndAwaitCopies kills a broker and waits until all shards have two copies without it. Call it
// before damaging a disk, because the cluster survives the loss of only one disk.
func (w *World) killAndAwaitCopies(ctx context.Context, b *lab.Broker) error {
	w.killOne(b)
	ctx, cancel := w.within(ctx, time.Minute)
	defer cancel()
	for {
		if err := w.restartLateExits(ctx, b); err != nil {
			return err
		}
		s, err := w.Status(ctx)
		if err == nil && s.Shards.Offline == 0 && s.Shards.BelowMinInSync == 0 {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("without %s, not all shards have two copies: %+v %w", b.Name, s.Shards, ctx.Err())
		}
		wait.For(ctx, 50*time.Millisecond)
	}
}

// tooFew is a part of the error for a drain that would leave too few running brokers.
const tooFew = "brokers that are up, and there are shards that need"

// replaceBroker adds a broker, and drains and removes an old broker. It calls meanwhile before the
// drain, and finish after the drain.
func (w *World) replaceBroker(ctx context.Context, meanwhile func(old *lab.Broker) (finish func())) error {
	ctx, cancel := w.within(ctx, 3*time.Minute)
	defer cancel()
	if err := w.Healthy(ctx); err != nil {
		return err
	}
	w.Events.Add("join", "another broker")
	if _, err := w.AddBroker(ctx); err != nil {
		return err
	}
	old := w.Brokers[w.Rand.IntN(len(w.Brokers)-1)]
	if w.target != nil {
		old = w.target
	}
	w.Events.Add("drain", old.Name)
	finish := meanwhile(old)
	out, err := w.Cluster(ctx, "drain", old.Name, "--wait")
	for ; err != nil && ctx.Err() == nil && strings.Contains(err.Error(), tooFew); out, err = w.Cluster(ctx, "drain", old.Name, "--wait") {
		wait.For(ctx, 200*time.Millisecond)
	}
	finish()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	w.Events.Add("remove", old.Name)
	if err := w.watcher.Follow(ctx, "cluster remove", func(args []string) error {
		if err := old.Stop(ctx); err != nil {
			return err
		}
		_, err := w.Cluster(ctx, args[1], append(args[2:], "--yes")...)
		return err
	}); err != nil {
		return err
	}
	w.Forget(old)
	return w.Healthy(ctx)
}
