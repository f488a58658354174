package proctest

import (
	"context"
	"os"
	"syscall"
	"time"
)

// coverageTimeout limits the wait for a process to exit and write its coverage counters.
const coverageTimeout = 15 * time.Second

// measuresCoverage reports whether processes should write coverage counters.
func measuresCoverage() bool { return os.Getenv("GOCOVERDIR") != "" }

// Close ends a process that the test no longer needs. With GOCOVERDIR it first sends SIGTERM, because a killed process
// writes no coverage counters. p may be nil.
func (p *Process) Close() {
	if measuresCoverage() && p.Running() {
		ctx, cancel := context.WithTimeout(context.Background(), coverageTimeout)
		defer cancel()
		p.Send(syscall.SIGCONT) // the test may have paused it
		_ = p.Terminate(ctx)    // the test's result does not depend on this exit status
	}
	p.End()
}
