package compat

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"syscall"
	"testing"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/site"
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
	config = `auth: sigv4
credentials: %q
kms-keyring: %q
transition-delay: 0s
request-timeout: 2m
disk-reserve: 67108864
broker: {journal-budget: 67108864}
`
	// roles has the default role of channels, and a role whose source is the site itself.
	roles = `roles:
  - {arn: "arn:aws:iam::000000000000:role/shardstream", endpoint: %q, buckets: [lake]}
  - {arn: "arn:aws:iam::000000000000:role/self", access-key: ADMIN, secret-key: ` + secret + `, region: us-east-1, kinesis: {endpoint: %q, streams: [source, jobs]}}
`
)

// installation is a site that keeps its directories, ports and settings when another program takes over.
type installation struct {
	*site.Site
	features // what the site uses
	handler  handler
}

// program returns the program that runs the servers and the commands.
func (s *installation) program() program { return program(s.Program) }

// newInstallation prepares `dev` if nodes is empty, and otherwise a cluster with these brokers. The program
// creates the keyring and the certificates.
func newInstallation(t *testing.T, p program, f features, nodes ...string) *installation {
	t.Helper()
	s := &installation{Site: site.New(t, string(p), site.Key{ID: admin, Secret: secret}), features: f}
	s.BrokerFlags, s.GatewayFlags = nil, nil                             // the settings are in config.yaml and in the environment
	s.Env = append(p.command(t.Context(), nil).Env, "HOME="+t.TempDir()) // dev leaves the token for operator commands there
	for _, n := range s.AddFounders(nodes...) {
		n.Zone = "zone-" + n.Name
	}
	role := cluster.Gateway
	if len(nodes) == 0 {
		role = cluster.Dev
	}
	s.Gateway = s.Add(role, string(role))

	credentials := keys
	if f.tenants {
		credentials += tenants
	}
	must(t, s.WriteFile("keys.yaml", credentials))
	must(t, s.WriteFile("config.yaml", fmt.Sprintf(config, s.Path("keys.yaml"), s.Path("keyring.yaml"))))
	s.MustRun("keyring", "init", s.Path("keyring.yaml"))
	s.MustRun("keyring", "add", s.Path("keyring.yaml"), "--alias", "second")
	s.MustRun("keyring", "rotate", s.Path("keyring.yaml"), "alias/second")
	s.setenv("SHARDSTREAM_CONFIG="+s.Path("config.yaml"), "SHARDSTREAM_KEEP_DELETED=24h")
	s.OperatorEnv = append(s.OperatorEnv, "SHARDSTREAM_ENDPOINT="+s.Endpoint(), "SHARDSTREAM_BROKER="+s.Addresses())
	if f.channels {
		must(t, os.MkdirAll(s.Path("buckets", "lake"), 0o700))
	}
	if f.mappings {
		function := httptest.NewServer(&s.handler)
		t.Cleanup(function.Close)
		s.setenv("SHARDSTREAM_FUNCTION=charge=" + function.URL)
	}
	if f.archive {
		must(t, os.Mkdir(s.Path("archive"), 0o700))
		s.setenv("SHARDSTREAM_ARCHIVE="+s.Path("archive"), "SHARDSTREAM_ARCHIVE_AFTER=1s")
	}
	switch { // a gateway takes only one of these settings
	case f.mirrors:
		must(t, s.WriteFile("roles.yaml", fmt.Sprintf(roles, "file://"+s.Path("buckets"), s.Endpoint())))
		s.setenv("SHARDSTREAM_DELIVERY_ROLES=" + s.Path("roles.yaml"))
	case f.channels:
		s.setenv("SHARDSTREAM_DELIVERY_ENDPOINT=file://" + s.Path("buckets"))
	}
	if f.certs && role != cluster.Dev {
		s.UseCerts()
	}
	return s
}

// setenv gives the servers environment variables, from their next start on. A release ignores those that it does not know.
func (s *installation) setenv(variables ...string) {
	for _, n := range s.Nodes() {
		n.Env = append(n.Env, variables...)
	}
}

// start starts all servers with a program, and waits until the site is healthy.
func (s *installation) start(t *testing.T, p program) {
	t.Helper()
	s.Program = string(p)
	s.In(t).StartAll()
	s.awaitHealthy(t)
}

// awaitHealthy waits until `cluster status` succeeds. No server may end meanwhile.
func (s *installation) awaitHealthy(t *testing.T) {
	t.Helper()
	s.await(t, func() error {
		if report, err := s.Run(t.Context(), "cluster", "status"); err != nil {
			return fmt.Errorf("%w\n%s", err, report)
		}
		return nil
	})
}

// awaitFeatureLevel waits until the feature level has stopped rising, which can be some seconds after the start.
func (s *installation) awaitFeatureLevel(t *testing.T) {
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
func (s *installation) awaitField(t *testing.T, path, want string, args ...string) {
	t.Helper()
	s.await(t, func() error {
		if got := s.json(t, args...); text(got, path) != want {
			return fmt.Errorf("%q: %s is not %s: %v", args, path, want, got)
		}
		return nil
	})
}

// await is proctest.Eventually for checks that are expensive. It fails at once if a server ends.
func (s *installation) await(t *testing.T, done func() error) {
	t.Helper()
	must(t, cluster.Poll(t.Context(), 2*cluster.CommandPause, func(context.Context) error {
		for _, n := range s.Nodes() {
			must(t, n.Err())
		}
		return done()
	}))
}

// stop sends a signal to all servers at once, and waits for their end.
func (s *installation) stop(t *testing.T, signal syscall.Signal) {
	t.Helper()
	s.In(t).EndNodes(signal, s.Nodes()...)
}

// run runs a command as the operator, and returns its stdout.
func (s *installation) run(t *testing.T, args ...string) []byte {
	t.Helper()
	return []byte(s.In(t).MustRun(args...))
}

// json runs a command with --json, and returns the first value that the command prints.
func (s *installation) json(t *testing.T, args ...string) any {
	t.Helper()
	return decode(t, s.run(t, append(args, "--json")...))
}
