package controller

import (
	"context"
	"errors"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"shardstream/internal/wait"
)

// probe calls a broker over a new connection, and passes the outcome to the detector.
func (c *controller) probe(ctx context.Context, p probe) {
	select {
	case c.probes <- struct{}{}:
		defer func() { <-c.probes }()
	case <-ctx.Done():
		return
	}
	outcome := c.call(ctx, p.node)
	c.mu.Lock()
	c.detector.probeResult(p, outcome)
	c.mu.Unlock()
	c.wake()
}

const probePause = 10 * time.Millisecond

// probeLimit returns how long a probe may take. The limit grows if this machine is overloaded,
// because the overload may have caused the election while the previous raft leader is alive.
func (c *controller) probeLimit() time.Duration {
	if c.cfg.Lag == nil {
		return probeTimeout
	}
	return min(probeTimeout+lagFactor*c.cfg.Lag(), silenceMax)
}

// call finds out whether a broker's process is alive. If a connection breaks, call tries again,
// because the kernel can close a dying process's connections before its listener.
func (c *controller) call(ctx context.Context, node string) probeOutcome {
	ctx, cancel := context.WithTimeout(ctx, c.probeLimit())
	defer cancel()
	address := c.control.Address(node)
	if address == "" {
		return probeSilent
	}
	for {
		outcome := c.callOnce(ctx, node, address)
		if outcome != probeSilent || ctx.Err() != nil {
			return outcome
		}
		_ = wait.For(ctx, probePause)
	}
}

func (c *controller) callOnce(ctx context.Context, node, address string) probeOutcome {
	conn, end, err := c.control.Conns.DialOnce(ctx, node, address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return probeRefused
	}
	if err != nil {
		return probeSilent
	}
	defer end()
	// The kernel accepts connections even for a frozen process, so only an answer proves that the
	// process is alive. An error from the server is an answer too.
	_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	switch status.Code(err) {
	case codes.DeadlineExceeded, codes.Unavailable, codes.Canceled:
		return probeSilent
	}
	return probeAnswered
}
