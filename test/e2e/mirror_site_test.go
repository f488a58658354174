package e2e

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const (
	shard0     = "shardId-000000000000"
	middleHash = "170141183460469231731687303715884105728"
)

// site is a `dev` that has mirrors or their sources.
type site struct {
	*cluster.Node
	t        *testing.T
	cluster  *cluster.Cluster
	operator *cluster.Cluster // runs the commands, with one access key
	k        *kinesis.Client
}

func startSite(t *testing.T, flags ...string) *site {
	t.Helper()
	c := cluster.New(t, program)
	n := c.Add(cluster.Dev, "dev", slices.Concat(cluster.SmallDisk, []string{"--transition-delay", "0s", "--request-timeout", "60s"}, flags)...)
	cluster.Serve(t, n)
	return &site{n, t, c, &cluster.Cluster{Program: program, Env: clientEnv()}, client(n.Endpoint(), wholeStreams)}
}

// startMirrorSite starts a site whose role proctest.SourceRole reads at an endpoint.
func startMirrorSite(t *testing.T, endpoint string, flags ...string) *site {
	t.Helper()
	return startSite(t, append(flags, "--delivery-roles", proctest.SourceRoles(t, endpoint))...)
}

// sourceRole returns a role for proctest.SourceRoles.
func sourceRole(name, key, secret, region, endpoint, streams string) string {
	return fmt.Sprintf(`{arn: "arn:aws:iam::000000000000:role/%s", access-key: %s, secret-key: %s, region: %s, kinesis: {endpoint: %q, streams: [%q]}}`,
		name, key, secret, region, endpoint, streams)
}

// in returns the site for a subtest.
func (s site) in(t *testing.T) *site {
	s.t = t
	return &s
}

// try runs a command line against the gateway. An error has the exit status and stderr.
func (s *site) try(line string) (string, error) {
	return s.operator.Run(s.t.Context(), append(strings.Fields(line), "--endpoint", s.Endpoint())...)
}

func (s *site) run(line string) string {
	s.t.Helper()
	out, err := s.try(line)
	must(s.t, err)
	return out
}

// insist runs a command, and repeats it with the override if it stops at a loss.
func (s *site) insist(line string) string {
	s.t.Helper()
	out, err := s.try(line)
	if override := proctest.LossOverride(fmt.Sprint(err)); override != "" {
		return s.run(line + " --yes " + override)
	}
	must(s.t, err)
	return out
}

// fails requires a command to exit with status 1, and to print each of the parts.
func (s *site) fails(line string, parts ...string) {
	s.t.Helper()
	_, err := s.try(line)
	if err := lacks(fmt.Sprint(err), append(parts, "exit status 1")...); err != nil {
		s.t.Errorf("%s: %v", line, err)
	}
}

// lacks returns an error unless a text has each part. A part that begins with ! must be absent.
func lacks(text string, parts ...string) error {
	for _, part := range parts {
		if strings.Contains(text, strings.TrimPrefix(part, "!")) == (part[0] == '!') {
			return fmt.Errorf("want %q in: %s", part, text)
		}
	}
	return nil
}

// awaitOutput repeats a command until lacks accepts its output.
func (s *site) awaitOutput(line string, parts ...string) {
	s.t.Helper()
	proctest.Eventually(s.t, func() error { return lacks(s.run(line), parts...) })
}

// awaitMetrics waits until lacks accepts the metrics of mirrors and their troubles.
func (s *site) awaitMetrics(parts ...string) {
	s.t.Helper()
	proctest.Eventually(s.t, func() error {
		page, err := s.Get(s.t.Context(), "/metrics")
		must(s.t, err)
		lines := slices.DeleteFunc(slices.Collect(strings.Lines(page)), func(line string) bool { return !strings.Contains(line, "mirror") })
		return lacks(strings.Join(lines, ""), parts...)
	})
}

func troubleMetric(stream string, reason lag.Reason) string {
	return fmt.Sprintf(`shardstream_consumer_trouble{consumer=%q,kind="mirror",reason=%q,stream=%[1]q} 1`, stream, reason)
}

