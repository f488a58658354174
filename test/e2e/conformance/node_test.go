package conformance

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"shardstream/test/harness/proctest"
)

// node is a server that rows share: `shardstream dev`, unless run is set. It starts on first use.
type node struct {
	name  string
	args  []string          // <dir> stands for the directory that holds files
	files map[string]string // contents by name, written before the node starts
	// run, if set, starts an in-process node that serves until stop is called.
	run     func(dir string) (endpoint string, stop func(), err error)
	patient bool // clients repeat calls that were refused for their rate

	once     sync.Once
	failure  error // why the node did not start
	endpoint string
	stop     func()

	mu    sync.Mutex
	taken int // number of seeds that rows have taken
}

// elsewhere is the endpoint of an existing cluster, which replaces the plain node.
var elsewhere = os.Getenv("SHARDSTREAM_CONFORMANCE_ENDPOINT")

// seeds is the number of streams that some nodes create at the start. Each has two shards.
const seeds = 100

var (
	// plain has the shortest possible transitions.
	plain = &node{name: "plain", args: []string{"--transition-delay", "0s"}}
	// slow keeps streams CREATING, UPDATING and DELETING for a minute. Its seeds are ACTIVE from the
	// start.
	slow = &node{name: "slow", args: append([]string{"--transition-delay", "1m", "--queues-on-provisioned"}, seedArgs()...)}
	// account is for rows that need all streams of the account. They run one at a time.
	account = &node{name: "account", args: []string{"--transition-delay", "0s"}}

	nodes = []*node{plain, slow, account, clocked, slowClock, fastClock, guarded, keyed, metered, limited, withCommitment, crowded, secure, delivering, withRoles}
)

func seedArgs() (args []string) {
	for i := range seeds {
		args = append(args, "--stream", seedName(i)+":2")
	}
	return args
}

func seedName(i int) string { return fmt.Sprintf("seed-%d", i) }

// seed returns the name of a pre-created stream that no other row uses.
func (n *node) seed(t *testing.T) string {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.taken == seeds {
		t.Fatalf("more than %d rows need a seed of the %s node", seeds, n.name)
	}
	n.taken++
	return seedName(n.taken - 1)
}

// url returns the node's endpoint. The first call starts the node.
func (n *node) url(t *testing.T) string {
	t.Helper()
	if n == plain && elsewhere != "" {
		return elsewhere
	}
	if n.once.Do(func() { n.failure = n.start(t) }); n.failure != nil {
		t.Fatalf("the %s node: %v", n.name, n.failure)
	}
	return n.endpoint
}

func (n *node) start(t *testing.T) error {
	if n.run != nil {
		var err error
		n.endpoint, n.stop, err = n.run(filepath.Join(scratch, n.name))
		return err
	}
	dir := filepath.Join(scratch, n.name)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for name, content := range n.files {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return err
		}
	}
	args := append([]string{
		"dev", "--data-dir", filepath.Join(dir, "data"), "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--log-level", "warn",
		"--cors-origin", "*",
	}, n.args...)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "<dir>", dir)
	}
	p, err := proctest.Launch(n.name, dir+".log", exec.Command(program, args...))
	if err != nil {
		return err
	}
	if n.stop = p.End; !p.Serves(t) {
		return p.Err()
	}
	n.endpoint = p.Banner(t, "endpoint")
	return nil
}

func stopNodes() {
	for _, n := range nodes {
		if n.stop != nil {
			n.stop()
		}
	}
}
