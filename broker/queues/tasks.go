package queues

import "context"

// tasks runs at most one goroutine for each key. It is not safe for concurrent use.
type tasks[K comparable] struct {
	ctx   context.Context
	stops map[K]func()
}

func newTasks[K comparable](ctx context.Context) tasks[K] { return tasks[K]{ctx, make(map[K]func())} }

// start runs work, unless the key has a goroutine. work must run until its context ends.
func (t tasks[K]) start(key K, work func(context.Context)) {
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
func (t tasks[K]) stop(key K) {
	if stop := t.stops[key]; stop != nil {
		stop()
		delete(t.stops, key)
	}
}

func (t tasks[K]) close() {
	for key := range t.stops {
		t.stop(key)
	}
}
