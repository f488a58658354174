// Package realclients tests `shardstream dev` with client libraries that take long
// to install: the Java SDK, KCL 1 to 3, the KPL, consumers by other authors in Go,
// JavaScript and Python, and tools such as Flink and Terraform. The scripts that
// test/e2e always runs, with boto3 and the JavaScript SDK, run here too, with
// signatures and with TLS.
//
// The tests are skipped unless SHARDSTREAM_CLIENTS is set. `make test-outside ONLY=clients` installs the
// libraries and sets the variable. A test whose library couldn't be installed is skipped and prints
// the reason. At the end the run prints a table with one row for each client: its version, what was
// tested, the records put and processed, and the result. A row says "works" only if the client
// passed its test in this run.
package realclients

import (
	"fmt"
	"os"
	"testing"

	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

// program is the path of the shardstream program: SHARDSTREAM_PROGRAM, or else a build of the repository.
var program = os.Getenv("SHARDSTREAM_PROGRAM")

func TestMain(m *testing.M) {
	if os.Getenv("SHARDSTREAM_CLIENTS") == "" {
		os.Exit(m.Run()) // all tests are skipped
	}
	tests := func() int {
		status := m.Run()
		if err := results.publish(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return status
	}
	if program != "" {
		os.Exit(tests())
	}
	os.Exit(proctest.Run(&program, tests))
}
