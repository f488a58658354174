//go:build linux

package run

import (
	"context"
	"slices"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/network"
)

// lagNemeses returns nemeses that strike while an in-sync replica lacks the newest records. With
// --acknowledge two, such records are acknowledged, and the next leader may have to fetch them.
func lagNemeses() []Nemesis {
	return []Nemesis{
		{Name: "lag-then-kill", What: "a follower gets nothing from the leader for a moment, and then the leader is killed", Strike: func(ctx context.Context, w *World) error {
			all, err := w.lag(ctx)
			if err != nil {
				return err
			}
			w.killOne(all[0])
			wait.For(ctx, w.span(2*time.Second, 3*time.Second))
			w.Network.Heal()
			return w.up(ctx, all[:1])
		}},
		{Name: "lag-then-wipe", What: "a follower gets nothing from the leader for a moment; then the other two brokers are killed, and one loses its disk and starts first", Strike: func(ctx context.Context, w *World) error {
			all, err := w.lag(ctx)
			if err != nil {
				return err
			}
			holders := []*lab.Broker{all[0], all[2]}
			if w.Rand.IntN(2) == 0 {
				slices.Reverse(holders)
			}
			w.kill(holders, nil)
			if err := w.wipe(holders[:1]); err != nil {
				return err
			}
			w.Network.Heal()
			if err := w.start(holders[:1]); err != nil {
				return err
			}
			wait.For(ctx, w.span(2*time.Second, 5*time.Second)) // with a bug, the lagging follower would lead now
			return w.restore(ctx, all)
		}},
		{Name: "lag-then-power", Needs: Disks, What: "the disk of one broker hangs for a moment; then that broker loses power together with the leader or a follower, and starts first", Strike: func(ctx context.Context, w *World) error {
			all, err := w.leaderFirst(ctx)
			if err != nil {
				return err
			}
			two := all[:2]
			if w.Rand.IntN(3) > 0 {
				slices.Reverse(two) // a follower lags, and not the leader
			}
			w.Events.Add("hung disk", two[0].Name)
			if err := disk(two[0]).Hang(); err != nil {
				return err
			}
			wait.For(ctx, w.span(100*time.Millisecond, 600*time.Millisecond))
			if err := w.powerOff(two, w.Rand.IntN(2) == 0); err != nil {
				return err
			}
			if err := w.powerOn(ctx, two[:1]); err != nil {
				return err
			}
			wait.For(ctx, w.span(time.Second, 3*time.Second))
			return w.powerOn(ctx, two[1:])
		}},
		{Name: "other-acknowledge", Leaves: []string{"^--acknowledge is two on"}, What: "brokers restart with the other value of --acknowledge, and the leader is killed while a follower lags", Strike: func(ctx context.Context, w *World) error {
			for _, b := range w.some(1 + w.Rand.IntN(len(w.Brokers))) {
				other := map[bool]string{true: "all", false: "two"}[b.Getenv(acknowledgeVariable) == "two"]
				w.Events.Add("--acknowledge "+other, b.Name)
				b.Setenv(acknowledgeVariable, other)
				if err := w.down(ctx, []*lab.Broker{b}, 0); err != nil {
					return err
				}
			}
			all, err := w.lag(ctx)
			if err != nil {
				return err
			}
			w.killOne(all[0])
			wait.For(ctx, w.span(0, 2*time.Second))
			w.Network.Heal()
			return w.up(ctx, all[:1])
		}},
	}
}

// leaderFirst waits until all replicas are in sync. It returns the brokers in a random order, except
// that the first one leads a shard or a ledger.
func (w *World) leaderFirst(ctx context.Context) ([]*lab.Broker, error) {
	err := w.healthyWithin(ctx, 2*time.Minute)
	w.aimAt(ctx, w.anyOf(append([]string{stream}, w.ledgers...)))
	return w.some(len(w.Brokers)), err
}

// lag returns the brokers as leaderFirst does. It cuts the way from the first to the second, and
// returns before the leader would evict that follower. The caller heals the network.
func (w *World) lag(ctx context.Context) ([]*lab.Broker, error) {
	all, err := w.leaderFirst(ctx)
	if err != nil {
		return nil, err
	}
	w.Events.Add("link cut", all[0].Name+" to "+all[1].Name)
	w.Network.Set(all[0].Host, all[1].Host, network.Rule{Cut: true})
	wait.For(ctx, w.span(50*time.Millisecond, 300*time.Millisecond))
	return all, nil
}
