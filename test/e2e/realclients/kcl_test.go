package realclients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

// TestKCL runs an application with three workers on a stream of eight shards while records are put,
// shards are split and merged, and one worker is killed. Every record must be processed. At the end
// the leases must show closed shards as ended, and open shards as owned by a running worker.
func TestKCL(t *testing.T) {
	const http2 = "CBOR, HTTP/2 (h2c)"
	for _, c := range []struct{ module, version, retrieval, wire string }{
		{"kcl1", "1", "polling", "CBOR, HTTP/1.1"},
		{"kcl2", "2", "polling", http2},
		{"kcl2", "2", "fanout", http2},
		{"kcl3", "3", "polling", http2},
		{"kcl3", "3", "fanout", http2},
	} {
		t.Run(c.version+"/"+c.retrieval, func(t *testing.T) {
			r := trial(t, "KCL "+c.version+" (Java)", c.wire,
				retrievals[c.retrieval]+": 3 workers, 8 shards, splits, merges and a kill -9 of one worker while records are put; every record processed, closed shards read to their end")
			r.needs(t, c.module)
			r.version = jarVersion(t, c.module, "amazon-kinesis-client")
			runKCL(t, r, c.module, c.retrieval)
		})
	}
}

func runKCL(t *testing.T, r *row, module, retrieval string) {
	s := startServer(t)
	c := s.client(t)
	const stream = "kcl"
	proctest.CreateStream(t, c, stream, 8)
	a := newApplication()
	l := startLoad(t, c, stream)
	env := clientEnv("AWS_ACCESS_KEY_ID="+workerKey, "ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM="+stream, "RETRIEVAL="+retrieval)
	began := time.Now()
	for _, worker := range []string{"w1", "w2", "w3"} {
		a.startWorker(t, worker, module, env)
		if module == "kcl3" && worker == "w1" {
			// If two workers of KCL 3.5.1 create the item Migration3.0 at once, the loser gives up.
			a.awaitProgress(t)
		}
	}
	a.awaitProgress(t)
	t.Logf("all three workers processed records after %s", time.Since(began))

	proctest.Split(t, c, stream, "shardId-000000000000", "1234567890")           // makes 8 and 9
	proctest.Merge(t, c, stream, "shardId-000000000002", "shardId-000000000003") // makes 10
	killed := "w1"
	a.workers[killed].Kill(t)
	delete(a.workers, killed)
	proctest.Split(t, c, stream, "shardId-000000000010", "127605887595351923798765477786913079296") // makes 11 and 12
	proctest.Merge(t, c, stream, "shardId-000000000008", "shardId-000000000009")                    // makes 13
	proctest.Split(t, c, stream, "shardId-000000000007", "319014718988379809496913694467282698240") // makes 14 and 15
	a.awaitProgress(t)

	open, closed := listShards(t, c, stream)
	began = time.Now()
	a.checkAll(t, r, c, stream, l)
	t.Logf("%d closed shards were read to their end, and all records processed, %s after the last split", len(closed), time.Since(began))
	proctest.Eventually(t, func() error {
		owner, checkpoint := a.leases(t, s)
		for _, shard := range closed {
			// The KCL deletes the lease of an ended shard after some minutes.
			if at, there := checkpoint[shard]; there && at != "SHARD_END" {
				return fmt.Errorf("shard %s is closed, and its checkpoint is %q, want SHARD_END", shard, at)
			}
		}
		for _, shard := range open {
			if a.workers[owner[shard]] == nil {
				return fmt.Errorf("the lease of shard %s belongs to %q, which is none of the running workers", shard, owner[shard])
			}
		}
		return nil
	})
	s.awaitBehindMetric(t)
	for _, p := range a.workers {
		p.finish(t)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, line := range a.unknown {
		t.Errorf("a worker printed a line that is no event: %s", line)
	}
	t.Logf("%d records put, processed %d times, by worker: %v", len(l.History.Acknowledgements()), a.deliveries, a.perWorker)
}

// leases returns the owner and the checkpoint of every shard's lease.
func (a *application) leases(t *testing.T, s *server) (owner, checkpoint map[string]string) {
	t.Helper()
	owner, checkpoint = map[string]string{}, map[string]string{}
	for _, item := range s.items(t, a.name) {
		if shard := item.text("leaseKey"); strings.HasPrefix(shard, "shardId-") { // KCL 3 has other items in this table too
			owner[shard], checkpoint[shard] = item.text("leaseOwner"), item.text("checkpoint")
		}
	}
	return owner, checkpoint
}
