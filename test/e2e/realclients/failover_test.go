package realclients

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

// TestKCLFailover runs three workers on eight shards of a cluster while records are put. It kills a
// worker and the leader of the lease store, splits a shard and merges two. Every record must be
// processed, and the workers' calls must pass checkLease.
func TestKCLFailover(t *testing.T) {
	const http2 = "CBOR, HTTP/2 (h2c)"
	jar := func(module string) func(*testing.T) string {
		return func(t *testing.T) string { return jarVersion(t, module, "amazon-kinesis-client") }
	}
	for _, c := range []struct {
		components, client, wire string
		argv                     []string
		version                  func(*testing.T) string
		firstAlone               bool // whether workers fail if they set up a new table at the same time
	}{
		{"kcl2", "KCL 2 (Java)", http2, proctest.Java("kcl2", "Worker"), jar("kcl2"), false},
		{"kcl3", "KCL 3 (Java)", http2, proctest.Java("kcl3", "Worker"), jar("kcl3"), true},
		{"multilang node", "aws-kcl (Node.js, MultiLangDaemon)", http2, []string{"node", proctest.Repository("test/clients/node/daemon.js")}, packageVersion("node", "aws-kcl"), false},
		{"vmware", "vmware-go-kcl-v2", "JSON, HTTP/1.1", []string{proctest.Repository("test/clients/go/bin/vmware")}, moduleVersion("github.com/vmware/vmware-go-kcl-v2"), true},
	} {
		components := strings.Fields(c.components)
		t.Run(components[0], func(t *testing.T) {
			r := trial(t, c.client, c.wire, "polling: 3 brokers, 3 workers, 8 shards, a kill -9 of a worker and of the lease store's leader, a split and a merge; every record processed, one holder per lease, no checkpoint lost")
			for _, component := range components {
				r.needs(t, component)
			}
			r.version = c.version(t)
			const stream = "kcl"
			s, a, h := startCluster(t), newApplication(), &leaseHistory{calls: map[string][]leaseCall{}}
			k := s.client(t)
			proctest.CreateStream(t, k, stream, 8)
			l := startLoad(t, k, stream)
			for _, w := range []string{"w1", "w2", "w3"} {
				env := clientEnv("ENDPOINT="+s.endpoint, "DYNAMODB="+h.proxy(t, w, s.endpoint), "STREAM="+stream, "RETRIEVAL=polling", "APPLICATION="+a.name, "WORKER="+w)
				a.workers[w] = launch(t, w, env, func(line string) { a.recordEvent(w, line) }, c.argv...)
				if c.firstAlone && w == "w1" {
					a.awaitProgress(t)
				}
			}
			a.awaitProgress(t)

			began := time.Now()
			// The process group includes the JVM and the processors of the MultiLangDaemon.
			must(t, syscall.Kill(-a.workers["w1"].Cmd.Process.Pid, syscall.SIGKILL))
			delete(a.workers, "w1")
			s.killLeader(t, "leases/store")
			l.History.AwaitMore(t, 3*batchSize)
			proctest.Split(t, k, stream, "shardId-000000000000", "21267647932558653966460912964485513216")
			proctest.Merge(t, k, stream, "shardId-000000000002", "shardId-000000000003")
			a.checkAll(t, r, k, stream, l)
			h.check(t)
			if c.components != "vmware" { // vmware takes no endpoint for CloudWatch
				s.awaitBehindMetric(t)
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			t.Logf("%d records processed %d times; all done %s after the kills", len(a.reads), a.deliveries, time.Since(began).Round(time.Second))
		})
	}
}
