package compat

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// The access keys. The policy of the stream orders denies reads to the outcast, and allows them to
// the guest. Only the tenant's key has quotas.
const (
	admin, outcast, guest, tenant = "ADMIN", "OUTCAST", "GUEST", "TENANT"
	secret                        = "the-secret-of-all-keys"

	keys = `keys:
  - {access-key: ADMIN, secret-key: ` + secret + `}
  - {access-key: OUTCAST, secret-key: ` + secret + `, user: outcast, actions: [Get*, kinesis:ListShards], streams: ["*"]}
  - {access-key: GUEST, secret-key: ` + secret + `, user: guest, streams: [again], expires: 2100-01-01T00:00:00Z}
`
	tenants = `  - {access-key: TENANT, secret-key: ` + secret + `, tenant: shop}
tenants:
  - {name: shop, streams: [again*], quotas: {streams: 1, stored-bytes: 1000000000, requests-per-second: 10000}}
`
	// roles has the default role of channels, and a role whose source is the site itself.
	roles = `roles:
  - {arn: "arn:aws:iam::000000000000:role/shardstream", endpoint: %q, buckets: [lake]}
  - {arn: "arn:aws:iam::000000000000:role/self", access-key: ADMIN, secret-key: ` + secret + `, region: us-east-1, kinesis: {endpoint: %q, streams: [source, jobs]}}
`
)

// site is an installation: `dev`, or brokers and a gateway. It keeps its directories, ports and
// settings when another program takes over.
type site struct {
	*cluster.Cluster
	features         // what the site uses
	program  program // runs the servers and the commands
	endpoint string
	operator []string // the variables of commands
	http     *http.Client
	handler  handler
}

// newSite prepares `dev` if nodes is empty, and otherwise a cluster with these brokers. The program
// creates the keyring and the certificates.
func newSite(t *testing.T, p program, f features, nodes ...string) *site {
	t.Helper()
	s := &site{
		features: f, Cluster: cluster.New(t, string(p)), program: p,
		http: &http.Client{Timeout: proctest.MaxWait, Transport: &http.Transport{MaxIdleConnsPerHost: 64}},
	}
	credentials := keys
	if f.tenants {
		credentials += tenants
	}
	must(t, os.WriteFile(s.path("keys.yaml"), []byte(credentials), 0o600))
	must(t, os.WriteFile(s.path("config.yaml"), fmt.Appendf(nil,
		"auth: sigv4\ncredentials: %q\nkms-keyring: %q\ntransition-delay: 0s\nrequest-timeout: 2m\ndisk-reserve: 67108864\nbroker: {journal-budget: 67108864}\n",
		s.path("keys.yaml"), s.path("keyring.yaml")), 0o600))
	s.run(t, "keyring", "init", s.path("keyring.yaml"))
	s.run(t, "keyring", "add", s.path("keyring.yaml"), "--alias", "second")
	s.run(t, "keyring", "rotate", s.path("keyring.yaml"), "alias/second")
	home := "HOME=" + t.TempDir() // where dev leaves the token for operator commands
	// A release ignores the variables that it does not know.
	s.Env = append(p.command(t.Context(), nil).Env, home, "SHARDSTREAM_CONFIG="+s.path("config.yaml"), "SHARDSTREAM_KEEP_DELETED=24h")
	if f.channels {
		must(t, os.MkdirAll(s.path("buckets", "lake"), 0o700))
	}
	if f.mappings {
		function := httptest.NewServer(&s.handler)
		t.Cleanup(function.Close)
		s.Env = append(s.Env, "SHARDSTREAM_FUNCTION=charge="+function.URL)
	}
	if f.archive {
		must(t, os.Mkdir(s.path("archive"), 0o700))
		s.Env = append(s.Env, "SHARDSTREAM_ARCHIVE="+s.path("archive"), "SHARDSTREAM_ARCHIVE_AFTER=1s")
	}

	for _, n := range s.AddFounders(nodes...) {
		n.Flags = []string{"--zone", "zone-" + n.Name}
	}
	role := cluster.Gateway
	if len(nodes) == 0 {
		role = cluster.Dev
	}
	s.endpoint = s.Add(role, string(role)).Endpoint()
	switch { // a gateway takes only one of these settings
	case f.mirrors:
		must(t, os.WriteFile(s.path("roles.yaml"), fmt.Appendf(nil, roles, "file://"+s.path("buckets"), s.endpoint), 0o600))
		s.Env = append(s.Env, "SHARDSTREAM_DELIVERY_ROLES="+s.path("roles.yaml"))
	case f.channels:
		s.Env = append(s.Env, "SHARDSTREAM_DELIVERY_ENDPOINT=file://"+s.path("buckets"))
	}
	s.operator = []string{
		"SHARDSTREAM_ENDPOINT=" + s.endpoint, "SHARDSTREAM_BROKER=" + s.Addresses(),
		"AWS_ACCESS_KEY_ID=" + admin, "AWS_SECRET_ACCESS_KEY=" + secret, home,
	}
	if f.certs && role != cluster.Dev {
		s.run(t, "certs", "init", "--dir", s.path("certs"))
		for _, role := range []string{"broker", "gateway", "operator", "backup"} {
			s.run(t, "certs", "issue", role, role, "--dir", s.path("certs"))
		}
		for _, n := range s.Nodes() {
			n.Flags = append(n.Flags, "--certs", s.path("certs", string(n.Role)))
		}
		s.operator = append(s.operator, "SHARDSTREAM_CERTS="+s.path("certs", "operator"))
	}
	return s
}

