package realclients

import (
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// follower is a consumer that is a single process.
type follower struct {
	client, wire string   // for the compatibility table
	component    string   // names from install.sh, separated by spaces
	retrieval    string   // polling or fanout
	tellsEnds    bool     // as in application
	valuesOnly   bool     // as in application
	argv         []string // arguments with a slash are paths relative to test/clients
	version      func(*testing.T) string
	cannot       string // why the client works only with AWS; "" if it can run here
}

// TestFollowers checks that each consumer processes every record of a stream that
// is split and merged while records are put.
func TestFollowers(t *testing.T) {
	for _, f := range []follower{
		{
			client: "vmware-go-kcl-v2", wire: "JSON, HTTP/1.1", component: "vmware", retrieval: "polling", tellsEnds: true,
			argv: []string{"go/bin/vmware"}, version: moduleVersion("github.com/vmware/vmware-go-kcl-v2"),
		},
		{
			client: "vmware-go-kcl-v2", wire: "JSON, event stream, HTTP/1.1", component: "vmware", retrieval: "fanout", tellsEnds: true,
			argv: []string{"go/bin/vmware"}, version: moduleVersion("github.com/vmware/vmware-go-kcl-v2"),
		},
		{
			client: "harlow/kinesis-consumer (Go SDK v1)", wire: "JSON, HTTP/1.1", component: "harlow", retrieval: "polling", tellsEnds: true,
			argv: []string{"go/bin/harlow"}, version: moduleVersion("github.com/harlow/kinesis-consumer"),
		},
		{
			client: "lifion-kinesis (JavaScript SDK v2)", wire: "JSON, HTTP/1.1", component: "node", retrieval: "polling",
			argv: []string{"node", "node/lifion.js"}, version: packageVersion("node", "lifion-kinesis"),
		},
		{
			client: "lifion-kinesis (aws4)", wire: "JSON, event stream, HTTP/1.1", component: "node", retrieval: "fanout",
			version: packageVersion("node", "lifion-kinesis"),
			cannot:  "for enhanced fan-out it always calls AWS's own address, whatever its option endpoint says",
		},
		{
			client: "aws-kcl (Node.js, MultiLangDaemon)", wire: "CBOR, HTTP/2 (h2c)", component: "multilang node", retrieval: "polling", tellsEnds: true,
			argv: []string{"node", "node/daemon.js"}, version: packageVersion("node", "aws-kcl"),
		},
		{
			client: "aws-kcl (Node.js, MultiLangDaemon)", wire: "CBOR, HTTP/2 (h2c)", component: "multilang node", retrieval: "fanout", tellsEnds: true,
			argv: []string{"node", "node/daemon.js"}, version: packageVersion("node", "aws-kcl"),
		},
		{
			client: "async-kinesis (Python)", wire: "JSON, HTTP/1.1", component: "async", retrieval: "polling", valuesOnly: true,
			argv: []string{"../../../.cache/clients/async/bin/python", "async/consume.py"}, version: pythonVersion("async", "async-kinesis"),
		},
	} {
		t.Run(strings.Fields(f.client)[0]+"/"+f.retrieval, func(t *testing.T) {
			r := trial(t, f.client, f.wire, retrievals[f.retrieval]+": a split and a merge while records are put; every record processed")
			for _, component := range strings.Fields(f.component) {
				r.needs(t, component)
			}
			r.version = f.version(t)
			if f.cannot != "" {
				r.unavailable(t, f.cannot)
			}
			follow(t, r, f)
		})
	}
}

// retrievals maps each retrieval mode to its name in the compatibility table.
var retrievals = map[string]string{"polling": "polling", "fanout": "enhanced fan-out"}

func follow(t *testing.T, r *row, f follower) {
	s := startServer(t)
	const stream = "followed"
	env := clientEnv("ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM="+stream, "RETRIEVAL="+f.retrieval, "APPLICATION=application", "WORKER=w1")
	c := s.client(t)
	proctest.CreateStream(t, c, stream, 4)
	l := startLoad(t, c, stream)
	argv := append([]string(nil), f.argv...)
	for i, arg := range argv {
		if strings.Contains(arg, "/") {
			argv[i] = proctest.Repository("test", "clients", arg)
		}
	}
	a := newApplication()
	a.tellsEnds, a.valuesOnly = f.tellsEnds, f.valuesOnly
	p := launch(t, "consumer", env, func(line string) { a.recordEvent("w1", line) }, argv...)
	a.workers["w1"] = p
	a.followReshard(t, r, c, stream, l)
	p.finish(t)
}

// followReshard waits until the application processes records. Then it splits one of the stream's
// four shards and merges two others, and checks that the application processes the whole load.
func (a *application) followReshard(t *testing.T, r *row, c *kinesis.Client, stream string, l *history.Load) {
	t.Helper()
	a.awaitProgress(t)
	proctest.Split(t, c, stream, "shardId-000000000000", "42535295865117307932921825928971026432")
	proctest.Merge(t, c, stream, "shardId-000000000001", "shardId-000000000002")
	began := time.Now()
	a.checkAll(t, r, c, stream, l)
	a.mu.Lock()
	defer a.mu.Unlock()
	t.Logf("%d records put, processed %d times; all done %s after the merge", len(l.History.Acknowledgements()), a.deliveries, time.Since(began))
	for _, line := range a.unknown {
		t.Errorf("the consumer printed a line that is no event: %s", line)
	}
}
