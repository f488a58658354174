package realclients

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// A framework's program reads the first stream. If it has a producer, it writes the second.
const (
	sourceStream = "source"
	copyStream   = "copy"
)

// slowInterval is the interval of the load's batches. Some producers wait for each record's put,
// and would never catch up with the usual load on a busy machine.
const slowInterval = time.Second

// framework describes a run of a program that is built with a stream processing framework.
type framework struct {
	client, wire    string // for the compatibility table
	module, library string // the module of test/clients/java, and the jar that has the version
	class           string
	retrieval       string // polling or fanout
	order           order
	producer        string // what writes each record to copyStream; "" if the program only reads
	fromLatest      bool   // whether the consumer skips the records from before its start
	serverFlags     []string
	env             []string // added to the program's environment

	// options returns more options for the JVM, and may be nil. It runs when both streams exist.
	options func(*testing.T, *server) []string
}

func TestFlink(t *testing.T) {
	for _, c := range []struct{ source, retrieval, wire string }{
		{"KinesisStreamsSource", "polling", "CBOR, HTTP/1.1; the sink HTTP/2 (h2c)"},
		{"FlinkKinesisConsumer", "polling", "CBOR, HTTP/1.1; the sink HTTP/2 (h2c)"},
		{"FlinkKinesisConsumer", "fanout", "CBOR and JSON, event stream, HTTP/1.1 and HTTP/2 (h2c)"},
	} {
		t.Run(c.source+"/"+c.retrieval, framework{
			client: "Flink, " + c.source, wire: c.wire, module: "flink", library: "flink-connector-kinesis", class: "Job",
			retrieval: c.retrieval, order: shardOrder, producer: "KinesisStreamsSink",
			options: func(*testing.T, *server) []string {
				return append(opens("java.lang", "java.util"), "-Dsource="+c.source)
			},
		}.run)
	}
}

func TestSpring(t *testing.T) {
	framework{
		client: "Spring Cloud Stream", wire: "CBOR, HTTP/2 (h2c)", module: "spring", library: "spring-cloud-stream-binder-kinesis", class: "copier.Application",
		retrieval: "polling", order: shardOrder, producer: "the binder",
	}.run(t)
}

func TestCamel(t *testing.T) {
	f := framework{
		client: "Camel", wire: "CBOR, HTTP/1.1", module: "camel", library: "camel-aws2-kinesis", class: "Routes",
		retrieval: "polling", order: shardOrder, producer: "Camel's producer",
	}
	t.Run("plain", f.run)
	f.client, f.wire = "Camel, with the KCL", "CBOR, HTTP/2 (h2c); the producer HTTP/1.1"
	f.order, f.fromLatest = keyOrder, true
	f.options = func(*testing.T, *server) []string { return []string{"-Dkcl=true"} }
	t.Run("kcl", f.run)
}

func TestBeam(t *testing.T) {
	f := framework{
		client: "Beam", wire: "CBOR, HTTP/1.1; the writer HTTP/2 (h2c)", module: "beam", library: "beam-sdks-java-io-amazon-web-services2", class: "Copy",
		retrieval: "polling", order: anyOrder, producer: "KinesisIO.write",
	}
	t.Run(f.retrieval, f.run)
	f.retrieval, f.wire = "fanout", "CBOR and JSON, event stream, HTTP/1.1 and HTTP/2 (h2c)"
	f.options = func(t *testing.T, s *server) []string {
		return []string{"-Dconsumer=" + proctest.RegisterConsumer(t, s.client(t), sourceStream, "beam")}
	}
	t.Run(f.retrieval, f.run)
}

func TestSpark(t *testing.T) {
	framework{
		client: "Spark Streaming", wire: "CBOR, HTTP/1.1, TLS", module: "spark", library: "spark-streaming-kinesis-asl_2.12", class: "Job",
		retrieval: "polling", order: anyOrder, serverFlags: []string{"--tls"},
		options: func(t *testing.T, s *server) []string {
			options := append(opens("java.lang", "java.lang.invoke", "java.nio", "java.util", "sun.nio.ch"), proctest.TrustStore(t, s.trust)...)
			return append(options, "-Xbootclasspath/a:"+writeEndpoints(t, s))
		},
	}.run(t)
}

// opens returns the options that let a framework use reflection in packages of the JDK.
func opens(packages ...string) (options []string) {
	for _, p := range packages {
		options = append(options, "--add-opens=java.base/"+p+"=ALL-UNNAMED")
	}
	return options
}

