package cluster

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

// awaitRestartCheck waits until the broker's restart check has the status, and a body that contains want.
func (b *broker) awaitRestartCheck(t *testing.T, status int, want string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		answer, err := http.Get("http://" + hostPort(b.first+3) + "/v1/restart-check")
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if body, err := io.ReadAll(answer.Body); err != nil || answer.StatusCode != status || !strings.Contains(string(body), want) {
			return fmt.Errorf("restart check of %s: status %d, %s, %v", b.name, answer.StatusCode, body, err)
		}
		return nil
	})
}

// TestMaintenance lets three operators ask for the maintenance of three brokers at once. Only one may
// succeed. That operator's broker restarts under load, and no client may get an error.
func TestMaintenance(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, patientGateway...)
	l := c.createWithLoad(t, shards, writers)
	entered := make(chan int, len(c.nodes))
	proctest.Eventually(t, func() error { // on a busy machine, a replica can be out of sync for a moment
		var operators sync.WaitGroup
		for i, n := range c.nodes {
			operators.Go(func() {
				if _, _, code := proctest.Command(program, nil, "cluster", "maintenance", "enter", n.name, "--broker", n.grpc(), "--interval", "50ms"); code == 0 {
					entered <- i
				}
			})
		}
		if operators.Wait(); len(entered) == 0 {
			return errors.New("no broker has entered maintenance")
		}
		return nil
	})
	if len(entered) > 1 {
		t.Fatalf("%d brokers are in maintenance", len(entered))
	}
	i := <-entered
	n, next := c.nodes[i], c.nodes[(i+1)%len(c.nodes)]
	c.repeat(t, "maintenance", "enter", n.name, "--wait", "--interval", "50ms")
	n.awaitRestartCheck(t, http.StatusOK, `"safe":true`)
	next.awaitRestartCheck(t, http.StatusServiceUnavailable, `"waitsFor":["`+n.name+`"]`)

	n.Stop(t, syscall.SIGTERM)
	c.awaitFinding(t, "no other broker replaces it", "maintenance leave "+n.name)
	n.startAndWait(t)
	c.awaitFinding(t, n.name+" is in maintenance", "when the work is done")
	c.follow(t, n.name+" is in maintenance", "cluster maintenance leave")
	next.awaitRestartCheck(t, http.StatusOK, `"safe":true`)
	l.NoErrors(t)
	c.verify(t, l)
}
