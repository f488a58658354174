package ledger

import "context"

// Tasks runs at most one goroutine for each key. It is not safe for concurrent use.
type Tasks[K comparable] struct {
	ctx   context.Context
	stops map[K]func()
}

func NewTasks[K comparable](ctx context.Context) Tasks[K] { return Tasks[K]{ctx, make(map[K]func())} }

// Start runs work, unless the key has a goroutine. work must run until its context ends.
func (t Tasks[K]) Start(key K, work func(context.Context)) {
	if t.stops[key] != nil {
		return
	}
	ctx, cancel := context.WithCancel(t.ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		work(ctx)
	}()
	t.stops[key] = func() {
		cancel()
		<-ended
	}
}

// stop ends the key's goroutine, if it has one, and waits for it.
func (t Tasks[K]) stop(key K) {
	if stop := t.stops[key]; stop != nil {
		stop()
		delete(t.stops, key)
	}
}

// Keep stops the goroutines of all other keys, and waits for them.
func (t Tasks[K]) Keep(keys map[K]bool) {
	for key := range t.stops {
		if !keys[key] {
			t.stop(key)
		}
	}
}

func (t Tasks[K]) Close() { t.Keep(nil) }
