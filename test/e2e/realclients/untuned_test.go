package realclients

import (
	"encoding/pem"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"shardstream/test/harness/proctest"
)

// untuned is a consumer that keeps its library's default settings.
type untuned struct {
	name, client, wire string
	components         []string // of install.sh
	version            func(*testing.T) string
	argv               []string
	tables             []string                           // the first one has the checkpoints; without any, they are in a file
	prepare            func(*testing.T, *server)          // creates what the consumer needs at the source; may be nil
	options            func(*testing.T, *server) []string // returns more options for the JVM; may be nil
	env                []string
	forgets            bool // it saves no checkpoints while it runs, so it can't move, and begins at the mirror
	dropsLowerNumbers  bool // it drops records whose numbers are below its checkpoint
	checkpointsEarly   bool // it checkpoints records before it processes them, so a kill can lose some
	exitsAbruptly      bool // it has no graceful shutdown, so each stop is like a kill
	isTelegraf         bool // it prints metrics, and needs a signal to stop
}

func untunedConsumers() []untuned {
	inClients := func(path string) string { return proctest.Repository("test", "clients", path) }
	own := []string{"application"}
	jar := func(module, library string) func(*testing.T) string {
		return func(t *testing.T) string { return jarVersion(t, module, library) }
	}
	kcl := func(version string) untuned {
		module := "kcl" + version
		return untuned{
			name: module, client: "KCL " + version + " (Java)", wire: "CBOR", components: []string{module}, version: jar(module, "amazon-kinesis-client"),
			argv: proctest.Java(module, "Worker", "-DdisableWorkerMetrics=true", showStartErrors, showMessages), tables: own, dropsLowerNumbers: true,
		}
	}
	multiStream := kcl("3")
	multiStream.name, multiStream.client = "kcl3-multi-stream", "KCL 3 (Java), multi-stream"
	multiStream.argv = slices.Insert(multiStream.argv, 1, "-DmultiStream=true")
	copier := func(name, client, module, library, class string, options ...string) untuned {
		return untuned{
			name: name, client: client, wire: "CBOR", components: []string{module}, version: jar(module, library),
			argv: proctest.Java(module, class, append(options, "-Xmx512m")...),
		}
	}
	flink := func(source string) untuned {
		return copier(source, "Flink, "+source, "flink", "flink-connector-kinesis", "Job", append(opens("java.lang", "java.util"), "-Dsource="+source)...)
	}
	camelKCL := copier("camel-kcl", "Camel, with the KCL", "camel", "camel-aws2-kinesis", "Routes", "-Dkcl=true")
	camel := copier("camel", "Camel", "camel", "camel-aws2-kinesis", "Routes")
	beam := copier("beam", "Beam", "beam", "beam-sdks-java-io-amazon-web-services2", "Copy")
	camelKCL.forgets, camel.forgets, beam.forgets = true, true, true
	return []untuned{
		{
			name: "vmware", client: "vmware-go-kcl-v2", wire: "JSON, HTTP/1.1", components: []string{"vmware"},
			version: moduleVersion("github.com/vmware/vmware-go-kcl-v2"), argv: []string{inClients("go/bin/vmware")}, tables: own,
		},
		kcl("3"), kcl("2"), kcl("1"), multiStream, flink("KinesisStreamsSource"), flink("FlinkKinesisConsumer"), camelKCL, camel, beam,
		{
			name: "spark", client: "Spark Streaming", wire: "CBOR, HTTP/1.1, TLS", components: []string{"spark"},
			version: jar("spark", "spark-streaming-kinesis-asl_2.12"), tables: own, dropsLowerNumbers: true, checkpointsEarly: true,
			argv: proctest.Java("spark", "Job", append(opens("java.lang", "java.lang.invoke", "java.nio", "java.util", "sun.nio.ch"), "-Xmx512m")...),
			options: func(t *testing.T, s *server) []string {
				proxy := s.behindTLS(t)
				return append(proctest.TrustStore(t, proxy.trust), "-Xbootclasspath/a:"+writeEndpoints(t, proxy), "-Djava.io.tmpdir="+t.TempDir())
			},
		},
		{
			name: "telegraf", client: "Telegraf", wire: "JSON, HTTP/1.1", components: []string{"telegraf"},
			version: versionIn("test/clients/telegraf/install.sh", "version=v"), tables: []string{"telegraf"}, isTelegraf: true,
			argv:    []string{proctest.Repository(".cache", "clients", "telegraf", "bin", "telegraf"), "--config", inClients("telegraf/telegraf.conf")},
			env:     []string{"GOMAXPROCS=1", "CHECKPOINT_INTERVAL=10s"},
			prepare: func(t *testing.T, s *server) { s.createHarlowTable(t, "telegraf") },
		},
		{
			name: "async", client: "async-kinesis, with DynamoDB", wire: "JSON, HTTP/1.1", components: []string{"async-dynamodb"},
			version: pythonVersion("async-dynamodb", "async-kinesis"), tables: own,
			argv: []string{proctest.Repository(".cache", "clients", "async-dynamodb", "bin", "python"), inClients("async/consume.py")},
		},
		{
			name: "multilang", client: "aws-kcl (Node.js, MultiLangDaemon)", wire: "CBOR", components: []string{"multilang", "node"},
			version: packageVersion("node", "aws-kcl"), argv: []string{"node", inClients("node/daemon.js")}, tables: own, dropsLowerNumbers: true,
		},
		{
			name: "lifion", client: "lifion-kinesis (JavaScript SDK v2)", wire: "JSON, HTTP/1.1", components: []string{"node"},
			version: packageVersion("node", "lifion-kinesis"), argv: []string{"node", inClients("node/lifion.js")}, tables: []string{"lifion-kinesis-state"},
			checkpointsEarly: true, exitsAbruptly: true,
		},
		{
			name: "harlow", client: "harlow/kinesis-consumer (Go SDK v1)", wire: "JSON, HTTP/1.1", components: []string{"harlow"},
			version: moduleVersion("github.com/harlow/kinesis-consumer"), argv: []string{inClients("go/bin/harlow")}, tables: own,
			prepare: func(t *testing.T, s *server) { s.createHarlowTable(t, own[0]) },
		},
		{
			name: "spring", client: "Spring Cloud Stream", wire: "CBOR, HTTP/2 (h2c)", components: []string{"spring"},
			version: jar("spring", "spring-cloud-stream-binder-kinesis"), argv: proctest.Java("spring", "copier.Application"),
			tables:            []string{"SpringIntegrationMetadataStore", "SpringIntegrationLockRegistry"},
			dropsLowerNumbers: true,
		},
		{
			name: "fixed-shards", client: "boto3", wire: "JSON, HTTP/1.1", version: pythonVersion("python", "boto3"),
			argv: []string{proctest.Repository(".cache", "venv", "bin", "python"), inClients("python/positions.py")},
		},
	}
}

// behindTLS returns a proxy of the server that speaks HTTPS.
func (s *server) behindTLS(t *testing.T) *server {
	target, err := url.Parse(s.endpoint)
	must(t, err)
	proxy := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(target))
	t.Cleanup(proxy.Close)
	trust := filepath.Join(t.TempDir(), "proxy.pem")
	must(t, os.WriteFile(trust, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw}), 0o600))
	return &server{endpoint: proxy.URL, trust: trust}
}
