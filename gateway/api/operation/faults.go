package operation

import (
	"context"
	"slices"
	"time"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation/faults"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file applies the injected faults that several kinds of calls and readers share. Each gets the error that AWS has there.

// MeetLatency delays a call to a stream if a fault says so. The delay does not use up the call's time.
func (c *Call) MeetLatency(streamName string) {
	if delay := c.meetLatency(c.Client, streamName); delay > 0 {
		c.Within(c.Client, c.Deadline.Add(delay))
	}
}

// meetLatency returns the delay that it has applied. It also counts the call for the faults of the stream's brokers.
func (s *Service) meetLatency(ctx context.Context, streamName string) time.Duration {
	if !s.Config.Faults.Any() {
		return 0
	}
	s.Config.Faults.CountAtNodes(func(node string) bool { return s.hasReplicaAt(streamName, node) })
	delay := s.Config.Faults.OfStream(streamName).Delay()
	if delay > 0 {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.Draining, cancel)() // a reset of the cluster waits for all calls, so end the delay
		_ = wait.For(ctx, delay)
	}
	return delay
}

func (s *Service) hasReplicaAt(streamName, node string) bool {
	v := s.Metacache.Load().StreamByName(streamName)
	return v != nil && slices.ContainsFunc(v.Shards, func(shard *pb.Shard) bool {
		return slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return r.NodeId == node })
	})
}

// meetFaults applies the faults of the stream that an operation's input names. Every such call can be delayed, but only the
// record operations of queues fail here. Their reader can't apply the faults, because a receive is granted its records before it
// reads them, and may have nothing to read.
func (c *Call) meetFaults(in any) *kinesis.Error {
	if !c.Config.Faults.Any() || c.isOwn {
		return nil
	}
	named := permission.InInput(c.Op, in, c.Metacache.Load(), c.Tokens)
	if len(named) == 0 {
		return nil
	}
	streamName := named[0].Stream.Name
	c.MeetLatency(streamName)
	if !c.Op.IsDelivery() {
		return nil
	}
	switch c.Config.Faults.OfStream(streamName).Strike(faults.Throttle, faults.InternalError) {
	case faults.Throttle:
		return kinesis.Errorf(kinesis.CodeThrottling, "Rate exceeded.")
	case faults.InternalError:
		return kinesis.InternalFailure()
	}
	return nil
}

// readFaults lists the faults that can fail a read, by its operation. An event stream has no error for a throttle, so package
// consumers applies that. Other reads, such as a search in the console, get no faults.
var readFaults = map[kinesis.Op][]faults.Kind{
	kinesis.GetRecords:       {faults.ExpiredIterator, faults.Throttle, faults.InternalError},
	kinesis.SubscribeToShard: {faults.InternalError},
}

// deliveryFaults is like readFaults for a delivery, which has no iterator.
var deliveryFaults = []faults.Kind{faults.Throttle, faults.InternalError}

func (a *callAccount) MeetFaults(ctx context.Context, t leaders.Target) error {
	if !a.call.Config.Faults.Any() {
		return nil
	}
	return a.call.meetReadFaults(ctx, t, readFaults[a.call.Op])
}

func (a *deliveryAccount) MeetFaults(ctx context.Context, t leaders.Target) error {
	if !a.GetsFaults {
		return nil
	}
	return a.service.meetReadFaults(ctx, t, deliveryFaults)
}

// meetReadFaults delays a read, and fails it with one of the kinds. Without kinds, it does neither.
func (s *Service) meetReadFaults(ctx context.Context, t leaders.Target, kinds []faults.Kind) error {
	if len(kinds) == 0 {
		return nil
	}
	s.meetLatency(ctx, t.Stream.Name)
	switch s.Config.Faults.OfStream(t.Stream.Name).Strike(kinds...) {
	case faults.ExpiredIterator:
		now := s.Clock.Now()
		return kinesis.ExpiredIterator(now.Add(-kinesis.TokenLifetime-time.Second), now)
	case faults.Throttle:
		t.Account = t.Metadata.Cluster.GetAccountId() // a delivery's Target has none
		return ResponseKind(stream.Throttled, SubjectOf(t))
	case faults.InternalError:
		return kinesis.InternalFailure()
	}
	return nil
}
