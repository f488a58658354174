package realclients

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const (
	movedStream = "kcl" // workerKey may read it
	moveTested  = "stops at a source, and continues at its mirror through reshards and a promotion; every record processed, none again before a checkpoint"

	// KCL 1 has commons-logging 1.3.1, which logs an error with an exception at the level debug.
	showRefusals    = "-Dorg.slf4j.simpleLogger.log.com.amazonaws.services.kinesis.leases.impl.LeaseCoordinator=debug"
	showStartErrors = "-Dorg.slf4j.simpleLogger.log.com.amazonaws.services.kinesis.clientlibrary.lib.worker.InitializeTask=debug"
	// On Java 17, KCL 1's SDK otherwise loses the message of a ValidationException.
	showMessages = "--add-opens=java.base/java.lang=ALL-UNNAMED"
)

// TestMirrorWithKCL moves a KCL application to a mirror. A worker that starts there before the release must get no lease.
func TestMirrorWithKCL(t *testing.T) {
	for _, c := range []struct{ version, retrieval string }{{"1", "polling"}, {"2", "polling"}, {"2", "fanout"}, {"3", "polling"}, {"3", "fanout"}} {
		t.Run(c.version+"/"+c.retrieval, func(t *testing.T) {
			module := "kcl" + c.version
			r := trial(t, "KCL "+c.version+" (Java)", "CBOR", retrievals[c.retrieval]+": "+moveTested)
			r.needs(t, module)
			r.version = jarVersion(t, module, "amazon-kinesis-client")
			moveKCL(t, r, module, c.retrieval)
		})
	}
}

func moveKCL(t *testing.T, r *row, module, retrieval string) {
	m := startMove(t)
	var released atomic.Bool
	work := func(worker string, s *server) *process {
		env := clientEnv("AWS_ACCESS_KEY_ID="+workerKey, "ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM="+movedStream,
			"RETRIEVAL="+retrieval, "APPLICATION="+m.name, "WORKER="+worker)
		return launch(t, worker, env, func(line string) {
			if s == m.mirror && !released.Load() && strings.HasPrefix(line, "leased") {
				t.Errorf("before the release, the mirror's worker printed: %s", line)
			}
			m.recordEvent(worker, line)
		}, proctest.Java(module, "Worker", "-DdisableWorkerMetrics=true", showRefusals, showMessages)...)
	}
	m.workers["old"] = work("old", m.source)
	m.awaitProgress(t)
	m.command(t, "create", movedStream, "--role", "old-site", "--leases", m.name)
	m.splitAtSource(t)

	early := work("early", m.mirror)
	m.stopAtSource(t)
	proctest.Eventually(t, func() error {
		if t.Failed() {
			t.FailNow()
		}
		if !strings.Contains(early.Output(), "is a mirror's copy, and is read-only") {
			return errors.New("the mirror's worker has logged no refused write")
		}
		return nil
	})
	_, checkpoints := m.leases(t, m.source)
	early.End()

	released.Store(true)
	m.command(t, "release", movedStream, m.name)
	owners, copied := m.leases(t, m.mirror)
	if !maps.Equal(copied, checkpoints) || strings.Join(slices.Collect(maps.Values(owners)), "") != "" {
		t.Fatalf("the released table has the owners %v and the checkpoints %v, want no owners and %v", owners, copied, checkpoints)
	}
	m.continueAtMirror(t, r, checkpoints, func() *process { return work("new", m.mirror) })
}

// TestMirrorWithNumbersInAFile moves a consumer whose checkpoints the mirror knows nothing about.
func TestMirrorWithNumbersInAFile(t *testing.T) {
	r := trial(t, "boto3", "JSON, HTTP/1.1", "sequence numbers in a file: "+moveTested)
	python := r.needsFile(t, ".cache", "venv", "bin", "python")
	r.version = pythonVersion("python", "boto3")(t)
	m, file := startMove(t), filepath.Join(t.TempDir(), "positions.json")
	work := func(worker string, s *server) *process {
		return launch(t, worker, clientEnv("ENDPOINT="+s.endpoint, "STREAM="+movedStream, "POSITIONS="+file),
			func(line string) { m.recordEvent(worker, line) }, python, proctest.Repository("test", "clients", "python", "positions.py"))
	}
	m.workers["old"] = work("old", m.source)
	m.awaitProgress(t)
	m.command(t, "create", movedStream, "--role", "old-site")
	m.splitAtSource(t)
	m.stopAtSource(t)

	var checkpoints map[string]string
	text, err := os.ReadFile(file)
	must(t, errors.Join(err, json.Unmarshal(text, &checkpoints)))
	m.command(t, "status", movedStream, "--wait") // a number beyond the copy would repeat records
	m.continueAtMirror(t, r, checkpoints, func() *process { return work("new", m.mirror) })
}

// move is an application that moves from a source to a mirror. Its workers are "old" and "new".
type move struct {
	*application
	source, mirror *server
	history        *history.History
	load           *history.Load
	interval       time.Duration // between the load's batches
}

// startMove starts both sites, and puts records at the source. The role old-site may mirror it.
func startMove(t *testing.T) *move { return startMoveAs(t, workerKey, batchInterval) }

