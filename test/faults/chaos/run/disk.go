//go:build linux

package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/powerfs"
)

// powerDisks returns a function that creates disks for a lab. program is the powerfs binary.
func powerDisks(program string) func(node, backing string) (lab.Disk, error) {
	return func(node, backing string) (lab.Disk, error) {
		mount, platter := filepath.Join(backing, "mount"), filepath.Join(backing, "platter")
		if err := errors.Join(os.MkdirAll(mount, 0o755), os.MkdirAll(platter, 0o755)); err != nil {
			return nil, err
		}
		p, err := powerfs.Start(program, mount, platter)
		if err != nil {
			return nil, err
		}
		return p, nil
	}
}

// heal ends all faults of a disk.
func heal(d lab.Disk) error {
	if p, ok := d.(*powerfs.Process); ok {
		return p.Heal()
	}
	return nil
}

func disk(b *lab.Broker) *powerfs.Process { return b.Disk.(*powerfs.Process) }

// powerLoss cuts the power of brokers at the same moment, and restores it after a while.
func (w *World) powerLoss(ctx context.Context, victims []*lab.Broker, torn bool, away time.Duration) error {
	if err := w.powerOff(victims, torn); err != nil {
		return err
	}
	wait.For(ctx, away)
	return w.powerOn(ctx, victims)
}

// powerOff cuts the power of brokers at the same moment. torn keeps random parts of unsynced
// writes.
func (w *World) powerOff(victims []*lab.Broker, torn bool) error {
	what := "power loss"
	if torn {
		what = "power loss, torn writes"
	}
	failed := make(chan error, len(victims))
	for _, b := range victims {
		w.Events.Add(what, b.Name)
		seed := w.Rand.Uint64()
		go func() {
			// Cut the power before the kill, so that the process's last writes are lost too.
			err := disk(b).PowerLoss(powerfs.Loss{Torn: torn, Seed: seed})
			b.Kill()
			failed <- err
		}()
	}
	var errs []error
	for range victims {
		errs = append(errs, <-failed)
	}
	return errors.Join(errs...)
}

// powerOn restores the brokers' power, heals their disks, and waits until the brokers serve again.
func (w *World) powerOn(ctx context.Context, victims []*lab.Broker) error {
	for _, b := range victims {
		if err := errors.Join(disk(b).PowerOn(), disk(b).Heal()); err != nil {
			return err
		}
	}
	return w.up(ctx, victims)
}

// powerNemeses returns nemeses that combine a disk fault with a reshard or a second fault.
func powerNemeses() []Nemesis {
	return []Nemesis{
		{Name: "power-slow", Needs: Disks, What: "all brokers lose power during a reshard, while one or two have slow syncs; those two start first", Strike: func(ctx context.Context, w *World) error {
			all := w.some(len(w.Brokers))
			slow := 1 + w.Rand.IntN(2)
			if w.Rand.IntN(2) == 0 { // the leader starts last, so the followers must have all that they acknowledged
				slices.Reverse(all)
				slow = 2
			}
			for _, b := range all[:slow] {
				w.Events.Add("slow disk", b.Name)
				if err := disk(b).Slow(w.span(100*time.Millisecond, 350*time.Millisecond)); err != nil {
					return err
				}
			}
			wait.For(ctx, w.span(300*time.Millisecond, 1500*time.Millisecond))
			resharded := make(chan struct{})
			go func() {
				defer close(resharded)
				w.reshardWithin(ctx, 10*time.Second)
			}()
			defer func() { <-resharded }()
			wait.For(ctx, w.span(0, 400*time.Millisecond))
			if err := w.powerOff(all, w.Rand.IntN(2) == 0); err != nil {
				return err
			}
			if err := w.powerOn(ctx, all[:2]); err != nil {
				return err
			}
			wait.For(ctx, w.span(time.Second, 5*time.Second))
			return w.powerOn(ctx, all[2:])
		}},
		{Name: "slow-disk-then-kill", Needs: Disks, What: "the disk of one broker is slow three times, and then another broker is down for 25 s", Strike: func(ctx context.Context, w *World) error {
			ctx = context.WithoutCancel(ctx) // this fault needs its full time to have an effect
			two := w.some(2)
			for range 3 {
				if err := w.restore(ctx, two); err != nil {
					return err
				}
				w.Events.Add("slow disk", two[0].Name)
				if err := disk(two[0]).Slow(700 * time.Millisecond); err != nil {
					return err
				}
				wait.For(ctx, 2*time.Second)
				if err := disk(two[0]).Heal(); err != nil {
					return err
				}
				w.Events.Add("heal", two[0].Name)
			}
			wait.For(ctx, 2*time.Second)
			return w.down(ctx, two[1:], 25*time.Second)
		}},
		{Name: "low-disk", Needs: Disks, What: "disks have less free space than the reserve during a reshard, and one of these brokers restarts", Strike: func(ctx context.Context, w *World) error {
			low := w.some(1 + w.Rand.IntN(len(w.Brokers)))
			for _, b := range low {
				left := 1<<20 + w.Rand.Int64N(lab.DiskReserve/2)
				w.Events.Add("low disk", fmt.Sprintf("%s: %d MiB", b.Name, left>>20))
				w.impair(b)
				if err := disk(b).Full(left); err != nil {
					return err
				}
			}
			w.reshardWithin(ctx, 3*time.Second)
			w.kill(low[:1], w.led(ctx))
			if err := w.start(low[:1]); err != nil {
				return err
			}
			wait.For(ctx, w.span(2*time.Second, 6*time.Second))
			for _, b := range low {
				if err := disk(b).Heal(); err != nil {
					return err
				}
			}
			w.Events.Add("heal", "disks")
			return w.restore(ctx, w.Brokers)
		}},
	}
}

