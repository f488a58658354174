package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/site"
)

const (
	shard0     = "shardId-000000000000"
	middleHash = "170141183460469231731687303715884105728"
)

// mirrorSite is a `dev` that has mirrors or their sources.
type mirrorSite struct {
	*site.Site
	*cluster.Node // the site's Gateway
	t             *testing.T
	k             *kinesis.Client // retries as the SDK does by default
}

// newMirrorSite prepares a site with `dev`, or with these brokers and a gateway. That node has the product's default flags.
func newMirrorSite(t *testing.T, brokers ...string) *mirrorSite {
	s := site.New(t, program, site.DevKey)
	s.GatewayFlags = nil
	role := cluster.Dev
	if len(brokers) > 0 {
		s.AddFounders(brokers...)
		role = cluster.Gateway
	}
	s.Gateway = s.Add(role, string(role))
	for _, n := range s.Nodes() {
		n.Env = os.Environ() // such as SHARDSTREAM_ACKNOWLEDGE
	}
	return &mirrorSite{s, s.Gateway, t, client(s.Endpoint(), wholeStreams)}
}

func startSite(t *testing.T, flags ...string) *mirrorSite {
	t.Helper()
	s := newMirrorSite(t)
	s.Flags = append([]string{"--transition-delay", "0s", "--request-timeout", "60s"}, flags...)
	s.StartAll()
	return s
}

// Endpoint chooses between the equal methods of the site and the node.
func (s *mirrorSite) Endpoint() string { return s.Site.Endpoint() }

// startMirrorSite starts a site whose role proctest.SourceRole reads at an endpoint.
func startMirrorSite(t *testing.T, endpoint string, flags ...string) *mirrorSite {
	t.Helper()
	return startSite(t, append(flags, "--delivery-roles", proctest.SourceRoles(t, endpoint))...)
}

// sourceRole returns a role for proctest.SourceRoles.
func sourceRole(name, key, secret, region, endpoint, streams string) string {
	return fmt.Sprintf(`{arn: "arn:aws:iam::000000000000:role/%s", access-key: %s, secret-key: %s, region: %s, kinesis: {endpoint: %q, streams: [%q]}}`,
		name, key, secret, region, endpoint, streams)
}

// in returns the site for a subtest.
func (s mirrorSite) in(t *testing.T) *mirrorSite {
	s.Site, s.t = s.In(t), t
	return &s
}

// try runs a command line against the gateway. An error has the exit status and stderr.
func (s *mirrorSite) try(line string) (string, error) {
	return s.Use(s.t.Context(), strings.Fields(line)...)
}

func (s *mirrorSite) run(line string) string {
	s.t.Helper()
	return s.MustUse(strings.Fields(line)...)
}

// insist runs a command, and repeats it with the override if it stops at a loss.
func (s *mirrorSite) insist(line string) string {
	s.t.Helper()
	out, err := s.try(line)
	if override := proctest.LossOverride(fmt.Sprint(err)); override != "" {
		return s.run(line + " --yes " + override)
	}
	must(s.t, err)
	return out
}

// fails requires a command to exit with status 1, and to print each of the parts.
func (s *mirrorSite) fails(line string, parts ...string) {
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
func (s *mirrorSite) awaitOutput(line string, parts ...string) {
	s.t.Helper()
	proctest.Eventually(s.t, func() error { return lacks(s.run(line), parts...) })
}

// awaitMetrics waits until lacks accepts the metrics of mirrors and their troubles.
func (s *mirrorSite) awaitMetrics(parts ...string) {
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
func (s *mirrorSite) mirror(name string, flags ...string) {
	s.t.Helper()
	s.run("mirror create " + name + " --poll 200ms --role " + proctest.SourceRole + " " + strings.Join(flags, " "))
}

// catchUp waits until a mirror has all that its source has now, and requires that it has no trouble.
func (s *mirrorSite) catchUp(name string) (m mirrorcheck.Mirror) {
	s.t.Helper()
	must(s.t, s.UseJSON(s.t.Context(), &m, "mirror", "status", "--wait", name))
	if m.State != mirrorcheck.MirrorCopying || m.Gaps > 0 {
		s.t.Fatalf("the mirror is %+v", m)
	}
	return m
}

// awaitRecords waits until a stream has a number of records, which is quicker than catchUp.
func (s *mirrorSite) awaitRecords(name string, want int) (reads []history.Read) {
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
func (s *mirrorSite) equals(source *mirrorSite, name string, from time.Time, want int) {
	s.t.Helper()
	if n, err := history.CompareMirror(s.t.Context(), source.k, s.k, name, from); err != nil || n != want {
		s.t.Fatalf("%s: %d equal records, want %d: %v", name, n, want, err)
	}
}

// put puts count records, whose data begins with "TAG-0-", in one call.
func (s *mirrorSite) put(name, tag string, count int) []types.PutRecordsResultEntry {
	s.t.Helper()
	return proctest.Put(s.t, s.k, name, batchOf(tag, 0, count, 10)...)
}

func (s *mirrorSite) backUp() (location string) {
	s.t.Helper()
	location = s.t.TempDir()
	succeeds(s.t, "backup", location, "--broker", s.GRPC)
	return location
}

func (s *mirrorSite) restore(location string) {
	s.t.Helper()
	s.Kill(s.t)
	s.Wipe(s.t)
	succeeds(s.t, "restore", location, "--data-dir", s.Dir, "--nodes", s.Name, "--node-id", s.Name)
	s.StartAndWait(s.t)
	succeeds(s.t, "cluster", "resume-deliveries", "--yes", "--broker", s.GRPC)
}

// dynamo calls DynamoDB's API with the key dev, and returns the status, a blank and the body.
func (s *mirrorSite) dynamo(op, body string) string {
	s.t.Helper()
	header := http.Header{"X-Amz-Target": {"DynamoDB_20120810." + op}, "Content-Type": {"application/x-amz-json-1.0"}}
	answer, err := s.As(site.DevKey.ID).API().Open(s.t.Context(), "dynamodb", http.MethodPost, "/", header, []byte(body))
	must(s.t, err)
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return fmt.Sprint(answer.StatusCode, " ", string(text))
}

func (s *mirrorSite) createLeaseTables(names ...string) {
	s.t.Helper()
	for _, name := range names {
		must(s.t, s.As(site.DevKey.ID).CreateLeaseTable(name, "leaseKey", ""))
	}
}
