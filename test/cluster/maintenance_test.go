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
func awaitRestartCheck(t *testing.T, b *broker, status int, want string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		answer, err := http.Get("http://" + b.Admin + "/v1/restart-check")
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if body, err := io.ReadAll(answer.Body); err != nil || answer.StatusCode != status || !strings.Contains(string(body), want) {
			return fmt.Errorf("restart check of %s: status %d, %s, %v", b.Name, answer.StatusCode, body, err)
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
	entered := make(chan int, len(c.Brokers))
	proctest.Eventually(t, func() error { // on a busy machine, a replica can be out of sync for a moment
		var operators sync.WaitGroup
		for i, n := range c.Brokers {
			operators.Go(func() {
				if _, _, code := proctest.Command(program, nil, "cluster", "maintenance", "enter", n.Name, "--broker", n.GRPC, "--interval", "50ms"); code == 0 {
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
	n, next := c.Brokers[i], c.Brokers[(i+1)%len(c.Brokers)]
	c.repeat(t, "maintenance", "enter", n.Name, "--wait", "--interval", "50ms")
	awaitRestartCheck(t, n, http.StatusOK, `"safe":true`)
	awaitRestartCheck(t, next, http.StatusServiceUnavailable, `"waitsFor":["`+n.Name+`"]`)

	n.Stop(t, syscall.SIGTERM)
	c.awaitFinding(t, "no other broker replaces it", "maintenance leave "+n.Name)
	n.StartAndWait(t)
	c.awaitFinding(t, n.Name+" is in maintenance", "when the work is done")
	c.follow(t, n.Name+" is in maintenance", "cluster maintenance leave")
	awaitRestartCheck(t, next, http.StatusOK, `"safe":true`)
	l.NoErrors(t)
	c.verify(t, l)
}
