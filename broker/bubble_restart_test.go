package broker

import (
	"bytes"
	"context"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"shardstream/broker/control/restart"
	"shardstream/broker/membership/link"
)

// A stopping broker hands its shards over, which makes gateways retry the puts in flight. A restoring broker would reject them.
func TestBubbleRestartCheckWaitsForDeduplication(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		l.slow.Store(true)
		// A journal of several files is checkpointed at shutdown, so the restarted broker must read these records from its disk.
		c.ensureStream("large", 1)
		for i := range 8 {
			c.putTo(c.state().StreamByName("large").Id, strconv.Itoa(i)+strings.Repeat("x", 512<<10))
		}
		restarted, others := c.nodes[0], c.nodes[1:]
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		must(c.t, restarted.broker().Close(ctx))
		restarted.killAndWait()
		held, release := context.WithCancel(context.Background())
		defer release()
		restarted.disk.OnRead(func() {
			if bytes.Contains(debug.Stack(), []byte("(*Replica).Restore(")) {
				<-held.Done()
			}
		})
		bringUp(restarted)
		c.within("the restarted broker is in sync", restarted.isInEverySet)
		time.Sleep(3 * link.HeartbeatEvery)
		if restarted.broker().host.Restoring() == 0 {
			c.t.Fatal("the broker has restored its tables too early for this test")
		}
		for _, n := range others {
			verdict := restart.Check(n.broker().RestartFacts())
			if verdict.Safe || !slices.Equal(verdict.Risks[0].WaitsFor, []string{restarted.name}) {
				c.t.Errorf("%s: got the risks %q, want it to wait for %s", n.name, verdict, restarted.name)
			}
		}

		restarted.disk.OnRead(nil)
		release()
		for _, n := range c.nodes {
			c.within("a restart is safe", func() bool { return restart.Check(n.broker().RestartFacts()).Safe })
		}
	})
}
