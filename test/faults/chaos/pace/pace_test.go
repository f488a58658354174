package pace

import (
	"context"
	"errors"
	"testing"
	"time"
)

// TestTimeout checks that a timeout ends with context.DeadlineExceeded, and that the clock
// reports each beat that counts.
func TestTimeout(t *testing.T) {
	beats := make(chan time.Time, 1000)
	c, err := Start(t.TempDir(), func(at time.Time) { beats <- at })
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := c.WithTimeout(t.Context(), 2*Beat)
	defer cancel()
	<-ctx.Done()
	if !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		t.Error(context.Cause(ctx))
	}
	if err := c.Stop(); err != nil {
		t.Error(err)
	}
	if n := c.count(); n != len(beats) {
		t.Errorf("%d beats count, but %d were reported", n, len(beats))
	}
	if s := c.Share(); s < 0 || s > 1 {
		t.Errorf("the share is %v", s)
	}
}
