// Package site is the fixture of the suites that use a whole installation: its servers, secrets, clients and commands.
//
// Create a site, add its nodes, name the one that clients call, choose the features, and start it:
//
//	s := site.New(t, proctest.Build(t), site.DevKey)
//	s.AddFounders(cluster.Names(3)...)
//	s.Gateway = s.Add(cluster.Gateway, "gateway") // or only s.Add(cluster.Dev, "dev")
//	s.RequireKeys("keys: [{access-key: dev, secret-key: s}, {access-key: ann, secret-key: s, streams: [clicks]}]")
//	s.UseCerts()
//	s.ServeTLS()
//	s.StartAll()
//	s.AwaitHealthy()
//
// Then use it as a client, as an operator, or with another access key:
//
//	proctest.CreateStream(t, s.Client(), "orders", 2)
//	s.MustUse("stream", "protect", "orders")                  // a command that calls the gateway
//	out, err := s.Operate(ctx, "cluster", "members")          // a command that calls the brokers
//	err = s.API().Console(ctx, "GET", "streams", nil, &list)  // a signed call without an SDK
//	_, err = s.As("ann").Use(ctx, "stream", "list")
//	s.KillNodes(s.Brokers[0])
//
// A method that returns no error ends the test if it fails, so only the test's goroutine may call it. A subtest calls
// [Site.In] first. To wait for an outcome, use [proctest.Eventually] or [cluster.Poll], whose limits suit a slow machine.
// All servers end with the test, and a failed test shows their logs.
//
// What only one suite needs belongs in a type of that suite, which embeds the Site.
package site

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// Site is a cluster with an endpoint, and an access key for it.
type Site struct {
	*cluster.Cluster
	Gateway *cluster.Node // the node that clients call: a gateway, `dev` or a proxy
	CAFile  string        // of that node's certificate; empty without TLS

	t   *testing.T
	key Key
}

// Key is an access key.
type Key struct{ ID, Secret string }

// DevKey is the key of [proctest.Client] and [proctest.SourceRole].
var DevKey = Key{"dev", "s"}

func (k Key) env() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + k.ID, "AWS_SECRET_ACCESS_KEY=" + k.Secret}
}

// New returns a site without nodes, whose clients and commands sign with a key. No process gets the developer's settings.
//
// Its BrokerFlags suit a shared disk. Its GatewayFlags make streams ACTIVE at once, and give requests time on a slow machine.
func New(t *testing.T, program string, key Key) *Site {
	c := cluster.New(t, program)
	c.Env = proctest.ClientEnv("", "")
	c.OperatorEnv = key.env()
	c.BrokerFlags = slices.Clone(cluster.SmallDisk)
	c.GatewayFlags = []string{"--transition-delay", "0s", "--request-timeout", "2m"}
	c.HTTP = &http.Client{Timeout: proctest.MaxWait, Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
	t.Cleanup(c.HTTP.CloseIdleConnections)
	return &Site{Cluster: c, t: t, key: key}
}

// In returns the same site for a subtest.
func (s Site) In(t *testing.T) *Site {
	s.t = t
	return &s
}

// With returns the same site for another access key. The methods of the Cluster, such as Operate, keep the first key.
func (s Site) With(key Key) *Site {
	s.key = key
	return &s
}

// As is With for a key that has the same secret.
func (s *Site) As(id string) *Site { return s.With(Key{id, s.key.Secret}) }

// Path returns a path in the site's directory.
func (s *Site) Path(names ...string) string { return filepath.Join(s.Dir, filepath.Join(names...)) }

// WriteFile replaces a file in the site's directory. It does so atomically, because servers reload their files.
func (s *Site) WriteFile(name, text string) error {
	if err := os.WriteFile(s.Path(name+".new"), []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(s.Path(name+".new"), s.Path(name))
}

// ReadFile returns the content of a file in the site's directory.
func (s *Site) ReadFile(name string) string {
	s.t.Helper()
	text, err := os.ReadFile(s.Path(name))
	testkit.Must(s.t, err)
	return string(text)
}

// StartAll starts the nodes that do not run, and waits until all serve.
func (s *Site) StartAll() {
	s.t.Helper()
	cluster.Serve(s.t, s.Nodes()...)
}

// AwaitHealthy waits until `cluster status` finds nothing wrong.
func (s *Site) AwaitHealthy() {
	s.t.Helper()
	_, err := s.AwaitStatus(s.t.Context(), cluster.Healthy)
	testkit.Must(s.t, err)
}

// EndNodes sends a signal to running nodes at the same moment, and waits until they have ended.
func (s *Site) EndNodes(signal syscall.Signal, nodes ...*cluster.Node) {
	s.t.Helper()
	s.HTTP.CloseIdleConnections() // they would delay a shutdown
	for _, n := range nodes {
		n.Signal(s.t, signal)
	}
	for _, n := range nodes {
		n.Wait(s.t)
	}
	s.HTTP.CloseIdleConnections() // they would fail a request after a restart
}

// KillNodes is EndNodes with SIGKILL.
func (s *Site) KillNodes(nodes ...*cluster.Node) {
	s.t.Helper()
	s.EndNodes(syscall.SIGKILL, nodes...)
}
