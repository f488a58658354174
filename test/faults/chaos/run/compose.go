//go:build linux

package run

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"shardstream/internal/wait"
)

// together returns a nemesis that combines three faults at the same time: one of first, one
// of second, and reshards.
func together(first, second []Nemesis) Nemesis {
	return Nemesis{
		Name: "everything", Needs: Disks, Stall: hungDisk, What: "a fault of a process or disk, a fault of the network, and reshards at the same time",
		Strike: func(ctx context.Context, w *World) error {
			a, b := first[w.Rand.IntN(len(first))], second[w.Rand.IntN(len(second))]
			over, stop := context.WithCancel(ctx)
			defer stop()
			failed := make(chan error, 2)
			beside := *w
			// With a shared source, the random choices would depend on the scheduler.
			beside.Rand = rand.New(rand.NewPCG(w.Rand.Uint64(), 0))
			beside.target = nil // otherwise both faults would always hit the same broker
			go func() { failed <- b.Strike(over, &beside) }()
			go func() {
				for over.Err() == nil {
					if err := w.Reshard(over); err != nil && over.Err() == nil {
						w.Events.Add("reshard failed", err.Error())
						wait.For(over, time.Second)
					}
				}
				failed <- nil
			}()
			err := a.Strike(ctx, w)
			stop()
			return errors.Join(err, <-failed, <-failed)
		},
	}
}

func without(all []Nemesis, names ...string) []Nemesis {
	return slices.DeleteFunc(slices.Clone(all), func(n Nemesis) bool { return slices.Contains(names, n.Name) })
}
