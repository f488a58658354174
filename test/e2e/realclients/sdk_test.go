package realclients

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// plainAndTLS calls f with a plain server and then with a TLS server. env makes clients use the
// server and trust its certificate.
func plainAndTLS(t *testing.T, f func(s *server, env []string), flags ...string) {
	t.Helper()
	for _, args := range [][]string{nil, {"--tls"}} {
		s := startServer(t, append(args, flags...)...)
		env := clientEnv("ENDPOINT=" + s.endpoint)
		if s.trust != "" {
			env = append(env, "AWS_CA_BUNDLE="+s.trust, "NODE_EXTRA_CA_CERTS="+s.trust)
		}
		f(s, env)
	}
}

// TestScripts runs boto3 and JavaScript scripts against a server that verifies signatures, with and
// without TLS. A script exits with status 0 if its checks pass.
func TestScripts(t *testing.T) {
	python := proctest.Repository(".cache", "venv", "bin", "python")
	node, _ := exec.LookPath("node") // if node is missing, os.Stat fails below
	for _, c := range []struct {
		client, wire, exercised, program, script string
		version                                  func(*testing.T) string
	}{
		{
			"boto3", "JSON, HTTP/1.1, plain and TLS", "creating and deleting a stream, binary records, iterators, waiters, paginators, errors",
			python, "python/check.py", pythonVersion("python", "boto3"),
		},
		{
			"boto3", "JSON, event stream, HTTP/1.1, plain and TLS", "SubscribeToShard, through a split",
			python, "python/subscribe.py", pythonVersion("python", "boto3"),
		},
		{
			"JavaScript SDK v3", "JSON, HTTP/2, plain (h2c) and TLS", "creating and deleting a stream, many calls at once on one connection, errors",
			node, "js/check.mjs", packageVersion("js", "@aws-sdk/client-kinesis"),
		},
		{
			"JavaScript SDK v3", "JSON, event stream, HTTP/2, plain (h2c) and TLS", "SubscribeToShard, through a split",
			node, "js/subscribe.mjs", packageVersion("js", "@aws-sdk/client-kinesis"),
		},
	} {
		t.Run(c.script, func(t *testing.T) {
			r := trial(t, c.client, c.wire, c.exercised)
			if _, err := os.Stat(c.program); err != nil {
				r.unavailable(t, c.client+" is not installed; make clients installs it")
			}
			r.version = c.version(t)
			plainAndTLS(t, func(_ *server, env []string) {
				launch(t, "script", env, nil, c.program, proctest.Repository("test", "clients", c.script)).await(t)
			})
		})
	}
}

func TestAWSCLI(t *testing.T) {
	r := trial(t, "AWS CLI v1", "JSON, HTTP/1.1, plain and TLS", "create, wait, put, list, split, read back, delete")
	cli := proctest.Repository(".cache", "venv", "bin", "aws")
	if _, err := os.Stat(cli); err != nil {
		r.unavailable(t, "the AWS CLI is not installed; make clients installs it")
	}
	r.version = pythonVersion("python", "awscli")(t)
	plainAndTLS(t, func(s *server, env []string) {
		call := func(args ...string) string {
			t.Helper()
			cmd := exec.CommandContext(t.Context(), cli, append([]string{"--endpoint-url", s.endpoint, "--output", "text", "kinesis"}, args...)...)
			cmd.Env = env
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v: %v\n%s", args, err, out)
			}
			return strings.TrimSpace(string(out))
		}
		call("create-stream", "--stream-name", "cli", "--shard-count", "1")
		call("wait", "stream-exists", "--stream-name", "cli")
		shard := call("put-record", "--stream-name", "cli", "--partition-key", "k", "--data", "from the CLI", "--query", "ShardId")
		call("split-shard", "--stream-name", "cli", "--shard-to-split", shard, "--new-starting-hash-key", "17")
		proctest.AwaitActive(t, s.client(t), "cli")
		if got := call("list-shards", "--stream-name", "cli", "--query", "length(Shards)"); got != "3" {
			t.Errorf("the stream has %s shards after the split, want 3", got)
		}
		iterator := call("get-shard-iterator", "--stream-name", "cli", "--shard-id", shard, "--shard-iterator-type", "TRIM_HORIZON")
		if got := call("get-records", "--shard-iterator", iterator, "--query", "Records[].Data"); got != "ZnJvbSB0aGUgQ0xJ" {
			t.Errorf("get-records returned %q", got)
		}
		call("delete-stream", "--stream-name", "cli")
		call("wait", "stream-not-exists", "--stream-name", "cli")
	})
}

// TestGoSDK puts records with the Go SDK and reads them by SubscribeToShard, over HTTP/1.1, and
// over HTTP/2 with TLS.
func TestGoSDK(t *testing.T) {
	r := trial(t, "Go SDK v2", "JSON, event stream, HTTP/1.1, and HTTP/2 with TLS", "putting records, SubscribeToShard, through a split")
	r.version = versionIn("go.mod", "github.com/aws/aws-sdk-go-v2/service/kinesis ")(t)
	plainAndTLS(t, func(s *server, _ []string) {
		c := s.client(t)
		const stream = "go"
		proctest.CreateStream(t, c, stream, 1)
		arn := proctest.RegisterConsumer(t, c, stream, "go")
		subscribed := proctest.Subscribe(t, c, arn, types.ShardIteratorTypeTrimHorizon)
		defer subscribed.Close()
		l := startLoad(t, c, stream)
		got, split := map[string]string{}, false
		for event := range subscribed.Events() {
			e := event.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value
			for _, record := range e.Records {
				got[*record.SequenceNumber] = string(record.Data)
			}
			if len(got) >= batchSize && !split {
				split = true
				proctest.Split(t, c, stream, "shardId-000000000000", "17")
			}
		}
		if err := subscribed.Err(); err != nil {
			t.Errorf("the subscription: %v", err)
		}
		l.NoErrors(t)
		want := 0
		for _, read := range l.History.Acknowledgements() {
			if read.ShardID == "shardId-000000000000" {
				want++
				if got[read.SequenceNumber] != read.Value {
					t.Errorf("%s was stored with sequence number %s; the subscription got %q there", read.Value, read.SequenceNumber, got[read.SequenceNumber])
				}
			}
		}
		r.put, r.processed = r.put+want, r.processed+len(got)
		if len(got) != want {
			t.Errorf("the subscription got %d records, and %d were put", len(got), want)
		}
	})
}
