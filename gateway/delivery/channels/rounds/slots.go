package rounds

import "context"

// slots limit the jobs of all channels of a gateway, and with them its memory (D8).
type slots struct {
	all chan struct{}
	// failing limits the channels whose last attempt has failed to half of the slots, because their
	// stores may hang for minutes.
	failing chan struct{}
}

func newSlots(jobs int) slots {
	return slots{make(chan struct{}, jobs), make(chan struct{}, max(1, jobs/2))}
}

// take waits for one slot, and then takes free slots until it has want. A failing channel gets only
// one slot. If ctx ends, take returns 0. In any case the caller must call release.
func (s slots) take(ctx context.Context, want int, failing bool) (n int, release func()) {
	var held []chan struct{}
	release = func() {
		for _, c := range held {
			<-c
		}
	}
	needed := []chan struct{}{s.all}
	if failing {
		needed, want = []chan struct{}{s.failing, s.all}, 1
	}
	for _, c := range needed {
		select {
		case c <- struct{}{}:
			held = append(held, c)
		case <-ctx.Done():
			return 0, release
		}
	}
	for n = 1; n < want; n++ {
		select {
		case s.all <- struct{}{}:
			held = append(held, s.all)
		default:
			return n, release
		}
	}
	return n, release
}
