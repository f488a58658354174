// Package readers tests each kind of reader against each event, on the real binary.
//
// An event (events_test.go) starts a cluster, attaches one reader of each kind (kinds_test.go), and then states after each
// step which records the readers must have, and which problem they must report. It has one expectation for all kinds. Each
// intended difference is an exception with a reason, so a new kind must follow every rule until an exception says otherwise.
//
//	go test ./test/e2e/readers -run TestReaders/trim
//
// SHARDSTREAM_PROGRAM names another binary to test. SHARDSTREAM_PATIENCE is the number of seconds after which a step gives up.
//
// Records expire only after a day. So TestEveryReaderThroughEveryEvent in test/e2e uses a scripted shard leader for an expiry, and
// for events that come between two reads of one search or backup.
package readers

import (
	"os"
	"testing"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

// program is the path of the binary. TestMain builds it, unless the environment variable names one.
var program = os.Getenv("SHARDSTREAM_PROGRAM")

func TestMain(m *testing.M) {
	form.SlowSuite()
	form.Parallel(6)
	if program != "" {
		os.Exit(m.Run())
	}
	os.Exit(proctest.Run(&program, m.Run))
}

// TestReaders has a subtest EVENT/KIND for each cell of the table.
func TestReaders(t *testing.T) {
	for _, e := range events {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			defer w.report()
			e.happen(w)
		})
	}
}
