package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// New returns an empty cluster that ends with the test. If the test fails, it shows the end of each log, and
// copies logs and data to the directory that SHARDSTREAM_KEEP names.
func New(t *testing.T, program string) *Cluster {
	c := &Cluster{Dir: t.TempDir(), Program: program}
	t.Cleanup(func() {
		if c.Close(); !t.Failed() {
			return
		}
		for _, n := range c.nodes {
			t.Logf("the log of %s ends with:\n%s", n.Name, n.LastLines(20))
		}
		if keep := os.Getenv("SHARDSTREAM_KEEP"); keep != "" {
			to := filepath.Join(keep, fmt.Sprint(filepath.Base(t.Name()), "-", time.Now().UnixMilli()))
			t.Logf("copying logs and data to %s: error %v", to, os.CopyFS(to, os.DirFS(c.Dir)))
		}
	})
	return c
}

// Start starts the node, and does not wait until it serves.
func (n *Node) Start(t *testing.T) {
	t.Helper()
	must(t, n.Launch())
	t.Cleanup(n.Close) // before the cleanups of the directories and servers that the node uses
}

// Serve is Up for a test.
func Serve(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		t.Cleanup(func() { n.Close() }) // as in Start
	}
	must(t, Up(t.Context(), nodes...))
}

// AwaitReady is Ready for a test.
func (n *Node) AwaitReady(t *testing.T) {
	t.Helper()
	must(t, n.Ready(t.Context()))
}

// StartAndWait starts the node, and waits until it serves.
func (n *Node) StartAndWait(t *testing.T) {
	t.Helper()
	n.Start(t)
	n.AwaitReady(t)
}

// Wipe removes the data directory of a node that does not run.
func (n *Node) Wipe(t *testing.T) {
	t.Helper()
	must(t, os.RemoveAll(n.Dir))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
