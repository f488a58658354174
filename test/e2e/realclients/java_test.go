package realclients

import (
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// jarVersion returns the version of a library that a module was built with.
func jarVersion(t *testing.T, module, library string) string {
	t.Helper()
	found, _ := filepath.Glob(proctest.Repository("test", "clients", "java", module, "target", "lib", library+"-[0-9]*.jar"))
	if len(found) != 1 {
		t.Fatalf("module %s should have one jar of %s, and has %v", module, library, found)
	}
	return strings.TrimSuffix(strings.TrimPrefix(filepath.Base(found[0]), library+"-"), ".jar")
}

// TestJavaSDK calls the API with the SDK's blocking and asynchronous clients, in CBOR and in JSON,
// with and without TLS.
func TestJavaSDK(t *testing.T) {
	const operations = "all 38 operations except SubscribeToShard: streams, records, resharding, settings, encryption, tags, policies, consumers, errors"
	const cbor, json = "-Daws.cborEnabled=true", "-Daws.cborEnabled=false"
	all := [][2]string{
		{cbor, "38 operations, [application/x-amz-cbor-1.1]"},
		{json, "38 operations, [application/x-amz-json-1.1]"},
	}
	subscribed := [][2]string{
		{cbor, "[CreateStream, DeleteStream, DescribeStreamConsumer, DescribeStreamSummary, PutRecord, RegisterStreamConsumer, SplitShard, SubscribeToShard]"},
	}
	for _, c := range []struct {
		client, wire, exercised string
		program                 []string
		runs                    [][2]string // pairs of a JVM option and the expected output
	}{
		{"sync", "CBOR and JSON, HTTP/1.1, plain and TLS", operations, []string{"Operations", "sync"}, all},
		{"async", "CBOR and JSON, HTTP/2, plain (h2c) and TLS", operations, []string{"Operations", "async"}, all},
		{
			"async", "CBOR, event stream, HTTP/2, plain (h2c) and TLS", "SubscribeToShard: records put before and after the call, through a split, from a sequence number",
			[]string{"FanOut"},
			subscribed,
		},
	} {
		t.Run(c.client+"-"+c.program[0], func(t *testing.T) {
			r := trial(t, "Java SDK v2, "+c.client, c.wire, c.exercised)
			r.needs(t, "sdk2")
			r.version = jarVersion(t, "sdk2", "kinesis")
			for _, s := range []*server{startServer(t), startServer(t, "--tls")} {
				var options []string
				if s.trust != "" {
					options = proctest.TrustStore(t, s.trust)
				}
				for _, run := range c.runs {
					printed := ""
					p := launch(t, "java", clientEnv("ENDPOINT="+s.endpoint), func(line string) { printed += line },
						append(proctest.Java("sdk2", c.program[0], append(options, run[0])...), c.program[1:]...)...)
					p.await(t)
					if printed != run[1] {
						t.Errorf("%s, %s: the program printed %q, want %q", s.endpoint, run[0], printed, run[1])
					}
				}
			}
		})
	}
}
