// Package wait pauses a goroutine until a time has passed or its context has ended.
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
