//go:build linux

package statefulset

import (
	"testing"
	"time"

	"shardstream/internal/mtls"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const (
	stream  = "orders"
	writers = 4
)

// TestStatefulSetLife loses a machine, whose pod then starts elsewhere. After that, an update
// replaces the broker pods one after the other. Each pod comes back with another address and the
// same disk. No client may get an error, and the history must have no violations.
func TestStatefulSetLife(t *testing.T) {
	c := startCluster(t, mtls.Require)
	proctest.CreateStream(t, c.kinesis(t), stream, 12)
	h := history.New()
	l := h.StartLoad(t, c.kinesis(t), stream, "all", writers)
	h.AwaitMore(t, 1600)
	t.Logf("before: %s", l.Phase())

	lost := c.brokers[1]
	lost.kill(t)
	lost.start(t)
	lost.awaitReady(t)
	c.awaitHealthy(t)
	t.Logf("a machine is lost: %s", l.Phase())

	c.update(t, mtls.Require, l)
	l.NoErrors(t)
	h.Verify(t, c.kinesis(t), stream)
}

// TestAllPodsAtOnce kills all broker pods at the same time and starts them with new addresses. The
// brokers and the gateway then know no valid address, and must find each other by the Service's name.
func TestAllPodsAtOnce(t *testing.T) {
	c := startCluster(t, mtls.Require)
	proctest.CreateStream(t, c.kinesis(t), stream, 6)
	h := history.New()
	l := h.StartLoad(t, c.kinesis(t), stream, "before", writers)
	h.AwaitMore(t, 1600)
	for _, p := range c.brokers {
		p.kill(t)
	}
	started := time.Now()
	for _, p := range c.brokers {
		p.start(t)
	}
	for _, p := range append(c.brokers, c.gateway) {
		p.awaitReady(t)
	}
	c.awaitHealthy(t)
	healthy := time.Since(started).Round(time.Millisecond)
	l.Stop()
	t.Logf("healthy again %s after the pods started: %s", healthy, l.Phase())

	// Puts must succeed without errors now.
	after := h.StartLoad(t, c.kinesis(t), stream, "after", writers)
	h.AwaitMore(t, 1600)
	after.NoErrors(t)
	h.Verify(t, c.kinesis(t), stream)
}

// TestPodsMoveToTLS follows "Move a running cluster to TLS" in docs/reference/certificates.md. Clients sign and
// use HTTPS from the start, and must get no error.
func TestPodsMoveToTLS(t *testing.T) {
	c := startCluster(t, mtls.Off)
	proctest.CreateStream(t, c.kinesis(t), stream, 6)
	h := history.New()
	l := h.StartLoad(t, c.kinesis(t), stream, "before", writers)
	c.update(t, mtls.Accept, l)
	c.update(t, mtls.Prefer, l)
	l.NoErrors(t)

	c.gateway.stop(t)
	c.gateway.mode = mtls.Require
	c.gateway.start(t)
	c.gateway.awaitReady(t)
	l = h.StartLoad(t, c.kinesis(t), stream, "after", writers)
	c.update(t, mtls.Require, l)
	l.NoErrors(t)
	h.Verify(t, c.kinesis(t), stream)
}
