// Package wait pauses a goroutine until a time has passed or its context has ended, and wakes one that waits for work.
// It also computes the pauses of retry loops.
package wait

import (
	"context"
	"time"
)

// For waits for d, or until ctx ends. It returns ctx.Err().
func For(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// Wake signals the goroutine that waits on c, which has a capacity of 1. It never blocks: a pending signal stands for this one too.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed reports whether a channel on which nobody sends is closed. It never blocks.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
