package realclients

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const (
	stsWire  = "STS: query, HTTP/1.1"
	tokenUse = "credentials for a token, by the default chain"
)

// TestIdentityOfSDKs runs the programs of the SDKs with a token instead of an access key.
func TestIdentityOfSDKs(t *testing.T) {
	clients := proctest.Repository("test", "clients")
	run := func(t *testing.T, argv ...string) {
		ro := newRole(t)
		s := startServer(t, ro.flags...)
		launch(t, "client", ro.podEnv(s), nil, argv...).await(t)
		ro.checkSession(t, byToken, "CreateStream", "DeleteStream")
	}
	t.Run("boto3", func(t *testing.T) {
		r := trial(t, "boto3", stsWire, tokenUse)
		r.version = pythonVersion("python", "boto3")(t)
		run(t, r.needsFile(t, ".cache", "venv", "bin", "python"), clients+"/python/check.py")
	})
	t.Run("JavaScript", func(t *testing.T) {
		r := trial(t, "JavaScript SDK v3", stsWire, tokenUse)
		r.needsFile(t, "test", "clients", "js", "node_modules", "installed")
		r.version = packageVersion("js", "@aws-sdk/client-kinesis")(t)
		run(t, "node", clients+"/js/check.mjs")
	})
	for _, client := range []string{"sync", "async"} {
		t.Run("Java-"+client, func(t *testing.T) {
			r := trial(t, "Java SDK v2, "+client, stsWire, tokenUse)
			r.needs(t, "sdk2")
			r.version = jarVersion(t, "sdk2", "kinesis")
			run(t, append(proctest.Java("sdk2", "Operations"), client)...)
		})
	}
}

// TestIdentityOfCLI assumes the role with a token, and with the key of a source profile.
func TestIdentityOfCLI(t *testing.T) {
	const profiles = `[default]
role_arn = ` + roleARN + `
source_profile = key
[profile key]
aws_access_key_id = ` + roleKey + `
aws_secret_access_key = ` + secretKey
	for assume, exercised := range map[string]string{byToken: tokenUse, byKey: "AssumeRole, by a profile with role_arn and source_profile"} {
		t.Run(assume, func(t *testing.T) {
			r := trial(t, "AWS CLI v1", stsWire, exercised)
			cli := r.needsFile(t, ".cache", "venv", "bin", "aws")
			r.version = pythonVersion("python", "awscli")(t)
			ro := newRole(t)
			s := startServer(t, ro.flags...)
			env := ro.podEnv(s)
			if assume == byKey {
				env = keylessEnv(s, "AWS_CONFIG_FILE="+writeFile(t, profiles))
			}
			env = append(env, "HOME="+t.TempDir()) // the CLI caches credentials there
			call := func(args string) (printed string) {
				launch(t, "aws", env, func(line string) { printed += line }, append([]string{cli}, strings.Fields(args)...)...).await(t)
				return printed
			}
			if arn := call("sts get-caller-identity --query Arn --output text"); !strings.HasPrefix(arn, sessionPrefix) {
				t.Fatalf("the caller is %q, want a session of the role", arn)
			}
			call("kinesis create-stream --stream-name cli --shard-count 1")
			call("kinesis wait stream-exists --stream-name cli")
			call("kinesis put-record --stream-name cli --partition-key k --data value")
			ro.checkSession(t, assume, "CreateStream")
		})
	}
}

// TestIdentityOfKPL checks that the KPL's native program gets the credentials of its Java part.
func TestIdentityOfKPL(t *testing.T) {
	r := trial(t, "KPL (Java, native)", stsWire+", TLS", tokenUse)
	r.needs(t, "kpl")
	r.version = jarVersion(t, "kpl", "amazon-kinesis-producer")
	ro := newRole(t, "streams: [kpl]")
	s := startServer(t, append(ro.flags, "--tls")...)
	proctest.CreateStream(t, s.client(t), "kpl", 1)
	options := append(proctest.TrustStore(t, s.trust), "-Djava.io.tmpdir="+t.TempDir())
	// Producer fails unless it has put every record.
	launch(t, "kpl", ro.podEnv(s, "STREAM=kpl", "TRUST="+s.trust, "COUNT=200"), func(string) {}, proctest.Java("kpl", "Producer", options...)...).await(t)
	ro.checkSession(t, byToken, "ListShards")
}

// TestIdentityOfFlink runs Flink's sources and its sink with the provider ASSUME_ROLE.
func TestIdentityOfFlink(t *testing.T) {
	for _, c := range [][2]string{{"KinesisStreamsSource", "polling"}, {"FlinkKinesisConsumer", "polling"}, {"FlinkKinesisConsumer", "fanout"}} {
		t.Run(c[0]+"/"+c[1], func(t *testing.T) {
			ro := newRole(t)
			framework{
				client: "Flink, " + c[0] + ", with ASSUME_ROLE", wire: stsWire, module: "flink", library: "flink-connector-kinesis", class: "Job",
				retrieval: c[1], order: shardOrder, producer: "KinesisStreamsSink",
				serverFlags: ro.flags, env: []string{"AWS_ACCESS_KEY_ID=" + roleKey, "ROLE=" + roleARN},
				options: func(*testing.T, *server) []string {
					return append(opens("java.lang", "java.util"), "-Dsource="+c[0])
				},
			}.run(t)
			ro.checkSession(t, byKey, "ListShards")
		})
	}
}

