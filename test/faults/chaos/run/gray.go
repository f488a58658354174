//go:build linux

package run

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"shardstream/test/faults/chaos/network"
)

const (
	// Within recoverWithin, puts must be back at recoveredShare of their earlier rate, over rateWindow.
	recoverWithin  = 30 * time.Second
	recoveredShare = 0.8
	rateWindow     = 3 * time.Second
)

// grayNemeses returns a nemesis for each kind of bad link between each pair of roles.
func grayNemeses() (all []Nemesis) {
	for _, fault := range []struct {
		name string
		rule network.Rule
	}{{"slow", network.Rule{Rate: 200 << 10}}, {"lossy", network.Rule{Loss: 0.05}}, {"one-way", network.Rule{Cut: true}}} {
		for _, pair := range []struct {
			name string
			ends func(*World) (a, b *network.Host)
		}{
			{"broker-broker", func(w *World) (a, b *network.Host) { two := w.some(2); return two[0].Host, two[1].Host }},
			{"gateway-broker", func(w *World) (a, b *network.Host) { return w.Gateways[0].Host, w.anyBroker().Host }},
			{"client-gateway", func(w *World) (a, b *network.Host) { return w.Clients, w.Gateways[0].Host }},
		} {
			all = append(all, Nemesis{
				Name: fault.name + "-" + pair.name, What: fmt.Sprintf("a %s link is %s until the rate of puts has recovered", pair.name, fault.name),
				Padding: 1 << 10,
				Strike: func(ctx context.Context, w *World) error {
					w.aimAt(ctx, stream)
					a, b := pair.ends(w)
					return w.degrade(ctx, a, b, fault.name+" link", fault.rule)
				},
			})
		}
	}
	return all
}

// degrade spoils one link, and checks that the cluster works around it or names the cause.
func (w *World) degrade(ctx context.Context, a, b *network.Host, what string, rule network.Rule) error {
	if w.Rand.IntN(2) == 0 {
		a, b = b, a
	}
	spoil := func() {
		w.Network.Set(a, b, rule)
		if !rule.Cut {
			w.Network.Set(b, a, rule)
		}
	}
	if a == w.Clients || b == w.Clients { // no server can avoid this link, but the other gateway must not stall
		return w.broken(ctx, what, a.Name+" "+b.Name, spoil)
	}
	before := w.putRate(ctx)
	w.Events.Add(what, a.Name+" "+b.Name)
	spoil()
	defer w.Events.Add("heal", "network")
	defer w.Network.Heal()
	var rate float64
	for range recoverWithin / rateWindow {
		if rate = w.putRate(ctx); rate >= recoveredShare*before {
			w.Events.Add("recovered", fmt.Sprintf("%.0f of %.0f records/s", rate, before))
			return nil
		}
	}
	status, err := w.Status(context.WithoutCancel(ctx))
	names := regexp.MustCompile(`broker (` + a.Name + `|` + b.Name + `)\b`)
	for _, f := range status.Findings {
		if names.MatchString(f.What) {
			w.Events.Add("explained", f.What)
			return nil
		}
	}
	return fmt.Errorf("with a %s from %s to %s, puts stay at %.0f of %.0f records/s, and the status does not say why: %v, %v",
		what, a.Name, b.Name, rate, before, status.Findings, err)
}

// putRate measures the acknowledged records per second, even if ctx ends.
func (w *World) putRate(ctx context.Context) float64 {
	ctx, cancel := w.within(ctx, rateWindow)
	defer cancel()
	began, before := time.Now(), w.Acknowledged()
	<-ctx.Done()
	return float64(w.Acknowledged()-before) / time.Since(began).Seconds()
}