// mirror creates a mirror with the role proctest.SourceRole, unless the flags name another.
func (s *site) mirror(name string, flags ...string) {
	s.t.Helper()
	s.run("mirror create " + name + " --poll 200ms --role " + proctest.SourceRole + " " + strings.Join(flags, " "))
}

// catchUp waits until a mirror has all that its source has now, and requires that it has no trouble.
func (s *site) catchUp(name string) (m mirrorcheck.Mirror) {
	s.t.Helper()
	must(s.t, json.Unmarshal([]byte(s.run("mirror status --wait --json "+name)), &m))
	if m.State != mirrorcheck.MirrorCopying || m.Gaps > 0 {
		s.t.Fatalf("the mirror is %+v", m)
	}
	return m
}

// awaitRecords waits until a stream has a number of records, which is quicker than catchUp.
func (s *site) awaitRecords(name string, want int) (reads []history.Read) {
	s.t.Helper()
	proctest.Eventually(s.t, func() error {
		if reads = history.MustReadAll(s.t, s.k, name); len(reads) < want {
			return fmt.Errorf("%s has %d records, want %d", name, len(reads), want)
		}
		return nil
	})
	if len(reads) > want {
		s.t.Fatalf("%s has %d records, want %d", name, len(reads), want)
	}
	return reads
}

// equals requires that a mirror has the shards and the records of its source from a time on, and that these are want records.
func (s *site) equals(source *site, name string, from time.Time, want int) {
	s.t.Helper()
	if n, err := history.CompareMirror(s.t.Context(), source.k, s.k, name, from); err != nil || n != want {
		s.t.Fatalf("%s: %d equal records, want %d: %v", name, n, want, err)
	}
}

// put puts count records, whose data begins with "TAG-0-", in one call.
func (s *site) put(name, tag string, count int) []types.PutRecordsResultEntry {
	s.t.Helper()
	out, err := s.k.PutRecords(s.t.Context(), &kinesis.PutRecordsInput{StreamName: &name, Records: batchOf(tag, 0, count, 10)})
	if must(s.t, err); *out.FailedRecordCount > 0 {
		s.t.Fatalf("%d puts failed", *out.FailedRecordCount)
	}
	return out.Records
}

func (s *site) backUp() (location string) {
	s.t.Helper()
	location = s.t.TempDir()
	succeeds(s.t, "backup", location, "--broker", s.GRPC)
	return location
}

func (s *site) restore(location string) {
	s.t.Helper()
	s.Kill(s.t)
	s.Wipe(s.t)
	succeeds(s.t, "restore", location, "--data-dir", s.Dir, "--nodes", s.Name, "--node-id", s.Name)
	s.StartAndWait(s.t)
	succeeds(s.t, "cluster", "resume-deliveries", "--yes", "--broker", s.GRPC)
}

// dynamo calls DynamoDB's API with the key dev, and returns the status, a blank and the body.
func (s *site) dynamo(op, body string) string {
	s.t.Helper()
	r, _ := http.NewRequestWithContext(s.t.Context(), http.MethodPost, s.Endpoint(), strings.NewReader(body))
	r.Header = http.Header{"X-Amz-Target": {"DynamoDB_20120810." + op}, "Content-Type": {"application/x-amz-json-1.0"}}
	key, hash := aws.Credentials{AccessKeyID: "dev", SecretAccessKey: "s"}, fmt.Sprintf("%x", sha256.Sum256([]byte(body)))
	must(s.t, v4.NewSigner().SignHTTP(r.Context(), key, r, hash, "dynamodb", "us-east-1", time.Now()))
	answer, err := (&http.Client{Timeout: proctest.MaxWait}).Do(r)
	must(s.t, err)
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return fmt.Sprint(answer.StatusCode, " ", string(text))
}

func (s *site) createLeaseTables(names ...string) {
	s.t.Helper()
	for _, name := range names {
		must(s.t, lacks(s.dynamo("CreateTable", `{"TableName":"`+name+`","BillingMode":"PAY_PER_REQUEST",
			"KeySchema":[{"AttributeName":"leaseKey","KeyType":"HASH"}],"AttributeDefinitions":[{"AttributeName":"leaseKey","AttributeType":"S"}]}`), "200 "))
	}
}
