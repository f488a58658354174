// Package leaders calls the leaders of shards, and retries across failovers so that clients do not notice them.
package leaders

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/cluster/zoneread"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Target is the shard that a read is for.
type Target struct {
	Metadata *metadata.View
	Stream   *metadata.Stream
	Shard    *pb.Shard
	Account  string
}

func (t Target) ID() stream.ShardID {
	return stream.ShardID{Stream: stream.StreamID(t.Stream.Id), Number: t.Shard.Number}
}

// Metacache has the methods of a metacache.Cache that a Client needs.
type Metacache interface {
	Load() *metadata.View
	Await(ctx context.Context, ok func(*metadata.View) bool) (*metadata.View, error)
	Linearizable(ctx context.Context) (*metadata.View, error)
}

// Client routes calls to shard leaders. All requests of a gateway share one.
type Client struct {
	Metacache   Metacache // it must pass each change to Inflight.CancelMoved
	Data        func(nodeID, address string) (pb.DataClient, error)
	OfflineWait time.Duration          // how long a request waits for an offline shard
	Retries     *prometheus.CounterVec // by the kind of the error
	Inflight    *Inflight
	ZoneReads   *zoneread.Reader // nil if leaders send all records
}

// Attempt makes one call to a shard's leader. It returns the error kind and detail from the leader's response, or
// the error of the gRPC call.
type Attempt func(context.Context, pb.DataClient) (pb.ErrorKind, string, error)

// Broker returns the client of a node.
func (c *Client) Broker(m *metadata.View, node string) (pb.DataClient, error) {
	b := m.Broker(node)
	if b == nil {
		return nil, stream.Errorf(stream.NotLeader, "gateway.client", "node %q is not known", node)
	}
	data, err := c.Data(node, b.GrpcAddress)
	if err == nil && c.AcceptsReferrals(b) {
		data = c.ZoneReads.Wrap(data)
	}
	return data, err
}

// AcceptsReferrals reports whether a shard leader may refer this gateway to a follower.
func (c *Client) AcceptsReferrals(leader *pb.Broker) bool {
	return c.ZoneReads != nil && c.ZoneReads.Zone != leader.GetZone()
}

// Call makes attempts at the shard's leader, while MayRetry allows that and until ctx ends.
func (c *Client) Call(ctx context.Context, t Target, attempt Attempt) error {
	return c.Retry(ctx, t, func(m *metadata.View) error { return c.CallOnce(ctx, m, t.ID(), attempt) })
}

// Retry is like Call for an attempt that calls the leader itself. The attempt gets the current metadata, which has the stream.
func (c *Client) Retry(ctx context.Context, t Target, attempt func(*metadata.View) error) error {
	backoff := c.Backoff(t.Stream.Id)
	var previous error // the last one that was no timeout
	for {
		m := c.Metacache.Load()
		var err error
		if t.Stream.IsSame(m.Stream(t.Stream.Id)) {
			err = attempt(m)
		} else {
			err = stream.Errorf(stream.NotFound, "gateway.leader", "stream %s is gone", t.Stream.Name)
		}
		if rpc.KindOf(err) == stream.NotFound {
			err = c.ConfirmMissing(ctx, t, err)
		}
		kind := rpc.KindOf(err)
		if err == nil || !MayRetry(kind) {
			return err
		}
		if isLostChunk(err) {
			kind = stream.Offline // only an operator can help, so the wait is as short
		}
		if !backoff.Wait(ctx, m, kind) {
			if kind == stream.Timeout && previous != nil {
				return previous // the deadline has cut the last attempt short, and must not hide the cause
			}
			return err
		}
		if kind != stream.Timeout {
			previous = err
		}
	}
}

// CallOnce makes one attempt at the node that leads a shard in m.
func (c *Client) CallOnce(ctx context.Context, m *metadata.View, id stream.ShardID, attempt Attempt) error {
	v, s, node, err := LeaderOf(m, id)
	if err != nil {
		return err
	}
	data, err := c.Broker(m, node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	call := &NodeCall{Node: node, Stream: v, Shards: []uint32{s.Number}, Cancel: cancel}
	c.Begin(m, call)
	kind, detail, err := attempt(ctx, data)
	if err := c.End(call, err); err != nil {
		return err
	}
	if kind != pb.ErrorKind_ERROR_KIND_NONE {
		return ResultError(kind, detail)
	}
	return nil
}

// Begin registers a call that was routed with m, so that it is canceled when its node stops leading one of its
// shards. The caller must call End.
func (c *Client) Begin(m *metadata.View, call *NodeCall) { c.Inflight.Begin(c.Metacache.Load, m, call) }

// End unregisters a call and returns err. If the call failed after a leader change canceled it, End returns ErrMoved.
func (c *Client) End(call *NodeCall, err error) error {
	moved := c.Inflight.End(call)
	if moved && err != nil {
		return ErrMoved
	}
	return err
}

// ResultError returns the error that a broker has reported in a response.
func ResultError(kind pb.ErrorKind, detail string) error {
	return stream.Errorf(stream.Kind(kind), "broker", "%s", detail)
}

// ConfirmMissing checks a leader's NotFound against up-to-date metadata. It
// returns err if the shard is gone, and Kind Stale if the leader only lags. A
// false NotFound would make consumers assume that they have finished the shard.
func (c *Client) ConfirmMissing(ctx context.Context, t Target, err error) error {
	m, failure := c.Metacache.Linearizable(ctx)
	if failure != nil {
		return failure
	}
	v := m.Stream(t.Stream.Id)
	if !t.Stream.IsSame(v) {
		return streamDeleted{err}
	}
	if s := v.Shard(t.Shard.Number); s != nil && metadata.IsListed(s) {
		return stream.Errorf(stream.Stale, "gateway.leader", "the leader of shard %s does not know it yet", t.ID())
	}
	return err
}

// streamDeleted marks a NotFound whose whole stream is gone.
type streamDeleted struct{ error }

func (e streamDeleted) Unwrap() error { return e.error }

// IsStreamDeleted reports whether Call or ConfirmMissing has failed because the shard's stream is gone.
func IsStreamDeleted(err error) bool {
	_, deleted := errors.AsType[streamDeleted](err)
	return deleted
}

// LeaderOf returns a shard's stream, the shard, and its leader's node. It fails
// with Kind NotFound, Unavailable or Offline.
func LeaderOf(m *metadata.View, id stream.ShardID) (v *metadata.Stream, s *pb.Shard, node string, err error) {
	const op = "gateway.leader"
	v = m.Stream(uint64(id.Stream))
	if v == nil {
		return nil, nil, "", stream.Errorf(stream.NotFound, op, "no stream %d", id.Stream)
	}
	s = v.Shard(id.Number)
	if s == nil || s.State == pb.ShardState_SHARD_STATE_EXPIRED {
		return nil, nil, "", stream.Errorf(stream.NotFound, op, "no shard %s", id)
	}
	if s.State == pb.ShardState_SHARD_STATE_CREATING && !metadata.IsFormed(s) {
		// The shard is not offline and needs no operator, so callers wait for as long as their deadline allows.
		return nil, nil, "", stream.Errorf(stream.Unavailable, op, "shard %s has no leader yet: %w", id, beingCreated)
	}
	node = metadata.LeaderNode(s)
	if node == "" {
		return nil, nil, "", stream.Errorf(stream.Offline, op, "shard %s has no leader: %w", id, cause(WhyOffline(s)))
	}
	return v, s, node, nil
}
