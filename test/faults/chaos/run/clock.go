//go:build linux

package run

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/harness/mutants"
)

// clockVariable is the environment variable that names a file with a node's clock offset in ms.
const clockVariable = "SHARDSTREAM_TEST_CLOCK"

func clockFile(dir, node string) string { return filepath.Join(dir, "clock-"+node) }

// SetClocks edits the program so that setClock can shift its clock.
var SetClocks = mutants.Mutant{Name: "clocks", Edits: []mutants.Edit{
	{"broker/membership/link/clock.go", "import (\n", "import (\n\t\"os\"\n\t\"strconv\"\n"},
	{
		"broker/membership/link/clock.go", "func() int64 { return time.Now().UnixMilli() },",
		"func() int64 {\n" +
			"\t\t\traw, _ := os.ReadFile(os.Getenv(\"" + clockVariable + "\"))\n" +
			"\t\t\toff, _ := strconv.ParseInt(string(raw), 10, 64)\n" +
			"\t\t\treturn time.Now().UnixMilli() + off\n" +
			"\t\t},",
	},
}}

// setClock sets the offset of a broker's clock from real time.
func (w *World) setClock(b *lab.Broker, off time.Duration) error {
	w.Events.Add("clock off by "+off.String(), b.Name)
	w.noteClock(b.Name, off)
	name := clockFile(w.dir, b.Name)
	// Rename the file into place, so that the broker never reads a part of it.
	if err := os.WriteFile(name+".new", []byte(strconv.FormatInt(off.Milliseconds(), 10)), 0o644); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}

// restartWrong kills the brokers in restarted and late, and shifts the clocks of the brokers in
// wrong by days. It starts the brokers in restarted one by one and tries a reshard. Then it corrects
// the clocks and starts the remaining brokers.
func (w *World) restartWrong(ctx context.Context, wrong, restarted, late []*lab.Broker) error {
	const day = 24 * time.Hour
	off := w.span(2*day, 20*day)
	if w.Rand.IntN(2) == 0 {
		off = -off
	}
	w.kill(slices.Concat(restarted, late), w.led(ctx))
	for _, b := range wrong {
		if err := w.setClock(b, off); err != nil {
			return err
		}
	}
	for _, b := range restarted {
		if err := w.start([]*lab.Broker{b}); err != nil {
			return err
		}
		wait.For(ctx, w.span(0, 2*time.Second)) // makes the first broker the likely raft leader
	}
	wait.For(ctx, w.span(2*time.Second, 6*time.Second))
	w.reshardWithin(ctx, 5*time.Second)
	for _, b := range wrong {
		if err := w.setClock(b, 0); err != nil {
			return err
		}
	}
	return w.restore(ctx, w.Brokers)
}

func clockNemeses() []Nemesis {
	jumps := []time.Duration{time.Second, -time.Second, time.Hour, -time.Hour, 365 * 24 * time.Hour, -365 * 24 * time.Hour, 20 * time.Second, -20 * time.Second}
	return []Nemesis{
		{Name: "clock-restart", Needs: Clocks, What: "one broker restarts with a clock that is wrong by days", Strike: func(ctx context.Context, w *World) error {
			one := w.some(1)
			return w.restartWrong(ctx, one, one, nil)
		}},
		{Name: "clock-restart-pair", Needs: Clocks, What: "one broker restarts with a clock that is wrong by days, while another is down", Strike: func(ctx context.Context, w *World) error {
			all := w.some(len(w.Brokers))
			w.kill(all[1:2], nil)
			return w.restartWrong(ctx, all[:1], all[:1], all[1:2])
		}},
		{Name: "clock-restart-all", Needs: Clocks, What: "all brokers restart; the clock of the first is wrong by days, and the last one starts later", Strike: func(ctx context.Context, w *World) error {
			all := w.some(len(w.Brokers))
			return w.restartWrong(ctx, all[:1], all[:len(all)-1], all[len(all)-1:])
		}},
		{Name: "clocks-restart-all", Needs: Clocks, What: "all brokers restart, and most clocks are wrong by days", Strike: func(ctx context.Context, w *World) error {
			all := w.some(len(w.Brokers))
			return w.restartWrong(ctx, all[w.Rand.IntN(2):], all, nil)
		}},
		{Name: "clock-jump", Needs: Clocks, What: "the clock of one broker jumps by a second, an hour or a year, and back", Strike: func(ctx context.Context, w *World) error {
			b := w.anyBroker()
			if err := w.setClock(b, jumps[w.Rand.IntN(len(jumps))]); err != nil {
				return err
			}
			wait.For(ctx, w.span(time.Second, 5*time.Second))
			return w.setClock(b, 0)
		}},
		{Name: "clock-strobe", Needs: Clocks, What: "the clocks of all brokers jump back and forth, and one broker is killed", Strike: func(ctx context.Context, w *World) error {
			for range 10 {
				for _, b := range w.Brokers {
					if err := w.setClock(b, w.span(-3*time.Second, 3*time.Second)); err != nil {
						return err
					}
				}
				wait.For(ctx, w.span(50*time.Millisecond, 500*time.Millisecond))
			}
			if err := w.down(ctx, w.some(1), w.span(0, time.Second)); err != nil {
				return err
			}
			for _, b := range w.Brokers {
				if err := w.setClock(b, 0); err != nil {
					return err
				}
			}
			return nil
		}},
	}
}
