package model

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// admin is the access key without restrictions. Each key's secret equals its name.
const admin = "admin"

// site is `dev`, or three brokers and a gateway.
type site struct {
	*cluster.Cluster
	w        *world
	gateway  *node // of `dev`: its broker
	endpoint string
	http     *http.Client
	api      *kinesis.Client // signs as admin, and retries
}

type node = cluster.Node

func newSite(w *world, name string, clustered bool) *site {
	s := &site{Cluster: cluster.New(w.t, program), w: w, http: &http.Client{Transport: &http.Transport{}, Timeout: proctest.MaxWait}}
	s.Env = proctest.ClientEnv(admin, admin, "AWS_REGION=us-east-1")
	s.BrokerFlags = []string{"--journal-budget", "16777216", "--disk-reserve", "67108864", "--keep-deleted", "24h"}
	s.GatewayFlags = []string{"--transition-delay", "0s", "--request-timeout", "2m"}
	if clustered {
		s.AddFounders("a", "b", "c")
		s.gateway = s.Add(cluster.Gateway, "gateway")
	} else {
		s.gateway = s.Add(cluster.Dev, name)
	}
	s.endpoint = s.gateway.Endpoint()
	w.t.Cleanup(s.http.CloseIdleConnections)
	s.api = s.client(admin, func(o *kinesis.Options) {
		o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.MaxBackoff, o.RateLimiter = 20, 200*time.Millisecond, ratelimit.None
		})
	})
	return s
}

// client returns a client that signs with a key, and by default does not retry.
func (s *site) client(key string, options ...func(*kinesis.Options)) *kinesis.Client {
	return proctest.Client(s.endpoint, s.http, append(options, func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider(key, key, "")
	})...)
}

func (s *site) isCluster() bool { return len(s.Brokers) > 1 }

// launch starts processes, and does not wait for them.
func (s *site) launch(nodes ...*node) {
	for _, n := range nodes {
		n.Start(s.w.t)
	}
}

// start starts the processes that do not run, and waits until all serve.
func (s *site) start() {
	cluster.Serve(s.w.t, s.Nodes()...)
	s.settle()
}

func (s *site) stop(n *node) {
	s.http.CloseIdleConnections()
	n.Stop(s.w.t, syscall.SIGTERM)
}

func (s *site) restart(n *node) {
	s.stop(n)
	s.start()
}

// kill sends SIGKILL to the processes at the same moment.
func (s *site) kill(nodes ...*node) {
	for _, n := range nodes {
		n.Signal(s.w.t, syscall.SIGKILL)
	}
	for _, n := range nodes {
		<-n.Exited
	}
	s.http.CloseIdleConnections()
}

func (s *site) killAll() { s.kill(s.Nodes()...) }

// wipe deletes the data directories of brokers that do not run.
func (s *site) wipe(nodes ...*node) {
	for _, n := range nodes {
		n.Wipe(s.w.t)
	}
}

func (s *site) status() (cluster.Status, error) {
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
func (s *site) settle() {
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
func (s *site) operate(args ...string) (string, error) {
	return s.Operate(context.Background(), args...)
}

// ask runs a command that calls the brokers, and decodes what it prints with --json.
func (s *site) ask(answer any, args ...string) error {
	return s.Ask(context.Background(), answer, args...)
}

// use runs a command that calls the gateway, and must succeed.
func (s *site) use(args ...string) string {
	s.w.t.Helper()
	out, err := s.tryUse(args...)
	s.w.must(err)
	return strings.TrimSpace(out)
}

// useJSON is use, and decodes what the command prints with --json.
func (s *site) useJSON(answer any, args ...string) {
	s.w.t.Helper()
	s.w.must(json.Unmarshal([]byte(s.use(append(args, "--json")...)), answer))
}

func (s *site) tryUse(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(s.w.t.Context(), s.w.patience())
	defer cancel()
	return s.Run(ctx, append(args, "--endpoint", s.endpoint)...)
}
