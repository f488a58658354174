package aging

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/internal/mtls"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/idp"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/site"
	"shardstream/test/harness/testkit"
)

const (
	secret  = "the-secret-of-all-keys"
	account = "000000000000"
	roleARN = "arn:aws:iam::" + account + ":role/"

	keysFile = `keys:
  - {access-key: ADMIN, secret-key: ` + secret + `}
  - {access-key: TENANT, secret-key: ` + secret + `, tenant: shop}
tenants:
  - name: shop
    streams: [streams-*]
    quotas: {streams: 100, retention-hours: 48, stored-bytes: 1GiB, write-bytes-per-second: 10MiB, requests-per-second: 1000}
issuers:
  - {url: %[1]q, audience: shardstream}
identities:
  - {role: pod, issuer: %[1]q, subjects: ["sessions-*"], streams: [steady], max-session: 2m}
`
	// The cluster is the source of its own mirrors.
	rolesFile = `roles:
  - {arn: "` + roleARN + `lake", endpoint: %q, buckets: ["*"]}
  - arn: ` + roleARN + `self
    access-key: ADMIN
    secret-key: ` + secret + `
    region: us-east-1
    kinesis: {endpoint: %q, ca-file: %q, streams: ["*"]}
`
)

// agingSite is three brokers and two gateways with all features, and the servers that they call.
type agingSite struct {
	*site.Site
	day      time.Duration // of retention
	gateways []*cluster.Node
	tls      *tls.Config
	operator *mtls.Identity
	issuer   *idp.Issuer

	handled sync.Map     // the marks of the records that the function has got
	exports atomic.Int64 // calls of the trace collector

	steadyQueue, steadyConsumer string    // ARNs
	shiftingQueues              [4]string // ARNs
}

func startSite(t *testing.T, day time.Duration) *agingSite {
	s := &agingSite{Site: site.New(t, build(t, day), site.Key{ID: "ADMIN", Secret: secret}), day: day, issuer: idp.Start(t)}
	s.AddFounders(cluster.Names(3)...)
	s.gateways = []*cluster.Node{s.Add(cluster.Gateway, "gateway-1"), s.Add(cluster.Gateway, "gateway-2")}
	s.Gateway = s.gateways[0]
	function := httptest.NewServer(http.HandlerFunc(s.handle))
	t.Cleanup(function.Close)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		s.exports.Add(1)
	}))
	t.Cleanup(collector.Close)

	testkit.Must(t, os.Mkdir(s.Path("archive"), 0o700))
	testkit.Must(t, os.Mkdir(s.Path("buckets"), 0o700))
	// The caches and the journal are small, so that they are full before the third window.
	s.BrokerFlags = []string{
		"--journal-budget", "16MiB", "--disk-reserve", "16MiB", "--tail-cache", "1MiB", "--scrub-interval", day.String(),
		"--keep-deleted", "30s", "--archive", s.Path("archive"), "--archive-after", day.String(),
	}
	s.GatewayFlags = []string{
		"--audit-log", "stream:audit", "--function", "handler=" + function.URL,
		"--transition-delay", "0s", "--request-timeout", "60s", "--queues-on-provisioned",
	}
	for _, n := range s.Nodes() {
		n.Flags = []string{"--pprof"}
		n.Env = []string{
			"GODEBUG=memprofilerate=65536",
			"OTEL_EXPORTER_OTLP_ENDPOINT=" + collector.URL, "OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG=0.05",
		}
	}
	s.UseCerts()
	s.ServeTLS()
	s.UseKeyring()
	s.RequireKeys(fmt.Sprintf(keysFile, s.issuer.URL))
	s.UseRoles(fmt.Sprintf(rolesFile, "file://"+s.Path("buckets"), s.Endpoint(), s.CAFile))
	s.tls = proctest.Trusting(s.ReadFile("certs/ca.crt"))
	var err error
	s.operator, err = mtls.Open(mtls.Config{Dir: s.Path("certs/operator"), Roles: []mtls.Role{mtls.Operator}, Logger: slog.Default()})
	testkit.Must(t, err)
	s.StartAll()
	s.AwaitHealthy()
	return s
}

// handle is the function of all mappings.
func (s *agingSite) handle(w http.ResponseWriter, r *http.Request) {
	var event any
	if err := json.NewDecoder(r.Body).Decode(&event); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
	for _, record := range list(event, "Records") {
		s.handled.Store(markOf(text(record, "kinesis.data")), true)
	}
}
