package verdict

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"shardstream/internal/wait"
)

const (
	// MaxSilence is how long clients may fail before the cluster must report it.
	MaxSilence = 30 * time.Second

	lookEvery = time.Second
	// minLooks is the number of looks after MaxSilence that a judgement needs. One is too few, because a
	// finding rightly ends a moment before the clients notice the cure.
	minLooks = 3
)

// outage is a time in which all calls of a client failed.
type outage struct {
	client, subject string
	from, to        time.Time
}

type client struct {
	served time.Time // of the last success
	outage *outage   // nil unless the last call failed
}

// Observe records the result of a call that has just returned. Calls with the same name must be able to
// replace each other, as puts of one key through different gateways can. The subject is as for Reported.
func (w *Watcher) Observe(name, subject string, called time.Time, served bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.clients[name]
	if c == nil {
		c = &client{}
		w.clients[name] = c
	}
	switch now := time.Now(); {
	case served:
		if c.outage != nil && c.outage.to.Sub(c.outage.from) >= MaxSilence {
			w.ended = append(w.ended, *c.outage)
		}
		*c = client{served: now}
	case c.outage != nil:
		c.outage.to = now
	case called.Before(c.served):
		c.outage = &outage{name, subject, c.served, now}
	default:
		c.outage = &outage{name, subject, called, now}
	}
}

// outages returns the long outages that have ended, the current outages, and all looks.
func (w *Watcher) outages() (ended, current []outage, _ []look) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.clients {
		if c.outage != nil {
			current = append(current, *c.outage)
		}
	}
	return slices.Clone(w.ended), current, slices.Clone(w.looks)
}

// watchOutages looks at the cluster only during long outages, so that it does not slow failovers down.
func (w *Watcher) watchOutages(ctx context.Context) {
	for wait.For(ctx, lookEvery) == nil {
		if _, current, _ := w.outages(); slices.ContainsFunc(current, func(o outage) bool { return time.Since(o.from) >= MaxSilence }) {
			w.look(ctx)
		}
	}
}

// due returns the looks that must show the outage, or nil if they are too few.
func (o outage) due(looks []look) (due []look) {
	for _, l := range looks {
		if l.began.Sub(o.from) >= MaxSilence && !l.ended.After(o.to) {
			due = append(due, l)
		}
	}
	if len(due) < minLooks {
		return nil
	}
	return due
}

// AwaitOutage waits until a current outage has lasted so long that Outages judges it.
func (w *Watcher) AwaitOutage(ctx context.Context) error {
	for wait.For(ctx, lookEvery) == nil {
		if _, current, looks := w.outages(); slices.ContainsFunc(current, func(o outage) bool { return o.due(looks) != nil }) {
			return nil
		}
	}
	return fmt.Errorf("no client has failed for %v", MaxSilence)
}

// Outages judges the outages that lasted longer than MaxSilence, and returns their number. From then on,
// most looks must have had the finding, and the look in the middle must have had an alert.
func (w *Watcher) Outages() (judged int, wrong []error) {
	ended, current, looks := w.outages()
	for _, o := range append(ended, current...) {
		due := o.due(looks)
		if due == nil {
			continue
		}
		judged++
		var silent []error
		for _, l := range due {
			if err := l.names(o.subject); err != nil {
				silent = append(silent, err)
			}
		}
		err := w.cluster.Rules.page(due[:len(due)/2+1])
		if 2*len(silent) > len(due) {
			err = errors.Join(silent[0], err)
		}
		if err != nil {
			wrong = append(wrong, fmt.Errorf("%s (%s) failed for %v from %s, but %w",
				o.client, o.subject, o.to.Sub(o.from).Round(time.Second), o.from.UTC().Format(time.TimeOnly), err))
		}
	}
	return judged, wrong
}
