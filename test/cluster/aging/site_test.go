package aging

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/internal/mtls"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/idp"
	"shardstream/test/harness/proctest"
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

// site is three brokers and two gateways with all features, and the servers that they call.
type site struct {
	*cluster.Cluster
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

func startSite(t *testing.T, day time.Duration) *site {
	s := &site{Cluster: cluster.New(t, build(t, day)), day: day, issuer: idp.Start(t)}
	s.AddFounders(cluster.Names(3)...)
	s.gateways = []*cluster.Node{s.Add(cluster.Gateway, "gateway-1"), s.Add(cluster.Gateway, "gateway-2")}
	function := httptest.NewServer(http.HandlerFunc(s.handle))
	t.Cleanup(function.Close)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		s.exports.Add(1)
	}))
	t.Cleanup(collector.Close)

	s.Env = proctest.ClientEnv("ADMIN", secret)
	s.createSecrets(t)
	testkit.Must(t, os.Mkdir(s.path("archive"), 0o700))
	testkit.Must(t, os.Mkdir(s.path("buckets"), 0o700))
	// The caches and the journal are small, so that they are full before the third window.
	s.BrokerFlags = []string{
		"--journal-budget", "16MiB", "--disk-reserve", "16MiB", "--tail-cache", "1MiB", "--scrub-interval", day.String(),
		"--keep-deleted", "30s", "--archive", s.path("archive"), "--archive-after", day.String(),
	}
	s.GatewayFlags = []string{
		"--tls-cert", s.path("certs/gateway/tls.crt"), "--tls-key", s.path("certs/gateway/tls.key"),
		"--auth", "sigv4", "--credentials", s.path("keys.yaml"), "--kms-keyring", s.path("keyring.yaml"), "--audit-log", "stream:audit",
		"--delivery-roles", s.path("roles.yaml"), "--function", "handler=" + function.URL,
		"--transition-delay", "0s", "--request-timeout", "60s", "--queues-on-provisioned",
	}
	for _, n := range s.Nodes() {
		n.Flags = []string{"--pprof", "--certs", s.path("certs", string(n.Role))}
		n.ReadyURL = "http://" + n.Admin + "/readyz"
		n.Env = []string{
			"GODEBUG=memprofilerate=65536",
			"OTEL_EXPORTER_OTLP_ENDPOINT=" + collector.URL, "OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG=0.05",
		}
	}
	s.OperatorEnv = []string{"SHARDSTREAM_CERTS=" + s.path("certs/operator")}
	cluster.Serve(t, s.Nodes()...)
	s.awaitHealthy(t)
	return s
}

func (s *site) createSecrets(t *testing.T) {
	proctest.Setup(t, s.Program, s.Dir, "127.0.0.1")
	_, err := s.Run(t.Context(), "certs", "issue", "backup", "backup", "--dir", s.path("certs"))
	testkit.Must(t, err)
	_, err = s.Run(t.Context(), "keyring", "init", s.path("keyring.yaml"))
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(s.path("keys.yaml"), fmt.Appendf(nil, keysFile, s.issuer.URL), 0o600))
	roles := fmt.Appendf(nil, rolesFile, "file://"+s.path("buckets"), "https://"+s.gateways[0].API, s.path("certs/ca.crt"))
	testkit.Must(t, os.WriteFile(s.path("roles.yaml"), roles, 0o600))

	authority, err := os.ReadFile(s.path("certs/ca.crt"))
	testkit.Must(t, err)
	s.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	s.tls.RootCAs.AppendCertsFromPEM(authority)
	s.operator, err = mtls.Open(mtls.Config{Dir: s.path("certs/operator"), Roles: []mtls.Role{mtls.Operator}, Logger: slog.Default()})
	testkit.Must(t, err)
}

func (s *site) path(names ...string) string { return filepath.Join(s.Dir, filepath.Join(names...)) }

func (s *site) awaitHealthy(t *testing.T) {
	_, err := s.AwaitStatus(t.Context(), cluster.Healthy)
	testkit.Must(t, err)
}

// handle is the function of all mappings.
func (s *site) handle(w http.ResponseWriter, r *http.Request) {
	var event any
	if err := json.NewDecoder(r.Body).Decode(&event); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
	for _, record := range list(event, "Records") {
		s.handled.Store(markOf(text(record, "kinesis.data")), true)
	}
}