// startMoveAs works like startMove, with another access key for the role, and another interval between batches.
func startMoveAs(t *testing.T, roleKey string, interval time.Duration) *move {
	m := &move{application: newApplication(), source: startNamedServer(t, "source"), history: history.New(), interval: interval}
	role := fmt.Sprintf(`{arn: "arn:aws:iam::000000000000:role/old-site", access-key: %s, secret-key: %s, region: us-east-1, kinesis: {endpoint: %q, streams: [%s]}}`,
		roleKey, secretKey, m.source.endpoint, movedStream)
	m.mirror = startNamedServer(t, "mirror", "--delivery-roles", proctest.SourceRoles(t, m.source.endpoint, role))
	proctest.CreateStream(t, m.source.client(t), movedStream, 3)
	m.produce(t, "source", m.source)
	return m
}

// produce starts the load at a site. Both sites get the same keys, so a key's order counts across the promotion.
func (m *move) produce(t *testing.T, site string, s *server) {
	m.load = m.history.StartLoad(t, s.client(t), movedStream, site, 0)
	putBatches(m.load, site, m.interval)
}

// switchOver fences the source, and promotes the mirror without an override.
func (m *move) switchOver(t *testing.T) {
	t.Helper()
	if p := launch(t, "fence", clientEnv(), nil, program, "stream", "fence", movedStream, "--endpoint", m.source.endpoint); p.Wait(t) != 0 {
		t.Fatal(p.Output())
	}
	m.command(t, "promote", movedStream, "--yes")
}

// command runs `shardstream mirror`.
func (m *move) command(t *testing.T, args ...string) {
	t.Helper()
	argv := slices.Concat([]string{program, "mirror"}, args, []string{"--endpoint", m.mirror.endpoint, "--timeout", proctest.MaxWait.String()})
	if p := launch(t, args[0], clientEnv(), nil, argv...); p.Wait(t) != 0 {
		t.Fatal(p.Output())
	}
}

// splitAtSource splits a shard, and waits until the application has ended the parent and reads both children.
func (m *move) splitAtSource(t *testing.T) {
	proctest.Split(t, m.source.client(t), movedStream, "shardId-000000000000", "50000000000000000000000000000000000000") // makes 3 and 4
	proctest.Eventually(t, func() error {
		m.checkAlive(t)
		read := map[string]bool{}
		for _, r := range m.processed() {
			read[r.ShardID] = true
		}
		if len(read) < 5 {
			return fmt.Errorf("the application has records of %v, want 5 shards", read)
		}
		return nil
	})
}

// stopAtSource stops the application in mid-stream. Then it closes two of the shards that have checkpoints.
func (m *move) stopAtSource(t *testing.T) {
	m.awaitProgress(t)
	m.workers["old"].finish(t)
	delete(m.workers, "old")
	m.history.AwaitMore(t, 5*batchSize)
	proctest.Merge(t, m.source.client(t), movedStream, "shardId-000000000004", "shardId-000000000001") // makes 5
}

// continueAtMirror starts the new worker, reshards the source, promotes the mirror, and checks all that was processed.
func (m *move) continueAtMirror(t *testing.T, r *row, checkpoints map[string]string, start func() *process) {
	m.mu.Lock()
	atSource := len(m.sequence)
	for shard := range m.ended { // the KCL may have deleted the lease
		checkpoints[shard] = shardEnd
	}
	m.mu.Unlock()
	m.workers["new"] = start()
	m.awaitProgress(t)
	source := m.source.client(t)
	proctest.Split(t, source, movedStream, "shardId-000000000005", "150000000000000000000000000000000000000") // makes 6 and 7
	m.history.AwaitMore(t, 5*batchSize)
	proctest.Merge(t, source, movedStream, "shardId-000000000003", "shardId-000000000006") // makes 8
	m.history.AwaitMore(t, 5*batchSize)
	m.awaitProgress(t)

	m.load.NoErrors(t)
	m.switchOver(t)
	m.produce(t, "promoted", m.mirror)
	m.checkAll(t, r, m.mirror.client(t), movedStream, m.load)
	m.workers["new"].finish(t)
	m.checkOrder(t, keyOrder, m.load)
	m.checkContinued(t, checkpoints, atSource)
}

// checkContinued requires that the records after the first atSource ones all follow the source's checkpoints.
func (m *move) checkContinued(t *testing.T, checkpoints map[string]string, atSource int) {
	places, continued := map[string]history.Place{}, map[string]bool{}
	for _, read := range m.history.Acknowledgements() {
		places[read.Value] = read.Place
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, value := range m.sequence[atSource:] {
		at := places[value]
		checkpoint := position(checkpoints[at.ShardID])
		if history.Compare(at.SequenceNumber, checkpoint) <= 0 {
			t.Fatalf("%s was processed at the mirror, although the source's checkpoint is %s", at, checkpoints[at.ShardID])
		}
		if checkpoint != position("") {
			continued[at.ShardID] = true
		}
	}
	if len(continued) == 0 {
		t.Errorf("the test proves nothing, because no shard continued at a checkpoint: %v", checkpoints)
	}
	for _, line := range m.unknown {
		t.Errorf("a worker printed a line that is no event: %s", line)
	}
	t.Logf("%d records put, processed %d times, by worker: %v; %d shards continued at a checkpoint", len(places), m.deliveries, m.perWorker, len(continued))
}
