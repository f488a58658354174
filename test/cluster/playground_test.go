package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// TestPlayground kills a playground, and starts it again on the same directory. No process of the
// first playground may survive, and no record may be lost.
func TestPlayground(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3) // these brokers only stand for those of the playground
	dir, base := filepath.Join(c.Dir, "playground"), c.Ports(60)
	for i, n := range c.Brokers {
		n.Listen("127.0.0.1", base+10*(i+1))
	}
	api := c.addGateway().API
	p := c.Add(harness.Other, "playground", "playground", "--dir", dir, "--base-port", strconv.Itoa(base), "--gateway-listen", api)
	p.API = api
	p.StartAndWait(t)
	c.awaitHealthy(t)
	l := c.createWithLoad(t, shards, 0)
	l.writable(t, "first")

	pids := make(map[string]int)
	for _, name := range []string{"node-1", "node-2", "node-3", "gateway"} {
		text, err := os.ReadFile(filepath.Join(dir, name, "pid"))
		must(t, err)
		if pids[name], err = strconv.Atoi(strings.TrimSpace(string(text))); err != nil {
			t.Fatal(err)
		}
	}
	p.Kill(t)
	for name, pid := range pids {
		proctest.Eventually(t, func() error {
			if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
				return fmt.Errorf("%s, process %d, is running after the end of the playground: %v", name, pid, err)
			}
			return nil
		})
	}

	p.StartAndWait(t)
	c.awaitHealthy(t)
	l.writable(t, "second")
	c.verify(t, l)
	p.Stop(t, syscall.SIGTERM)
	if text := p.LastLines(100); !strings.Contains(text, "shardstream cluster status --watch --broker "+c.Addresses()) {
		t.Errorf("the output does not name the next command:\n%s", text)
	}
}
