package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/harness/proctest"
)

// ErrFinal marks an error after which Poll gives up.
var ErrFinal = errors.New("waiting can't help")

// The pauses for Poll. A check that runs a command costs much more processor time than a request.
const RequestPause, CommandPause = 10 * time.Millisecond, 100 * time.Millisecond

// Poll calls check until it returns nil or ErrFinal, ctx ends, or proctest.MaxWait has passed.
func Poll(ctx context.Context, pause time.Duration, check func(context.Context) error) (last error) {
	ctx, cancel := context.WithTimeout(ctx, proctest.MaxWait)
	defer cancel()
	for {
		one, cancel := context.WithTimeout(ctx, 30*time.Second)
		began := time.Now()
		err := check(one)
		if last == nil || one.Err() == nil { // an interrupted check says less than the one before
			last = err
		}
		cancel()
		if err == nil || errors.Is(err, ErrFinal) {
			return err
		}
		if ended := wait.For(ctx, proctest.Rest(pause, began)); ended != nil {
			return fmt.Errorf("%w: %w", ended, last)
		}
	}
}

// Ready waits until the node serves. It fails if the node ends first.
func (n *Node) Ready(ctx context.Context) error {
	run, url := n.Process, "http://"+n.Admin+"/readyz"
	if n.servesAPI() {
		url = cmp.Or(n.ReadyURL, n.Endpoint()+"/_shardstream/readyz")
	}
	return Poll(ctx, RequestPause, func(ctx context.Context) error {
		if err := run.Err(); err != nil {
			return fmt.Errorf("%w: %w", ErrFinal, err)
		}
		_, err := n.get(ctx, url)
		return err
	})
}

// Get returns a page of the admin port. It fails unless the status is 200.
func (n *Node) Get(ctx context.Context, path string) (string, error) {
	return n.get(ctx, "http://"+n.Admin+path)
}

func (n *Node) get(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	request.Close = true // a kept connection would not survive a restart
	answer, err := cmp.Or(n.cluster.HTTP, &http.Client{Timeout: proctest.MaxWait}).Do(request)
	if err != nil {
		return "", fmt.Errorf("%s: %w", n.Name, err)
	}
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s of %s: %s: %s", request.URL.Path, n.Name, answer.Status, page)
	}
	return string(page), err
}

// Metric returns the value of a metric. name includes the labels.
func (n *Node) Metric(ctx context.Context, name string) (value float64, err error) {
	page, err := n.Get(ctx, "/metrics")
	_, rest, _ := strings.Cut(page, "\n"+name+" ")
	if _, missing := fmt.Sscan(rest, &value); err == nil && missing != nil {
		err = fmt.Errorf("%s has no metric %s", n.Name, name)
	}
	return value, err
}

// Run runs a command of the program. If the command fails, the error has its stderr.
func (c *Cluster) Run(ctx context.Context, args ...string) (stdout string, err error) {
	env := c.Env
	if env == nil {
		env = os.Environ()
	}
	outcome, err := c.RunWith(ctx, slices.Concat(env, c.OperatorEnv), args...)
	return outcome.Stdout, err
}

// Outcome is what a command has printed, and how it has ended.
type Outcome struct {
	Stdout, Stderr string
	Status         int // -1 if the command did not start, or was killed
}

// RunWith is like Run, but the command has only the environment env.
func (c *Cluster) RunWith(ctx context.Context, env []string, args ...string) (Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*proctest.MaxWait)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, c.Program, args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = &out, &errs, env
	err := c.spawn(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("shardstream %s: %w: %s", strings.Join(args[:min(2, len(args))], " "), err, bytes.TrimSpace(errs.Bytes()))
	}
	return Outcome{out.String(), errs.String(), cmd.ProcessState.ExitCode()}, err
}

// Operate runs a command that calls the brokers.
func (c *Cluster) Operate(ctx context.Context, args ...string) (stdout string, err error) {
	return c.Run(ctx, append(args, "--broker", c.Addresses())...)
}

// Ask is like Operate, and decodes what the command prints with --json.
func (c *Cluster) Ask(ctx context.Context, answer any, args ...string) error {
	out, err := c.Operate(ctx, append(args, "--json")...)
	return cmp.Or(err, json.Unmarshal([]byte(out), answer))
}

// Shard has the members of `stream describe --json` that tests use.
type Shard struct {
	Shard, Leader, Acknowledge string
	Epoch                      int
	HighWatermark              *uint64 // nil if the leader does not answer
	InSync                     []string
	Replicas                   []struct {
		Node       string
		DurableEnd uint64
	}
}

// Shards returns the shards of a stream, at least one.
func (c *Cluster) Shards(ctx context.Context, stream string) ([]Shard, error) {
	var d struct{ ShardList []Shard }
	err := c.Ask(ctx, &d, "stream", "describe", stream)
	if err == nil && len(d.ShardList) == 0 {
		err = fmt.Errorf("stream describe shows no shards of %s", stream)
	}
	return d.ShardList, err
}

// Status has the members of `cluster status --json` that tests use.
type Status struct {
	Healthy       bool
	MetadataIndex uint64
	Raft          struct {
		Leader string
		Term   uint64
	}
	Nodes []struct {
		Node, State, GRPCAddress, RaftRole, TLSMode string
		CertificateExpiryMs                         int64
		AppliedIndex                                uint64
		Reachable                                   bool
		Replicas, InSync, Leads                     int
	}
	Shards   struct{ Total, Offline, BelowMinInSync, UnderReplicated int }
	Findings []struct{ Severity, What, Do string }
}

// Status runs `cluster status`. An unhealthy cluster is no error, but an exit status that contradicts the output is ErrFinal.
func (c *Cluster) Status(ctx context.Context) (s Status, err error) {
	out, err := c.Operate(ctx, "cluster", "status", "--json")
	if failed := cmp.Or(ctx.Err(), json.Unmarshal([]byte(out), &s)); failed != nil {
		return s, errors.Join(err, failed)
	}
	if s.Healthy != (err == nil) {
		return s, fmt.Errorf("%w: cluster status says healthy: %v, with the error %v", ErrFinal, s.Healthy, err)
	}
	return s, nil
}

// AwaitStatus waits until check accepts the status, and returns that status.
func (c *Cluster) AwaitStatus(ctx context.Context, check func(Status) error) (s Status, err error) {
	err = Poll(ctx, CommandPause, func(ctx context.Context) (err error) {
		if s, err = c.Status(ctx); err != nil {
			return err
		}
		return check(s)
	})
	return s, err
}

// Healthy is the check for AwaitStatus that accepts a cluster in which nothing is wrong.
func Healthy(s Status) error {
	if !s.Healthy {
		return fmt.Errorf("not healthy: %+v", s.Findings)
	}
	return nil
}
