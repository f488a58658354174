//go:build linux

package rehearsal

import (
	"context"
	"slices"
	"sync"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// shift is the time between the starts of two incidents. Each lasts for two shifts, and so outlasts --replace-after.
const shift = 45 * time.Second

// An incident lasts until its context ends, and then removes its cause.
type incident func(context.Context) error

// week has the targets of the incidents.
type week struct {
	*deployment
	schedule schedule
	log      *logbook
	shop     *shop
	ads      *ads
}

func (w week) incidents() map[string]incident {
	return map[string]incident{
		"runaway":   w.ads.runAway,
		"zone":      w.loseZone,
		"link":      w.slowDownLink,
		"bucket":    w.loseBucket,
		"replay":    w.ads.replay,
		"keys":      w.rotateKeys,
		"brokers":   w.addBrokers,
		"full-disk": w.fillDisk,
		"slow-disk": w.slowDownDisk,
	}
}

// play overlaps each incident with the previous one, and then with the next one. It returns when each one ran.
func (w week) play() map[string]span {
	times := make(map[string]span)
	var running sync.WaitGroup
	defer running.Wait()
	for _, name := range w.schedule.order {
		at := span{time.Now(), time.Now().Add(2 * shift)}
		times[name] = at
		running.Go(func() {
			ctx, cancel := context.WithDeadline(w.t.Context(), at.to)
			defer cancel()
			tell(w.t, "BEGIN %s", name)
			if err := w.incidents()[name](ctx); err != nil {
				w.t.Errorf("%s: %v", name, err)
			}
			tell(w.t, "END %s", name)
		})
		_ = wait.For(w.t.Context(), shift)
	}
	return times
}

// hold keeps a fault of the hardware until ctx ends. The status must show the symptoms all that time.
func (w week) hold(ctx context.Context, begin, end func(*machines), symptoms ...symptom) error {
	if err := w.change(begin); err != nil {
		return err
	}
	every(ctx, time.Second, func(int) {
		for _, s := range symptoms {
			w.log.observe(s, time.Now(), true)
		}
	})
	return w.change(end)
}

func (w week) loseZone(ctx context.Context) error {
	zone := w.schedule.darkZone
	down := func(node string) symptom { return symptom{node + " is down", "broker " + node + " .*does not respond"} }
	return w.hold(ctx, func(m *machines) { m.darkZone = zone }, func(m *machines) { m.darkZone = "" }, down(zone+"1"), down(zone+"2"))
}

// slowDownLink has no symptom of its own, because a link that carries its traffic in time degrades nothing.
func (w week) slowDownLink(ctx context.Context) error {
	broker := w.broker(w.schedule.slowLink)
	return w.hold(ctx, func(m *machines) { m.slow = broker }, func(m *machines) { m.slow = nil })
}

func (w week) loseBucket(ctx context.Context) error {
	return w.hold(ctx, func(m *machines) { m.storeCut = true }, func(m *machines) { m.storeCut = false }, bucketAway)
}

// addBrokers follows docs/operate/disk-space.md. The rebalance goes on by itself.
func (w week) addBrokers(ctx context.Context) error {
	if err := w.change(func(m *machines) { m.inService = append(m.inService, w.spares...) }); err != nil {
		return err
	}
	return cluster.Poll(ctx, time.Second, func(ctx context.Context) error {
		for n := range w.running() {
			if !slices.Contains(w.spares, n) {
				continue
			}
			if _, err := n.Get(ctx, "/readyz"); err != nil {
				return err
			}
		}
		_, err := w.Operate(ctx, "cluster", "rebalance")
		return err
	})
}

// rotateKeys replaces the shop's access key, the master key and the CA, as the manual describes. It spreads the steps over its time.
func (w week) rotateKeys(ctx context.Context) error {
	patient, cancel := context.WithTimeout(context.WithoutCancel(ctx), proctest.MaxWait)
	defer cancel()
	command := func(args ...string) func() error {
		return func() error {
			_, err := w.Run(patient, args...)
			return err
		}
	}
	edit := func(file string, change func() error) func() error {
		return func() error { return w.distribute(patient, file, change) }
	}
	rotateCA := func(step string) func() error {
		return edit("certs", command("certs", "rotate", step, "--yes", "--dir", w.Path("certs")))
	}
	for _, step := range []func() error{
		edit("keys.yaml", func() error { return w.writeKeys("SHOP1", "SHOP2") }),
		func() error { w.shop.key.id.Store(new("SHOP2")); return nil },
		rotateCA("add"),
		rotateCA("use"),
		command("keyring", "rotate", w.Path("keyring.yaml"), "alias/aws/kinesis"),
		command("stream", "encryption", orders, "on"),
		rotateCA("retire"),
		edit("keys.yaml", func() error { return w.writeKeys("SHOP2") }),
	} {
		_ = wait.For(ctx, shift/5)
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
