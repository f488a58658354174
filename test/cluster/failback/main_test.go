// Package failback runs the commands of the manual's disaster recovery page, as written, on two secured sites.
// A ledger tracks each acknowledged record through a failover and a failback.
package failback

import (
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

// program is the path of the binary. TestMain builds it, unless the environment variable names one.
var program = os.Getenv("SHARDSTREAM_PROGRAM")

func TestMain(m *testing.M) {
	form.SlowSuite()
	form.Parallel(4)
	if program != "" {
		os.Exit(m.Run())
	}
	os.Exit(proctest.Run(&program, m.Run))
}

// repeat calls f twice a second until the test ends or calls stop, which waits for the last call.
func repeat(t *testing.T, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for wait.For(ctx, 500*time.Millisecond) == nil {
			f()
		}
	})
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}