const (
	shortSession = 10 * time.Second
	grace        = 5 * time.Second // how long the server accepts expired credentials
)

// outlived returns nil once the client has got new credentials so late that the server no longer
// accepts those that the client had at since.
func (ro *role) outlived(t *testing.T, since time.Time) error {
	t.Helper()
	for _, l := range ro.lines(t) {
		if l.Operation == byToken && l.Outcome == "ok" && l.Time.Sub(since) > shortSession+grace {
			return nil
		}
	}
	return errors.New("the client has not renewed its credentials since its first ones expired")
}

// TestIdentityRenewedByKCL checks that a worker reads all records, keeps its leases and reports its
// metrics while its credentials expire.
func TestIdentityRenewedByKCL(t *testing.T) {
	for _, retrieval := range []string{"polling", "fanout"} {
		t.Run(retrieval, func(t *testing.T) {
			r := trial(t, "KCL 3 (Java)", stsWire, retrievals[retrieval]+": "+tokenUse+", and their renewal; every record processed")
			r.needs(t, "kcl3")
			r.version = jarVersion(t, "kcl3", "amazon-kinesis-client")
			ro := newRole(t, "max-session: "+shortSession.String(), "streams: [kcl]", `leases: [application, "application-*"]`)
			s := startServer(t, ro.flags...)
			c := s.client(t)
			proctest.CreateStream(t, c, "kcl", 2)
			l := startLoad(t, c, "kcl")
			a := newApplication()
			a.startWorker(t, "w1", "kcl3", ro.podEnv(s, "DYNAMODB="+s.endpoint, "STREAM=kcl", "RETRIEVAL="+retrieval), "-DdisableWorkerMetrics=true")
			a.awaitProgress(t)
			// The worker may have needed a whole session to start, so count from its first record.
			reading := time.Now()
			proctest.Eventually(t, func() error {
				a.checkAlive(t)
				return ro.outlived(t, reading)
			})
			a.awaitProgress(t)
			s.awaitBehindMetric(t)
			a.checkAll(t, r, c, "kcl", l)
			// The KCL asks for its table and its consumer before it creates them. Its threads can race for a lease.
			s.checkNoRefusals(t, "dynamodb:DescribeTable ResourceNotFoundException", "DescribeStreamConsumer ResourceNotFoundException",
				"dynamodb:UpdateItem ConditionalCheckFailedException")
			a.workers["w1"].finish(t)
			ro.checkSession(t, byToken, "ListShards", "dynamodb:CreateTable")
		})
	}
}

// TestIdentityRenewedByGoSDK polls a stream while the credentials expire. Unlike the other SDKs, the
// Go SDK uses credentials until their last moment.
func TestIdentityRenewedByGoSDK(t *testing.T) {
	r := trial(t, "Go SDK v2", stsWire, "polling: "+tokenUse+" with AWS_ENDPOINT_URL_STS, and their renewal; every record processed")
	r.version = versionIn("go.mod", "github.com/aws/aws-sdk-go-v2/service/kinesis ")(t)
	ro := newRole(t, "max-session: "+shortSession.String(), "streams: [go]")
	s := startServer(t, ro.flags...)
	c := s.client(t)
	proctest.CreateStream(t, c, "go", 2)
	l := startLoad(t, c, "go")

	// LoadDefaultConfig creates its STS client before it reads AWS_ENDPOINT_URL. Without
	// AWS_ENDPOINT_URL_STS, that client sends the token to AWS.
	setAWSEnv(t, ro.podEnv(s, "AWS_ENDPOINT_URL_STS="+s.endpoint))
	cfg, err := config.LoadDefaultConfig(t.Context())
	must(t, err)
	reader := history.NewConsumer(kinesis.NewFromConfig(cfg), "go")
	must(t, reader.Begin(t.Context(), &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}))
	readUntil := func(done func() error) {
		proctest.Eventually(t, func() error {
			if _, err := reader.Round(t.Context()); err != nil || len(reader.Failed) > 0 {
				t.Fatalf("reading: %v; failed calls: %v", err, reader.Failed)
			}
			return done()
		})
	}
	reading := time.Now()
	readUntil(func() error { return ro.outlived(t, reading) })
	l.NoErrors(t)
	r.put, _ = l.History.Counts()
	readUntil(func() error {
		if r.processed = len(reader.Reads); r.processed < r.put {
			return fmt.Errorf("%d of %d records read", r.processed, r.put)
		}
		return nil
	})
	history.Report(t, "go", l.History.Check(reader.Values()))
	s.checkNoRefusals(t)
	ro.checkSession(t, byToken, "ListShards")
}

// setAWSEnv replaces this process's AWS variables with those of env, until the test ends.
func setAWSEnv(t *testing.T, env []string) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "") // the SDK ignores empty variables
		}
	}
	for _, v := range env {
		if name, value, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, value)
		}
	}
}
