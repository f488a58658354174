package realclients

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

// TestKCLAndKPLUnderChaos runs the KPL and two applications of KCL 3 on a playground during `shardstream fault chaos`. Each
// application must process every record, and each kind of fault that applies to these clients must strike.
// SHARDSTREAM_CHAOS_FOR sets the length, which must be at least 1m for a worker to lose a lease. SHARDSTREAM_SEED sets the seed.
func TestKCLAndKPLUnderChaos(t *testing.T) {
	length, seed := cmp.Or(os.Getenv("SHARDSTREAM_CHAOS_FOR"), "5m"), cmp.Or(os.Getenv("SHARDSTREAM_SEED"), "1")
	r := trial(t, "KCL 3 (Java)", "CBOR, HTTP/2 (h2c)",
		"fan-out and polling, with records from the KPL: 3 brokers without signatures, "+length+" of `fault chaos`; every record processed")
	r.needs(t, "kpl")
	r.needs(t, "kcl3")
	r.version = jarVersion(t, "kcl3", "amazon-kinesis-client")
	const stream = "orders"
	endpoint := startPlayground(t, "--stream="+stream+":4")

	var put atomic.Int64
	secure := (&server{endpoint: endpoint}).behindTLS(t) // the KPL connects only with TLS
	kpl := launch(t, "kpl", clientEnv("ENDPOINT="+secure.endpoint, "TRUST="+secure.trust, "STREAM="+stream), func(line string) {
		var count int64
		if _, err := fmt.Sscanf(line, "put %d", &count); err == nil {
			put.Store(count)
		}
	}, proctest.Java("kpl", "SteadyProducer", "-Djava.io.tmpdir="+t.TempDir())...)

	fanOut, polling := newApplication(), newApplication()
	fanOut.name, polling.name = "fanout", "polling"
	startWorker := func(a *application, worker string) {
		env := clientEnv("ENDPOINT="+endpoint, "DYNAMODB="+endpoint, "STREAM="+stream, "RETRIEVAL="+a.name)
		a.startWorker(t, worker, "kcl3", env, "-DdisableWorkerMetrics=true")
	}
	startWorker(fanOut, "w1")
	startWorker(polling, "w2")
	fanOut.awaitProgress(t) // two workers must not set up a table at once
	startWorker(fanOut, "w3")
	polling.awaitProgress(t)

	calls := playChaos(t, stream, "--endpoint", endpoint, "--for", length, "--seed", seed)
	for _, kind := range []string{
		"throttle", "internal-error", "expired-iterator", "lost-response", "latency", "disconnect", "lease-errors",
		"split", "merge", "kill", "pause", "cut-off", "slow",
	} {
		if calls[kind] == 0 {
			t.Errorf("%s has affected no call", kind)
		}
	}
	kpl.finish(t)
	if r.put = int(put.Load()); r.put == 0 {
		t.Fatal("the KPL has not stored all its records")
	}
	for _, a := range []*application{fanOut, polling} {
		a.awaitValues(t, r.put)
		a.mu.Lock()
		t.Logf("%s: %d records put, %d stored, processed %d times, by worker: %v; %d leases lost", a.name, r.put, len(a.reads), a.deliveries, a.perWorker, a.lostLeases)
		if len(a.reads) <= r.put || a.lostLeases == 0 {
			t.Errorf("%s has not seen both a duplicate and the loss of a lease", a.name)
		}
		a.mu.Unlock()
	}
	r.processed = r.put
}

// startPlayground starts a playground on free ports, and returns its endpoint.
func startPlayground(t *testing.T, flags ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "ready.json")
	p := launch(t, "playground", clientEnv(), nil, append([]string{
		program, "playground", "--dir", t.TempDir(), "--base-port=0", "--gateway-listen=127.0.0.1:0",
		"--transition-delay=100ms", "--exit-with-parent", "--ready-file", file,
	}, flags...)...)
	var ready struct{ Endpoint string }
	proctest.Eventually(t, func() error {
		must(t, p.Err())
		text, err := os.ReadFile(file)
		return cmp.Or(err, json.Unmarshal(text, &ready))
	})
	t.Cleanup(func() { p.Stop(t, syscall.SIGTERM) }) // its children must end before their directory goes
	return ready.Endpoint
}

// playChaos runs the command to its end, and returns its counts.
func playChaos(t *testing.T, args ...string) map[string]int {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, append([]string{"fault", "chaos", "--json"}, args...)...)
	cmd.Env, cmd.Stderr = clientEnv(), t.Output()
	printed, err := cmd.Output()
	must(t, err)
	var report struct{ Calls map[string]int }
	must(t, json.Unmarshal(printed, &report))
	t.Log("affected calls:", report.Calls)
	return report.Calls
}

// awaitValues waits until the application has processed all values of a SteadyProducer.
func (a *application) awaitValues(t *testing.T, count int) {
	t.Helper()
	proctest.Eventually(t, func() error {
		a.checkAlive(t)
		a.mu.Lock()
		defer a.mu.Unlock()
		processed := make(map[string]bool)
		for _, value := range a.sequence {
			processed[value] = true
		}
		for i := range count {
			if !processed["value-"+strconv.Itoa(i)] {
				return fmt.Errorf("%s has processed %d of %d records, and lacks value-%d", a.name, len(processed), count, i)
			}
		}
		return nil
	})
}