func (s *site) path(names ...string) string {
	return filepath.Join(s.Dir, filepath.Join(names...))
}

// start starts all servers with a program, and waits until the site is healthy.
func (s *site) start(t *testing.T, p program) {
	t.Helper()
	s.program, s.Program = p, string(p)
	cluster.Serve(t, s.Nodes()...)
	s.awaitHealthy(t)
}

// awaitHealthy waits until `cluster status` succeeds. No server may end meanwhile.
func (s *site) awaitHealthy(t *testing.T) {
	t.Helper()
	s.await(t, func() error {
		_, err := s.program.run(t, s.operator, "cluster", "status")
		return err
	})
}

// awaitFeatureLevel waits until the feature level has stopped rising, which can be some seconds after the start.
func (s *site) awaitFeatureLevel(t *testing.T) {
	t.Helper()
	s.await(t, func() error {
		status := s.json(t, "cluster", "upgrade", "status")
		if state := text(status, "state"); state != "finished" && state != "held" {
			return fmt.Errorf("the upgrade is neither finished nor held: %v", status)
		}
		return nil
	})
}

// awaitField repeats a command until its JSON has a value at a path.
func (s *site) awaitField(t *testing.T, path, want string, args ...string) {
	t.Helper()
	s.await(t, func() error {
		if got := s.json(t, args...); text(got, path) != want {
			return fmt.Errorf("%q: %s is not %s: %v", args, path, want, got)
		}
		return nil
	})
}

// await is proctest.Eventually for checks that are expensive. It fails at once if a server ends.
func (s *site) await(t *testing.T, done func() error) {
	t.Helper()
	must(t, cluster.Poll(t.Context(), 2*cluster.CommandPause, func(context.Context) error {
		for _, n := range s.Nodes() {
			must(t, n.Err())
		}
		return done()
	}))
}

// stop sends a signal to all servers at once, and waits for their end.
func (s *site) stop(t *testing.T, signal syscall.Signal) {
	t.Helper()
	s.http.CloseIdleConnections()
	for _, n := range s.Nodes() {
		n.Signal(t, signal)
	}
	for _, n := range s.Nodes() {
		n.Wait(t)
	}
}

// run runs a command as the operator, and returns its stdout.
func (s *site) run(t *testing.T, args ...string) []byte {
	t.Helper()
	out, err := s.program.run(t, s.operator, args...)
	must(t, err)
	return out
}

// json runs a command with --json, and returns the first value that the command prints.
func (s *site) json(t *testing.T, args ...string) any {
	t.Helper()
	return decode(t, s.run(t, append(args, "--json")...))
}