// writeEndpoints writes the file that makes the Java SDK 1 send all calls to a TLS server, and
// returns the directory for the class path.
func writeEndpoints(t *testing.T, s *server) string {
	t.Helper()
	const text = `{"version": 3, "partitions": [{
  "partition": "aws", "dnsSuffix": "", "regionRegex": ".*",
  "regions": {"us-east-1": {"description": "Shardstream"}},
  "services": {"dynamodb": {"endpoints": {}}, "monitoring": {"endpoints": {}}},
  "defaults": {"hostname": %q}
}]}`
	endpoint, err := url.Parse(s.endpoint)
	must(t, err)
	root := t.TempDir()
	dir := filepath.Join(root, "com", "amazonaws", "partitions", "override")
	must(t, os.MkdirAll(dir, 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "endpoints.json"), fmt.Appendf(nil, text, endpoint.Host), 0o644))
	return root
}

// run checks that the program processes every record of a stream that is split and merged while
// records are put, in the promised order, and that its producer delivers each record.
func (f framework) run(t *testing.T) {
	exercised := retrievals[f.retrieval] + ": a split and a merge while records are put; every record processed" +
		map[order]string{shardOrder: " in its shard's order", keyOrder: " in its key's order"}[f.order]
	if f.producer != "" {
		exercised += ", and copied to another stream by " + f.producer
	}
	r := trial(t, f.client, f.wire, exercised)
	r.needs(t, f.module)
	r.version = jarVersion(t, f.module, f.library)

	s := startServer(t, f.serverFlags...)
	c := s.client(t)
	proctest.CreateStream(t, c, sourceStream, 4)
	proctest.CreateStream(t, c, copyStream, 2)
	options := []string{"-Xmx512m", "-Djava.io.tmpdir=" + t.TempDir()} // Spark refuses a smaller heap
	if f.options != nil {
		options = append(options, f.options(t, s)...)
	}
	a := newApplication()
	a.tellsEnds, a.valuesOnly = false, true
	env := clientEnv("ENDPOINT="+s.endpoint, "STREAM="+sourceStream, "STREAM_ARN="+*proctest.AwaitActive(t, c, sourceStream).StreamARN,
		"COPY="+copyStream, "RETRIEVAL="+f.retrieval, "APPLICATION="+a.name)
	env = append(env, f.env...)
	start := func() {
		a.workers["w1"] = launch(t, f.module, env, func(line string) { a.recordEvent("w1", line) }, proctest.Java(f.module, f.class, options...)...)
	}
	var l *history.Load
	if f.fromLatest {
		start()
		a.awaitReading(t, c, sourceStream)
		l = startLoadEvery(t, c, sourceStream, slowInterval)
	} else {
		// The consumer finds a closed shard with a backlog, however fast it follows the later reshards.
		l = startLoadEvery(t, c, sourceStream, slowInterval)
		l.History.AwaitMore(t, batchSize)
		proctest.Split(t, c, sourceStream, "shardId-000000000003", "297747071055821155530452781502797185024")
		start()
	}
	a.followReshard(t, r, c, sourceStream, l)
	a.checkOrder(t, f.order, l)
	if f.producer != "" {
		a.awaitCopies(t, c, l)
	}
	a.workers["w1"].finish(t)
}

// awaitReading puts probes into each shard until the application has processed one from each. The
// probes are no part of a load, so checkAll ignores them.
func (a *application) awaitReading(t *testing.T, c *kinesis.Client, stream string) {
	t.Helper()
	for _, shard := range proctest.Shards(t, c, stream) {
		probe := "probe-" + *shard.ShardId
		proctest.Eventually(t, func() error {
			a.checkAlive(t)
			a.mu.Lock()
			processed := a.values[probe]
			a.mu.Unlock()
			if processed {
				return nil
			}
			if _, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{
				StreamName: &stream, PartitionKey: &probe, ExplicitHashKey: shard.HashKeyRange.StartingHashKey, Data: []byte(probe),
			}); err != nil {
				t.Fatal(err)
			}
			return fmt.Errorf("the application doesn't read %s", *shard.ShardId)
		})
	}
}

// awaitCopies waits until copyStream has each value that the load has put.
func (a *application) awaitCopies(t *testing.T, c *kinesis.Client, l *history.Load) {
	t.Helper()
	missing := map[string]bool{}
	for _, put := range l.History.Acknowledgements() {
		missing[put.Value] = true
	}
	reader := history.NewConsumer(c, copyStream)
	must(t, reader.Begin(t.Context(), &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}))
	proctest.Eventually(t, func() error {
		a.checkAlive(t)
		before := len(reader.Reads)
		if _, err := reader.Round(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, copied := range reader.Reads[before:] {
			delete(missing, copied.Value)
		}
		if len(missing) > 0 {
			return fmt.Errorf("the copy has %d records, and lacks %d values", len(reader.Reads), len(missing))
		}
		return nil
	})
}
