// Package conformance compares a real node with the Kinesis API, row by row. Each row tests one thing
// that the service is known to do, including the exact texts of its answers.
//
// The name of a row is SECTION OPERATION/WHAT. The sections are
//
//	1  the wire: requests, headers, JSON and CBOR, malformed input, signatures, dry runs
//	2  SubscribeToShard
//	3  control operations: states, streams, shards, tags, consumers, policies
//	4  records: routing, sizes, sequence numbers, results of puts
//	5  iterators and GetRecords
//	6  hash ranges, splits, merges, filters
//	7  capacity modes
//	8  queues
//	9  channels
//
// reference_test.go names the behaviours of the API that are tested elsewhere or not at all, with
// the reason. Most rows run twice: with JSON over HTTP/1.1, and with the CBOR of the Java SDKs over
// HTTP/2 without TLS. SHARDSTREAM_LONG=1 adds the other two combinations. In texts and names, <S>
// is the row's stream, <A> the account, <R> the region, and <ARN> the stream's ARN.
//
// SHARDSTREAM_CONFORMANCE_ENDPOINT=http://HOST:PORT runs the rows against an existing cluster,
// except those that need a special node. The rows create several hundred streams there.
//
// The package controls nodes only through the command line and the network. The exception is
// clock_test.go, which runs nodes in-process to control their clocks.
package conformance

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

var (
	program string // the path of the shardstream program, which TestMain builds
	scratch string // temporary directory for the program, data directories and logs
)

// maxWait limits each wait. It is long, so that a slow machine does not fail a test.
const maxWait = 2 * time.Minute

func TestMain(m *testing.M) {
	form.Parallel(32)
	os.Exit(proctest.Run(&program, func() int {
		scratch = filepath.Dir(program)
		defer stopNodes()
		return m.Run()
	}))
}
