package realclients

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestTelegraf checks that Telegraf's input processes every record of a stream that is split and
// merged while records are put, and that its output copies each record. After a restart, the input
// must resume at its checkpoints in the lease store.
func TestTelegraf(t *testing.T) {
	r := trial(t, "Telegraf", "JSON, HTTP/1.1", "polling: a split and a merge while records are put; "+
		"every record processed in its key's order, and copied to another stream by the output; a restart at the checkpoints")
	r.needs(t, "telegraf")
	r.version = versionIn("test/clients/telegraf/install.sh", "version=v")(t)

	s := startServer(t)
	c := s.client(t)
	proctest.CreateStream(t, c, sourceStream, 4)
	proctest.CreateStream(t, c, copyStream, 2)
	s.createHarlowTable(t, "telegraf")

	// Telegraf drops the records of an answer that ends a shard. One GetRecords reads all of this
	// closed shard, so a server that ends the shard in the same answer always fails the test.
	l := startLoad(t, c, sourceStream)
	l.History.AwaitMore(t, 3*batchSize)
	proctest.Split(t, c, sourceStream, "shardId-000000000003", "297747071055821155530452781502797185024")

	a := startTelegraf(t, s)
	a.followReshard(t, r, c, sourceStream, l)
	a.checkOrder(t, keyOrder, l)

	last := map[string]string{} // the last sequence number of each shard
	for _, read := range a.processed() {
		last[read.ShardID] = read.SequenceNumber
	}
	proctest.Eventually(t, func() error {
		a.checkAlive(t)
		checkpoints := map[string]string{}
		for _, item := range s.items(t, "telegraf") {
			checkpoints[item.text("shard_id")] = item.text("sequence_number")
		}
		if !maps.Equal(checkpoints, last) {
			return fmt.Errorf("the checkpoints are %v, want %v", checkpoints, last)
		}
		return nil
	})
	stopTelegraf(t, a)

	// Telegraf sets a checkpoint only after all outputs have written the record.
	copied := map[string]bool{}
	for _, read := range history.ReadFrom(t, c, copyStream, &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}).Values() {
		copied[telegrafValue(read.Value)] = true
	}
	for _, put := range l.History.Acknowledgements() {
		if !copied[put.Value] {
			t.Fatalf("the copy has %d of %d values, and lacks %s", len(copied), r.put, put.Value)
		}
	}

	// Telegraf would process a repeated record before the probes, because it keeps each key's order.
	a = startTelegraf(t, s)
	a.awaitReading(t, c, sourceStream)
	stopTelegraf(t, a)
	for value := range a.values {
		if !strings.HasPrefix(value, "probe-") {
			t.Fatalf("after the restart, Telegraf processed %s again", value)
		}
	}
}

func startTelegraf(t *testing.T, s *server) *application {
	t.Helper()
	a := newApplication()
	a.tellsEnds, a.valuesOnly = false, true
	// The input's goroutines write a map without a lock, which can crash it on several cores.
	env := clientEnv("GOMAXPROCS=1", "ENDPOINT="+s.endpoint, "AWS_ENDPOINT_URL_DYNAMODB="+s.endpoint, "STREAM="+sourceStream, "COPY="+copyStream)
	a.workers["w1"] = launch(t, "telegraf", env, func(line string) { a.recordEvent("w1", "value "+telegrafValue(line)) },
		proctest.Repository(".cache", "clients", "telegraf", "bin", "telegraf"), "--config", proctest.Repository("test", "clients", "telegraf", "telegraf.conf"))
	return a
}

// stopTelegraf stops Telegraf and checks its log, because Telegraf continues after most errors.
func stopTelegraf(t *testing.T, a *application) {
	t.Helper()
	p := a.workers["w1"]
	p.Stop(t, syscall.SIGTERM)
	for line := range strings.Lines(p.Output()) {
		if strings.Contains(line, " E! ") && !strings.Contains(line, "context canceled") { // the stop cancels calls
			t.Errorf("Telegraf logged an error: %s", line)
		}
	}
}

var telegrafMetric = regexp.MustCompile(`^kinesis_consumer value="(.*)" \d+\n?$`)

// telegrafValue returns the record's data from a metric in the line protocol. It returns any other
// line unchanged.
func telegrafValue(line string) string { return telegrafMetric.ReplaceAllString(line, "$1") }