func diskNemeses() []Nemesis {
	return []Nemesis{
		{Name: "power-all", Needs: Disks, What: "all brokers lose power at the same moment, and all writes that were not synced", Strike: func(ctx context.Context, w *World) error {
			return w.powerLoss(ctx, w.Brokers, false, w.span(0, time.Second))
		}},
		{Name: "power-torn", Needs: Disks, What: "all brokers lose power, and a random part of the unsynced writes survives", Strike: func(ctx context.Context, w *World) error {
			return w.powerLoss(ctx, w.Brokers, true, w.span(0, time.Second))
		}},
		{
			Name: "power-thin", Needs: Disks, Shards: 64, Padding: 8 << 10, Args: thinArgs,
			What: "all brokers lose power while they write the small tails of many shards to shared files, and move them on",
			Strike: func(ctx context.Context, w *World) error {
				wait.For(ctx, w.span(2*time.Second, 6*time.Second))
				return w.powerLoss(ctx, w.Brokers, w.Rand.IntN(2) == 0, w.span(0, time.Second))
			},
		},
		{Name: "power-one", Needs: Disks, What: "one broker loses power", Strike: func(ctx context.Context, w *World) error {
			return w.powerLoss(ctx, w.some(1), w.Rand.IntN(2) == 0, w.span(0, 2*time.Second))
		}},
		{Name: "power-pause", Needs: Disks, What: "one broker loses power while another is frozen, and then forms a majority with the third", Strike: func(ctx context.Context, w *World) error {
			three := w.some(len(w.Brokers))
			w.Events.Add("SIGSTOP", three[0].Name)
			three[0].Pause()
			wait.For(ctx, w.span(time.Second, 2*time.Second))
			err := w.powerLoss(ctx, three[1:2], w.Rand.IntN(2) == 0, 0)
			wait.For(ctx, w.span(0, 2*time.Second))
			w.Events.Add("SIGCONT", three[0].Name)
			three[0].Resume()
			return err
		}},
		{Name: "slow-disk", Needs: Disks, What: "each sync of one broker takes 50 to 500 ms", Strike: func(ctx context.Context, w *World) error {
			return w.badDisk(ctx, "slow disk", func(d *powerfs.Process) error {
				return d.Slow(w.span(50*time.Millisecond, 500*time.Millisecond))
			}, w.span(time.Second, 6*time.Second))
		}},
		{Name: "hung-disk", Needs: Disks, Stall: hungDisk, What: "no sync of one broker returns for 1 to 15 s; after 10 s it exits by design", Strike: func(ctx context.Context, w *World) error {
			return w.badDisk(ctx, "hung disk", func(d *powerfs.Process) error { return d.Hang() }, w.span(time.Second, 15*time.Second))
		}},
		{Name: "failing-disk", Needs: Disks, What: "the syncs or writes of one broker fail; it exits by design", Strike: func(ctx context.Context, w *World) error {
			op := []powerfs.Op{powerfs.OpSync, powerfs.OpWrite, powerfs.OpSyncDir}[w.Rand.IntN(3)]
			return w.badDisk(ctx, "failing "+string(op), func(d *powerfs.Process) error {
				return d.Fail(powerfs.Failure{Op: op, Skip: w.Rand.IntN(20), Count: 1})
			}, w.span(time.Second, 3*time.Second))
		}},
		{Name: "full-disk", Needs: Disks, What: "the disk of one broker is full", Strike: func(ctx context.Context, w *World) error {
			return w.badDisk(ctx, "full disk", func(d *powerfs.Process) error { return d.Full(w.Rand.Int64N(64 << 10)) }, w.span(time.Second, 6*time.Second))
		}},
		{Name: "rot", Needs: Disks, What: "a bit in a file of one broker flips while the broker is down", Strike: func(ctx context.Context, w *World) error {
			return w.corrupt(ctx, func(d *powerfs.Process) (string, error) {
				f, err := d.FlipBit(w.file(), w.Rand.Uint64())
				return fmt.Sprintf("%s at %d", f.Path, f.Offset), err
			})
		}},
		{
			Name: "rot-live", Needs: Disks, Padding: 8 << 10, Args: []string{"--scrub-interval", "2s", "--tail-cache", "1048576"},
			What: "bits in segments of one broker flip while it runs; a read or the scrub must find them, and the broker must get the records from others",
			Strike: func(ctx context.Context, w *World) error {
				if w.corrupted == nil {
					w.corrupted = w.anyBroker() // damage only one disk
				}
				f, err := disk(w.corrupted).FlipBit("shards/*/*/*.seg", w.Rand.Uint64())
				if err != nil {
					wait.For(ctx, time.Second)
					return nil // there is no segment yet
				}
				w.flips++
				w.Events.Add("damage", fmt.Sprintf("%s %s at %d", w.corrupted.Name, f.Path, f.Offset))
				wait.For(ctx, w.span(time.Second, 4*time.Second))
				return nil
			},
			Check: func(ctx context.Context, w *World) string {
				if w.corrupted == nil {
					return "no bit was flipped"
				}
				found, err := w.corrupted.Metric(ctx, "shardstream_log_damage_found_total")
				open, err2 := w.corrupted.Metric(ctx, "shardstream_damaged_ranges")
				w.Events.Add("found by checksum", fmt.Sprintf("%.0f ranges of %d flipped bits", found, w.flips))
				switch {
				case errors.Join(err, err2) != nil:
					return errors.Join(err, err2).Error()
				case w.flips > 0 && found == 0:
					return fmt.Sprintf("%d bits were flipped, and none was found", w.flips)
				case open > 0:
					return fmt.Sprintf("%.0f damaged ranges were not repaired", open)
				}
				return ""
			},
		},
		{
			Name: "rot-thin", Needs: Disks, Shards: 64, Padding: 8 << 10, Args: thinArgs,
			What: "a file with the small tails of many shards loses its end while its broker is down",
			Strike: func(ctx context.Context, w *World) error {
				wait.For(ctx, w.span(time.Second, 4*time.Second))
				return w.corrupt(ctx, func(d *powerfs.Process) (string, error) {
					c, err := d.TruncateFile("shards/shared/*", w.Rand.Uint64())
					return fmt.Sprintf("%s from %d to %d", c.Path, c.Old, c.New), err
				})
			},
		},
		{Name: "cut-files", Needs: Disks, What: "a file of one broker loses its end while the broker is down", Strike: func(ctx context.Context, w *World) error {
			return w.corrupt(ctx, func(d *powerfs.Process) (string, error) {
				c, err := d.TruncateFile(w.file(), w.Rand.Uint64())
				return fmt.Sprintf("%s from %d to %d", c.Path, c.Old, c.New), err
			})
		}},
	}
}

