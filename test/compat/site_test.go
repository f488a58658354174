package compat

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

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
)

// server is one process of a site.
type server struct {
	name, role string // role is the command
	args       []string
	admin      string // the URL of the admin port

	*proctest.Process // the current run
}

// site is an installation: `dev`, or brokers and a gateway. It keeps its directories, ports and
// settings when another program takes over.
type site struct {
	features // what the site uses
	dir      string
	program  program // runs the servers and the commands
	servers  []*server
	endpoint string
	env      []string // of all servers; a release ignores the variables that it does not know
	operator []string // the variables of commands
	http     *http.Client
	handler  handler
}

// newSite prepares `dev` if nodes is empty, and otherwise a cluster with these brokers. The program
// creates the keyring and the certificates.
func newSite(t *testing.T, p program, f features, nodes ...string) *site {
	t.Helper()
	s := &site{
		features: f, dir: t.TempDir(), program: p,
		http: &http.Client{Timeout: proctest.MaxWait, Transport: &http.Transport{MaxIdleConnsPerHost: 64}},
	}
	t.Cleanup(func() {
		for _, n := range s.servers {
			if t.Failed() && n.Process != nil {
				t.Logf("the log of %s ends with:\n%s", n.name, n.LastLines(8))
			}
		}
	})
	credentials := keys
	if f.tenants {
		credentials += tenants
	}
	check(t, os.WriteFile(s.path("keys.yaml"), []byte(credentials), 0o600))
	check(t, os.WriteFile(s.path("config.yaml"), fmt.Appendf(nil,
		"auth: sigv4\ncredentials: %q\nkms-keyring: %q\ntransition-delay: 0s\nrequest-timeout: 2m\ndisk-reserve: 67108864\nbroker: {journal-budget: 67108864}\n",
		s.path("keys.yaml"), s.path("keyring.yaml")), 0o600))
	s.run(t, "keyring", "init", s.path("keyring.yaml"))
	s.run(t, "keyring", "add", s.path("keyring.yaml"), "--alias", "second")
	s.run(t, "keyring", "rotate", s.path("keyring.yaml"), "alias/second")
	s.env = []string{"SHARDSTREAM_CONFIG=" + s.path("config.yaml"), "SHARDSTREAM_SHUTDOWN_DELAY=0s", "SHARDSTREAM_KEEP_DELETED=24h"}
	if f.channels {
		check(t, os.MkdirAll(s.path("buckets", "lake"), 0o700))
		s.env = append(s.env, "SHARDSTREAM_DELIVERY_ENDPOINT=file://"+s.path("buckets"))
	}
	if f.mappings {
		function := httptest.NewServer(&s.handler)
		t.Cleanup(function.Close)
		s.env = append(s.env, "SHARDSTREAM_FUNCTION=charge="+function.URL)
	}
	if f.archive {
		check(t, os.Mkdir(s.path("archive"), 0o700))
		s.env = append(s.env, "SHARDSTREAM_ARCHIVE="+s.path("archive"), "SHARDSTREAM_ARCHIVE_AFTER=1s")
	}

	free := proctest.Addresses(t, 3+4*len(nodes))
	address := func() (a string) {
		a, free = free[0], free[1:]
		return a
	}
	add := func(name, role string, flags ...string) {
		a := address()
		s.servers = append(s.servers, &server{name: name, role: role, admin: "http://" + a, args: append([]string{role, "--http-listen", a}, flags...)})
	}
	api := address()
	s.endpoint = "http://" + api
	s.operator = []string{"SHARDSTREAM_ENDPOINT=" + s.endpoint, "AWS_ACCESS_KEY_ID=" + admin, "AWS_SECRET_ACCESS_KEY=" + secret}
	if len(nodes) == 0 {
		grpc := address()
		add("dev", "dev", "--node-id", "dev", "--data-dir", s.path("dev"), "--listen", api, "--grpc-listen", grpc)
		s.operator = append(s.operator, "SHARDSTREAM_BROKER="+grpc)
		return s
	}
	var grpc, gossip []string
	for range nodes {
		grpc, gossip = append(grpc, address()), append(gossip, address())
	}
	for i, node := range nodes {
		add(node, "broker", "--node-id", node, "--data-dir", s.path(node), "--zone", "zone-"+node, "--grpc-listen", grpc[i], "--raft-listen", address(),
			"--gossip-listen", gossip[i], "--join", strings.Join(gossip, ","), "--bootstrap-expect", fmt.Sprint(len(nodes)))
	}
	add("gateway", "gateway", "--listen", api, "--brokers", strings.Join(grpc, ","))
	s.operator = append(s.operator, "SHARDSTREAM_BROKER="+strings.Join(grpc, ","))
	if f.certs {
		s.run(t, "certs", "init", "--dir", s.path("certs"))
		for _, role := range []string{"broker", "gateway", "operator", "backup"} {
			s.run(t, "certs", "issue", role, role, "--dir", s.path("certs"))
		}
		for _, n := range s.servers {
			n.args = append(n.args, "--certs", s.path("certs", n.role))
		}
		s.operator = append(s.operator, "SHARDSTREAM_CERTS="+s.path("certs", "operator"))
	}
	return s
}

func (s *site) path(names ...string) string {
	return filepath.Join(s.dir, filepath.Join(names...))
}

// nodes returns the servers that have a data directory.
func (s *site) nodes() []*server {
	return slices.DeleteFunc(slices.Clone(s.servers), func(n *server) bool { return n.role == "gateway" })
}

// start starts all servers with a program, and waits until the site is healthy.
func (s *site) start(t *testing.T, p program) {
	t.Helper()
	s.program = p
	for _, n := range s.servers {
		n.Process = proctest.Start(t, n.name, s.path(n.name+".log"), p.command(context.Background(), s.env, n.args...))
	}
	for _, n := range s.servers {
		n.AwaitReady(t, s.http, n.admin+"/readyz")
	}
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

// await is proctest.Eventually for checks that are expensive. It fails at once if a server ends.
func (s *site) await(t *testing.T, done func() error) {
	t.Helper()
	pace := time.NewTicker(200 * time.Millisecond)
	defer pace.Stop()
	proctest.Eventually(t, func() error {
		for _, n := range s.servers {
			check(t, n.Err())
		}
		err := done()
		if err != nil {
			<-pace.C
		}
		return err
	})
}

// stop sends a signal to all servers at once, and waits for their end.
func (s *site) stop(t *testing.T, signal syscall.Signal) {
	t.Helper()
	s.http.CloseIdleConnections()
	for _, n := range s.servers {
		n.Signal(t, signal)
	}
	for _, n := range s.servers {
		n.Wait(t)
	}
}

// run runs a command as the operator, and returns its stdout.
func (s *site) run(t *testing.T, args ...string) []byte {
	t.Helper()
	out, err := s.program.run(t, s.operator, args...)
	check(t, err)
	return out
}

// json runs a command with --json, and returns the first value that the command prints.
func (s *site) json(t *testing.T, args ...string) any {
	t.Helper()
	return decode(t, s.run(t, append(args, "--json")...))
}
