//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"

	"shardstream/internal/bench/client"
)

// object is a JSON object of a request.
type object = map[string]any

// A caller calls the Kinesis API over one connection.
type caller struct {
	*client.Conn
	target *client.Target
}

// dial returns a caller that must be closed.
func (s *system) dial() caller { return caller{s.target.NewConn(), s.target} }

// call decodes the answer into out, unless out is nil.
func (c caller) call(ctx context.Context, op string, in object, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	status, answer, err := c.Do(ctx, c.target.NewRequest(op, body))
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", op, err)
	case status != 200:
		return fmt.Errorf("%s: HTTP %d %.300s", op, status, answer)
	case out == nil:
		return nil
	}
	return json.Unmarshal(answer, out)
}

// inParallel calls f for the numbers below n, on so many connections that the calls share raft's syncs.
func (s *system) inParallel(ctx context.Context, n int, f func(c caller, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var callers sync.WaitGroup
	for range min(n, 100) {
		callers.Go(func() {
			c := s.dial()
			defer c.Close()
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := f(c, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	callers.Wait()
	return context.Cause(ctx)
}
