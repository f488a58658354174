package realclients

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestKCLAcrossReshardAndTrim stops an application with default settings, splits its shard, and trims the whole parent.
// The KCL starts a shard without a lease at LATEST, so it reads the children from their start only if the parent still names them.
func TestKCLAcrossReshardAndTrim(t *testing.T) {
	t.Parallel()
	r := trial(t, "KCL 3 (Java)", "CBOR", "default settings: stopped across a split and a trim; every retained record processed")
	r.needs(t, "kcl3")
	r.version = jarVersion(t, "kcl3", "amazon-kinesis-client")
	s, broker := startWithOperator(t, t.TempDir())
	c := s.client(t)
	start := func(worker string) *application {
		a := newApplication()
		env := clientEnv("DEFAULTS=1", "ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM=orders")
		a.startWorker(t, worker, "kcl3", env, "-DdisableWorkerMetrics=true")
		return a
	}

	proctest.CreateStream(t, c, "orders", 1)
	trimmed := startLoadEvery(t, c, "orders", time.Second)
	first := start("before")
	first.awaitProgress(t)
	trimmed.NoErrors(t)
	awaitOutput(t, "kcl orders 1 0 0s", "consumers", "describe", first.name, "--broker", broker)
	first.workers["before"].finish(t)

	proctest.Split(t, c, "orders", "shardId-000000000000", "170141183460469231731687303715884105728")
	cutoff := time.Now().Format(time.RFC3339Nano)
	if _, stderr, status := proctest.Command(program, nil, "stream", "trim", "orders", "--before", cutoff, "--yes", "--broker", broker); status != 0 {
		t.Fatalf("the trim fails: %s", stderr)
	}
	retained := history.New().StartLoad(t, c, "orders", "", 0)
	putBatches(retained, "retained", batchInterval)
	retained.History.AwaitMore(t, 10*batchSize)
	retained.NoErrors(t)
	stored := history.MustReadAll(t, c, "orders")
	history.Report(t, "the trimmed stream", retained.History.Check(stored))

	second := start("after")
	proctest.Eventually(t, func() error {
		second.checkAlive(t)
		processed := second.processed()
		r.put, r.processed = len(stored), len(processed)
		if !slices.Equal(processed, stored) {
			return fmt.Errorf("the application has processed %d records, want exactly the %d retained records", r.processed, r.put)
		}
		return nil
	})
}
