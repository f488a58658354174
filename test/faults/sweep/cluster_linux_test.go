package sweep

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/fileerrors"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// cluster is a `dev` node or a group of brokers. The faults hit the first node, and the client calls its gateway.
type cluster struct {
	t     *testing.T
	dir   string
	nodes []*node
	k     *kinesis.Client
	http  *http.Client
	acked []history.Read

	encrypts bool
}

type node = harness.Node

// newCluster prepares a cluster without starting it. With 0 brokers, it has a `dev` node. It gets a copy of
// the files and records of a stopped cluster, unless from is nil.
func newCluster(t *testing.T, brokers int, from *cluster) *cluster {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	c := &cluster{t: t, dir: dir, http: &http.Client{Transport: &http.Transport{}, Timeout: proctest.MaxWait}}
	if from != nil {
		must(t, os.CopyFS(dir, os.DirFS(from.dir)))
		c.acked = slices.Clone(from.acked)
	}
	site := &harness.Cluster{Dir: dir, Program: program}
	t.Cleanup(site.Close)
	site.Env = proctest.ClientEnv("dev", "dev", "GOGC=800") // a run is short, and processor time limits the sweep
	// With these sizes, a few puts cause spills, checkpoints and new journal files.
	site.BrokerFlags = []string{"--journal-budget", "512KiB", "--tail-cache", "256KiB", "--disk-reserve", "1MiB"}
	site.GatewayFlags = []string{"--transition-delay", "0s", "--request-timeout", "1s"}
	for _, n := range site.AddFounders(harness.Names(brokers)...) {
		n.WithGateway = true
	}
	if brokers == 0 {
		site.Add(harness.Dev, "node-1")
	}
	c.nodes, c.k = site.Brokers, proctest.Client(site.Brokers[0].Endpoint(), c.http)
	return c
}

// withKeys makes a `dev` node create a certificate and a keyring in its data directory.
func withKeys(c *cluster) {
	c.nodes[0].Flags, c.encrypts = append(c.nodes[0].Flags, "--tls"), true
	c.http.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	c.k = proctest.Client(strings.Replace(*c.k.Options().BaseEndpoint, "http:", "https:", 1), c.http)
}

// start starts all nodes that do not run. The injector, which may be nil, gets the first node's operations.
func (c *cluster) start(in *fileerrors.Injector) {
	for i, n := range c.nodes {
		if n.Running() {
			continue
		}
		n.Log = filepath.Join(c.t.TempDir(), "log") // each run is judged by its own log
		if i == 0 && in != nil {
			n.Process = startIntercepted(c.t, n.Log, n.Command(), n.Dir, in)
		} else {
			n.Start(c.t)
		}
	}
}

// stop stops the first node in order, if it still runs.
func (c *cluster) stop() {
	c.nodes[0].Send(syscall.SIGTERM)
	c.nodes[0].Wait(c.t)
}

// retry repeats a step until it succeeds, the first node ends, or giveUp returns true.
func (c *cluster) retry(giveUp func() bool, step step) error {
	for pause := 5 * time.Millisecond; ; pause = min(pause*5/4, 100*time.Millisecond) {
		err := step(c.t.Context())
		if err == nil || giveUp() {
			return err
		}
		select {
		case <-c.nodes[0].Exited:
			return errors.New("the node has ended")
		case <-time.After(pause):
		}
	}
}

// patience returns a function that reports whether a sound node would have answered by now.
func (c *cluster) patience() func() bool {
	seconds := proctest.Count(c.t, "SHARDSTREAM_PATIENCE", int(proctest.MaxWait.Seconds()))
	end := time.Now().Add(time.Duration(seconds) * time.Second)
	return func() bool { return time.Now().After(end) }
}

// do runs steps until one fails. It repeats a failed step unless excused returns true, because a busy machine
// causes timeouts.
func (c *cluster) do(excused func() bool, steps ...step) {
	c.t.Helper()
	for i, step := range steps {
		late := c.patience()
		if err := c.retry(func() bool { return excused() || late() }, step); err != nil {
			if !excused() {
				c.t.Fatalf("step %d: %v\n%s", i, err, c.nodes[0].LastLines(20))
			}
			return
		}
	}
}

// ready fails until the first node is ready. A broker with peers is then in sync.
func (c *cluster) ready(ctx context.Context) error {
	_, err := c.nodes[0].Get(ctx, "/readyz")
	return err
}

// restartAndCount starts the first node without a fault. Each shard must take a record, and serve all that it has acknowledged.
func (c *cluster) restartAndCount() (o fileerrors.Outcome) {
	before := c.nodes[0].Process
	c.start(nil)
	late := c.patience()
	err := c.retry(late, c.ready)
	if len(c.acked) == 0 {
		err = errors.Join(err, c.retry(late, c.create(kept, shards)))
	}
	served := map[history.Read]bool{}
	for shard := range shards {
		if failed := errors.Join(c.retry(late, c.put(kept, shard, 10)), c.retry(late, c.read(shard, served))); failed != nil {
			err = errors.Join(err, failed)
			o.Offline++
		}
	}
	for _, r := range c.acked {
		if o.Acknowledged++; !served[r] {
			o.Lost++
		}
	}
	if err != nil || o.Lost > 0 {
		c.t.Errorf("%+v: %v\nwith the fault:\n%s\nafter the restart:\n%s", o, err, before.LastLines(15), c.nodes[0].LastLines(15))
	}
	return o
}

var must = testkit.Must
