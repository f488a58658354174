package model

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

// admin is the access key without restrictions. Each key's secret equals its name.
const admin = "admin"

// site is `dev`, or three brokers and a gateway.
type site struct {
	w        *world
	brokers  []*node
	gateway  *node // of `dev`: its broker
	endpoint string
	http     *http.Client
	api      *kinesis.Client // signs as admin, and retries
	// brokerFlags and gatewayFlags are added at each start.
	brokerFlags, gatewayFlags []string
}

// node is a process that can be started several times.
type node struct {
	name, dir, grpc, ready string
	args                   []string
	admin                  string // the address of its --http-listen
	archive                string // its --archive, or ""

	*proctest.Process // the last run
}

func newSite(w *world, name string, cluster bool) *site {
	free := proctest.Addresses(w.t, 14)
	s := &site{w: w, endpoint: "http://" + free[0], http: &http.Client{Transport: &http.Transport{}, Timeout: proctest.MaxWait}}
	w.t.Cleanup(s.http.CloseIdleConnections)
	s.api = s.client(admin, func(o *kinesis.Options) {
		o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.MaxBackoff, o.RateLimiter = 20, 200*time.Millisecond, ratelimit.None
		})
	})
	s.brokerFlags = []string{"--journal-budget", "16777216", "--disk-reserve", "67108864", "--keep-deleted", "24h"}
	s.gatewayFlags = []string{"--listen", free[0], "--transition-delay", "0s", "--request-timeout", "2m"}
	s.gateway = &node{name: name, admin: free[1], ready: s.endpoint + "/_shardstream/readyz"}
	if !cluster {
		s.brokers = []*node{s.gateway}
		s.gateway.dir, s.gateway.grpc, s.gateway.args = w.path(name), free[2], []string{"dev", "--grpc-listen", free[2], "--http-listen", free[1]}
		return s
	}
	for i, name := range []string{"a", "b", "c"} {
		own := free[2+4*i:]
		s.brokers = append(s.brokers, &node{name: name, dir: w.path(name), grpc: own[0], admin: own[3], ready: "http://" + own[3] + "/readyz", args: []string{
			"broker", "--grpc-listen", own[0], "--raft-listen", own[1], "--gossip-listen", own[2], "--http-listen", own[3],
			"--join", strings.Join([]string{free[4], free[8], free[12]}, ","), "--bootstrap-expect", "3",
		}})
	}
	s.gateway.name, s.gateway.args = "gateway", []string{"gateway", "--brokers", s.addresses(), "--http-listen", free[1], "--shutdown-delay", "0s"}
	return s
}

// client returns a client that signs with a key, and by default does not retry.
func (s *site) client(key string, options ...func(*kinesis.Options)) *kinesis.Client {
	return proctest.Client(s.endpoint, s.http, append(options, func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider(key, key, "")
	})...)
}

func (s *site) isCluster() bool { return len(s.brokers) > 1 }

func (s *site) processes() []*node {
	if s.isCluster() {
		return append(slices.Clone(s.brokers), s.gateway)
	}
	return s.brokers
}

func (s *site) addresses() string {
	var all []string
	for _, n := range s.brokers {
		all = append(all, n.grpc)
	}
	return strings.Join(all, ",")
}

// launch starts processes, and does not wait for them.
func (s *site) launch(nodes ...*node) {
	for _, n := range nodes {
		args := slices.Clone(n.args)
		if n.dir != "" {
			args = append(append(args, "--node-id", n.name, "--data-dir", n.dir), s.brokerFlags...)
		}
		if n.archive != "" {
			args = append(args, "--archive", n.archive, "--archive-after", "1s")
		}
		if n == s.gateway {
			args = append(args, s.gatewayFlags...)
		}
		n.Process = proctest.Start(s.w.t, n.name, s.w.path(n.name+".log"), command(context.Background(), args...))
	}
}

// start starts the processes that do not run, and waits until all serve.
func (s *site) start() {
	for _, group := range [][]*node{s.brokers, {s.gateway}} { // a gateway that finds no broker pauses
		for _, n := range group {
			if n.Process == nil || n.Err() != nil {
				s.launch(n)
			}
		}
		for _, n := range group {
			n.AwaitReady(s.w.t, s.http, n.ready)
		}
	}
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

func (s *site) killAll() { s.kill(s.processes()...) }

// wipe deletes the data directories of brokers that do not run.
func (s *site) wipe(nodes ...*node) {
	for _, n := range nodes {
		s.w.must(os.RemoveAll(n.dir))
	}
}

// status has the members of `cluster status --json` that the model uses.
type status struct {
	Healthy       bool
	MetadataIndex uint64
	Nodes         []struct {
		State        string
		Reachable    bool
		AppliedIndex uint64
	}
	Shards   struct{ Offline, BelowMinInSync, UnderReplicated int }
	Findings []struct{ Severity, What string }
}

func (s *site) status() (st status, err error) {
	out, err := s.operate("cluster", "status", "--json")
	if json.Unmarshal([]byte(out), &st) == nil && len(st.Nodes) > 0 {
		return st, nil // findings cause the exit status 1
	}
	return st, fmt.Errorf("no status: %s%w", out, err)
}

// warnsOf reports whether the status is unhealthy, and has a finding with this word.
func (st status) warnsOf(word string) bool {
	return !st.Healthy && strings.Contains(fmt.Sprint(st.Findings), word)
}

// settle waits until each broker has all records and all metadata. It accepts other findings, because
// mistakes and slow machines cause some.
func (s *site) settle() {
	s.w.t.Helper()
	s.w.await(func() error {
		for _, n := range s.processes() {
			s.w.must(n.Err())
		}
		st, err := s.status()
		settled := len(st.Nodes) == len(s.brokers) && st.Shards == status{}.Shards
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
	return run(append(args, "--broker", s.addresses())...)
}

// ask runs a command that calls the brokers, and decodes what it prints with --json.
func (s *site) ask(answer any, args ...string) error {
	out, err := s.operate(append(args, "--json")...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), answer)
}

// use runs a command that calls the gateway, and must succeed.
func (s *site) use(args ...string) string {
	s.w.t.Helper()
	out, err := run(append(args, "--endpoint", s.endpoint)...)
	s.w.must(err)
	return strings.TrimSpace(out)
}

// run runs a command of the program, and returns its standard output.
func run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), proctest.MaxWait)
	defer cancel()
	out, err := command(ctx, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w: %s", strings.Join(args[:2], " "), err, bytes.TrimSpace(exit.Stderr))
	}
	return string(out), err
}

// command returns a run of the program that inherits no settings, because each flag is also a variable.
func command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = []string{
		"AWS_ACCESS_KEY_ID=" + admin, "AWS_SECRET_ACCESS_KEY=" + admin, "AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true",
		"AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
	}
	return cmd
}