// thinArgs make brokers fill and empty their shared files every few seconds.
var thinArgs = []string{"--journal-budget", "1048576", "--tail-cache", "1048576"}

// file returns a random pattern of files to damage.
func (w *World) file() string {
	return []string{"journal/*", "shards/*/*/*", "raft/*"}[w.Rand.IntN(3)]
}

// badDisk gives one broker's disk a fault for a while. It starts the broker again if the
// fault has ended it.
func (w *World) badDisk(ctx context.Context, what string, do func(*powerfs.Process) error, length time.Duration) error {
	b := w.anyBroker()
	w.Events.Add(what, b.Name)
	w.impair(b)
	if err := do(disk(b)); err != nil {
		return err
	}
	wait.For(ctx, length)
	if err := disk(b).Heal(); err != nil {
		return err
	}
	w.Events.Add("heal", b.Name)
	w.ended = append(w.ended, b.Process)
	return w.restartEnded(ctx, b)
}

// restartEnded starts a broker if the fault of its disk has ended it.
func (w *World) restartEnded(ctx context.Context, b *lab.Broker) error {
	if b.Running() {
		return nil
	}
	_ = b.Crashes() // a broker ends by itself if its disk fails
	return w.up(ctx, []*lab.Broker{b})
}

// restartLateExits starts the brokers that were still shutting down when the fault of their disk ended.
func (w *World) restartLateExits(ctx context.Context, except *lab.Broker) error {
	for _, b := range w.Brokers {
		if b == except || !w.mayEnd(b.Process) {
			continue
		}
		if err := w.restartEnded(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// corrupt kills a broker, damages one of its files and starts the broker again. The cluster must
// become healthy without help.
func (w *World) corrupt(ctx context.Context, do func(*powerfs.Process) (string, error)) error {
	b := w.anyBroker()
	if err := w.killAndAwaitCopies(ctx, b); err != nil {
		return err
	}
	what, err := do(disk(b))
	if err != nil {
		what = err.Error() // there is no such file yet
	}
	w.Events.Add("damage", b.Name+" "+what)
	w.impair(b)
	w.ended = append(w.ended, b.Process)
	if err := w.up(ctx, []*lab.Broker{b}); err != nil {
		return err
	}
	return w.healthyWithin(ctx, 90*time.Second)
}

// mayEnd reports whether a process may have ended by itself, because its disk had a fault.
func (w *World) mayEnd(p *lab.Process) bool {
	return slices.Contains(w.ended, p)
}
