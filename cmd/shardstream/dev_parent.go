package main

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

// stopWithParent calls stop when the parent process has ended, which gives this process another parent.
// Linux's Pdeathsig does not serve, because it also fires when only the parent's thread ends.
func stopWithParent(e *env, stop func()) {
	signal.Ignore(syscall.SIGHUP) // the parent may outlive its terminal, and still need the node
	e.background(func(ctx context.Context) {
		for os.Getppid() == firstParent {
			if wait.For(ctx, parentCheckEvery) != nil {
				return
			}
		}
		stop()
		e.log.Info("stopping, because the parent process has ended", "parent", firstParent)
	})
}
