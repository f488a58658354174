package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"shardstream/internal/wait"
)

// firstParent is read before main, because a parent that has ended by then can't be noticed.
var firstParent = os.Getppid()

const parentCheckEvery = 100 * time.Millisecond

// StopWithParent calls stop when the parent process has ended, which gives this process another parent.
// Linux's Pdeathsig does not serve, because it also fires when only the parent's thread ends.
func (e *Env) StopWithParent(stop func()) {
	signal.Ignore(syscall.SIGHUP) // the parent may outlive its terminal, and still need this process
	e.Background(func(ctx context.Context) {
		for os.Getppid() == firstParent {
			if wait.For(ctx, parentCheckEvery) != nil {
				return
			}
		}
		stop()
		e.Log.Info("stopping, because the parent process has ended", "parent", firstParent)
	})
}
