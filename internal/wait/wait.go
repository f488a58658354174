// Package wait pauses a goroutine until a time has passed or its context has ended.
package wait

import (
	"context"
	"time"
)

// For waits for d. If ctx ends first, For returns ctx.Err() at once.
func For(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
