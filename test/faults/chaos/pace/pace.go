// Package pace has a clock that only advances while this machine keeps up. On an overloaded
// machine, every program is slow, so a limit in seconds would test the machine.
package pace

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"shardstream/internal/wait"
)

const (
	// Beat is the pause in each beat, and the time by which a counted beat advances the clock.
	Beat = 200 * time.Millisecond
	// late is the longest duration of a beat that counts. On an idle machine, a beat takes
	// about 10 ms longer than Beat.
	late = 250 * time.Millisecond
	// stretch limits the real duration of a timeout, as a multiple of the requested duration.
	stretch = 5
)

// Clock counts beats. A beat is a pause, some hashing and a synced write. A broker needs the
// same resources to make progress. Beats that take too long do not count, so the clock stops
// while the machine is overloaded.
type Clock struct {
	file *os.File
	each func(at time.Time)
	stop context.CancelFunc
	done chan struct{}

	mu          sync.Mutex
	counted, of int // beats that count, and all beats
}

// Start starts a clock that writes to a file in dir. The clock calls the function each after every
// beat that counts.
func Start(dir string, each func(at time.Time)) (*Clock, error) {
	f, err := os.Create(filepath.Join(dir, "pace"))
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	c := &Clock{file: f, each: each, stop: stop, done: make(chan struct{})}
	go c.run(ctx)
	return c, nil
}

func (c *Clock) run(ctx context.Context) {
	defer close(c.done)
	work := make([]byte, 8<<20)
	for last := time.Now(); wait.For(ctx, Beat) == nil; {
		sum := sha256.Sum256(work)
		_, err := c.file.WriteAt(sum[:], 0)
		err = errors.Join(err, c.file.Sync())
		now := time.Now()
		inTime := err == nil && now.Sub(last) <= late
		c.mu.Lock()
		c.of++
		if inTime {
			c.counted++
		}
		c.mu.Unlock()
		if inTime {
			c.each(now)
		}
		last = now
	}
}

func (c *Clock) Stop() error {
	c.stop()
	<-c.done
	return c.file.Close()
}

// Share returns the share of beats that counted.
func (c *Clock) Share() float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return float64(c.counted) / float64(max(1, c.of))
}

// WithTimeout returns a context that ends when the clock has advanced by d. However slow the clock
// is, the context ends after stretch*d of real time.
func (c *Clock) WithTimeout(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	end := c.count() + int(d/Beat)
	go func() {
		for last := time.Now().Add(stretch * d); c.count() < end && time.Now().Before(last); {
			if wait.For(ctx, Beat) != nil {
				return
			}
		}
		cancel(fmt.Errorf("%w: %s", context.DeadlineExceeded, d))
	}()
	return ctx, func() { cancel(context.Canceled) }
}

func (c *Clock) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counted
}
