package simworld

import (
	"cmp"
	"context"
	"errors"
	"time"

	"shardstream/metadata"
	"shardstream/stream"
)

// Process is a gateway. All its calls can meet faults. Its fields need the world's lock.
type Process[R Record] struct {
	Seen        *metadata.View
	Dead        bool
	PausedUntil time.Time

	w               *World[R]
	odds, latencyMs int
}

// NewProcess returns a gateway whose messages take up to latencyMs. One in odds faults kills it, and one pauses it.
func (w *World[R]) NewProcess(odds, latencyMs int) *Process[R] {
	return &Process[R]{Seen: w.View, w: w, odds: odds, latencyMs: latencyMs}
}

// ErrFault is the error of a call that has met a fault.
var ErrFault = stream.Errorf(stream.Unavailable, "test", "injected fault")

// Call runs f under the world's lock. Before and after that, the call may fail, and the process may die or
// pause. A paused call takes effect even if its context has ended, as a late packet does.
func (p *Process[R]) Call(ctx context.Context, f func() error) (err error) {
	if err := errors.Join(ctx.Err(), p.Hazard()); err != nil {
		return ErrFault
	}
	p.w.Do(func() { err = f() })
	return cmp.Or(p.Hazard(), err)
}

// Hazard is the way of one message.
func (p *Process[R]) Hazard() (err error) {
	var delay time.Duration
	p.w.Do(func() {
		if w := p.w; w.Chance(w.Faults) {
			switch w.Rand.IntN(p.odds) {
			case 0:
				p.Dead = true
			case 1:
				p.PausedUntil = time.Now().Add(time.Duration(w.Rand.IntN(40)) * time.Second)
			default:
				err = ErrFault
			}
		}
		if p.Dead {
			err = ErrFault
		}
		delay = max(time.Until(p.PausedUntil), time.Duration(1+p.w.Rand.IntN(p.latencyMs))*time.Millisecond)
	})
	time.Sleep(delay)
	return err
}

// Load lags behind the world while there are faults.
func (p *Process[R]) Load() (m *metadata.View) {
	p.w.Do(func() {
		if p.w.Faults == 0 || p.w.Chance(40) {
			p.Seen = p.w.View
		}
		m = p.Seen
	})
	return m
}

func (p *Process[R]) Await(ctx context.Context, ok func(*metadata.View) bool) (m *metadata.View, err error) {
	err = p.w.Await(ctx, func() bool {
		m = p.Load()
		return ok(m)
	})
	return m, err
}
