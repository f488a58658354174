package model

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/site"
)

// admin is the access key without restrictions. Each key's secret equals its name.
const admin = "admin"

// modelSite is `dev`, or three brokers and a gateway.
type modelSite struct {
	*site.Site
	w   *world
	api *kinesis.Client // signs as admin, and retries
}

type node = cluster.Node

func newSite(w *world, name string, clustered bool) *modelSite {
	s := &modelSite{Site: site.New(w.t, program, site.Key{ID: admin, Secret: admin}), w: w}
	s.BrokerFlags = []string{"--journal-budget", "16777216", "--disk-reserve", "67108864", "--keep-deleted", "24h"}
	if clustered {
		s.AddFounders("a", "b", "c")
		s.Gateway = s.Add(cluster.Gateway, "gateway")
	} else {
		s.Gateway = s.Add(cluster.Dev, name)
	}
	s.api = s.Client(func(o *kinesis.Options) {
		o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.MaxBackoff, o.RateLimiter = 20, 200*time.Millisecond, ratelimit.None
		})
	})
	return s
}

// client returns a client that signs with a key, and does not retry.
func (s *modelSite) client(key string) *kinesis.Client {
	return s.With(site.Key{ID: key, Secret: key}).Client()
}

func (s *modelSite) isCluster() bool { return len(s.Brokers) > 1 }

// launch starts processes, and does not wait for them.
func (s *modelSite) launch(nodes ...*node) {
	for _, n := range nodes {
		n.Start(s.w.t)
	}
}

// start starts the processes that do not run, and waits until all serve.
func (s *modelSite) start() {
	s.StartAll()
	s.settle()
}

func (s *modelSite) stop(n *node) {
	s.HTTP.CloseIdleConnections()
	n.Stop(s.w.t, syscall.SIGTERM)
}

func (s *modelSite) restart(n *node) {
	s.stop(n)
	s.start()
}

func (s *modelSite) killAll() { s.KillNodes(s.Nodes()...) }

// wipe deletes the data directories of brokers that do not run.
func (s *modelSite) wipe(nodes ...*node) {
	for _, n := range nodes {
		n.Wipe(s.w.t)
	}
}

func (s *modelSite) status() (cluster.Status, error) {
	st, err := s.Status(context.Background())
	if err == nil && len(st.Nodes) == 0 {
		err = fmt.Errorf("no status: %+v", st)
	}
	return st, err
}

// findings returns the findings without their advice.
func findings(st cluster.Status) (text string) {
	for _, f := range st.Findings {
		text += f.Severity + " " + f.What + "\n"
	}
	return text
}

// warnsOf reports whether the status is unhealthy, and has a finding with this word.
func warnsOf(st cluster.Status, word string) bool {
	return !st.Healthy && strings.Contains(findings(st), word)
}

// settle waits until each broker has all records and all metadata. It accepts other findings, because
// mistakes and slow machines cause some.
func (s *modelSite) settle() {
	s.w.t.Helper()
	s.w.await(func() error {
		for _, n := range s.Nodes() {
			s.w.must(n.Err())
		}
		st, err := s.status()
		settled := len(st.Nodes) == len(s.Brokers) && st.Shards.Offline+st.Shards.BelowMinInSync+st.Shards.UnderReplicated == 0
		for _, n := range st.Nodes {
			settled = settled && n.Reachable && n.State == "live" && n.AppliedIndex >= st.MetadataIndex
		}
		if err == nil && !settled {
			err = fmt.Errorf("cluster status: %+v", st)
		}
		return err
	})
}

// operate runs a command that calls the brokers.
func (s *modelSite) operate(args ...string) (string, error) {
	return s.Operate(context.Background(), args...)
}

// ask runs a command that calls the brokers, and decodes what it prints with --json.
func (s *modelSite) ask(answer any, args ...string) error {
	return s.Ask(context.Background(), answer, args...)
}

// use runs a command that calls the gateway, and must succeed.
func (s *modelSite) use(args ...string) string {
	s.w.t.Helper()
	out, err := s.tryUse(args...)
	s.w.must(err)
	return strings.TrimSpace(out)
}

// useJSON is use, and decodes what the command prints with --json.
func (s *modelSite) useJSON(answer any, args ...string) {
	s.w.t.Helper()
	s.w.must(json.Unmarshal([]byte(s.use(append(args, "--json")...)), answer))
}

func (s *modelSite) tryUse(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(s.w.t.Context(), proctest.Patience(s.w.t))
	defer cancel()
	return s.Use(ctx, args...)
}
