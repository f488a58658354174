package operation

import (
	"context"
	"strconv"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file has the steps that many operations share: finding a request's stream or consumer in the metadata, and waiting
// for a transition, such as from CREATING to ACTIVE.

// StreamIDHeader makes a control operation or a put refuse any stream but the one with this id, which a user has seen.
const StreamIDHeader = "Shardstream-Stream-Id"

// Locate returns the stream that a control operation names, from up-to-date
// metadata.
func (c *Call) Locate(name, arn *string) (*metadata.View, *metadata.Stream, *kinesis.Error) {
	a, failure := address.OfStream(Deref(name), Deref(arn))
	if failure != nil {
		return nil, nil, failure
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, nil, failure
	}
	v, account := a.Find(m)
	if v == nil {
		return nil, nil, kinesis.StreamNotFound(a.Name, account)
	}
	if failure := c.MustBeIntended(v); failure != nil {
		return nil, nil, failure
	}
	return m, v, nil
}

// MustBeIntended refuses a stream that differs from the one in StreamIDHeader.
func (c *Call) MustBeIntended(v *metadata.Stream) *kinesis.Error {
	if id := c.Header.Get(StreamIDHeader); id == "" || id == strconv.FormatUint(v.Id, 10) {
		return nil
	}
	return kinesis.Errorf(kinesis.CodeResourceNotFound,
		"Nothing was changed, because stream %s was deleted, and another stream now has its name.", v.Name)
}

// Linearizable returns up-to-date metadata, which includes every change
// committed before the call.
func (c *Call) Linearizable() (*metadata.View, *kinesis.Error) {
	m, err := c.Metacache.Linearizable(c.Context())
	if err != nil {
		return nil, c.Fail(err, Subject{})
	}
	return m, nil
}

// Cached returns the metacache's current metadata, which may be stale. Puts and
// gets use it. Cached waits only if the gateway has no metadata yet.
func (c *Call) Cached() (*metadata.View, *kinesis.Error) {
	m := c.Metacache.Load()
	if m.Cluster != nil {
		return m, nil
	}
	m, err := c.Metacache.Await(c.Context(), func(m *metadata.View) bool { return m.Cluster != nil })
	if err != nil {
		return nil, c.Fail(err, Subject{})
	}
	return m, nil
}

// MustBeActive refuses a stream in any state but ACTIVE.
func MustBeActive(v *metadata.Stream, account string) *kinesis.Error {
	if v.Status == pb.StreamStatus_STREAM_STATUS_ACTIVE {
		return nil
	}
	return kinesis.StreamState(v.Name, account, StatusName(v.Status))
}

// StatusName returns the API's name of a stream's status.
func StatusName(s pb.StreamStatus) string {
	switch s {
	case pb.StreamStatus_STREAM_STATUS_CREATING:
		return kinesis.StreamStatusCreating
	case pb.StreamStatus_STREAM_STATUS_UPDATING:
		return kinesis.StreamStatusUpdating
	case pb.StreamStatus_STREAM_STATUS_DELETING:
		return kinesis.StreamStatusDeleting
	}
	return kinesis.StreamStatusActive
}

func ModeDetails(m pb.StreamMode) *kinesis.StreamModeDetails {
	if m == pb.StreamMode_STREAM_MODE_ON_DEMAND {
		return &kinesis.StreamModeDetails{StreamMode: new(kinesis.StreamModeOnDemand)}
	}
	return &kinesis.StreamModeDetails{StreamMode: new(kinesis.StreamModeProvisioned)}
}

func Deref[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

type consumerTarget struct {
	Stream   *metadata.Stream
	Consumer *pb.Consumer
	Account  string
}

func (t consumerTarget) Ref() *pb.ConsumerRef { return address.ConsumerRef(t.Consumer) }

// LocateConsumer returns the consumer that a control operation names, from
// up-to-date metadata.
func (c *Call) LocateConsumer(streamARN, name, arn *string) (t consumerTarget, failure *kinesis.Error) {
	if arn == nil && (streamARN == nil || name == nil) {
		return t, kinesis.NoConsumerAddress()
	}
	ref, said := &pb.ConsumerRef{Name: Deref(name)}, Deref(name)
	a, ok := address.Stream{}, true
	if streamARN != nil {
		if a, ok = address.ParseStream(*streamARN); !ok {
			return t, kinesis.ForeignARN(*streamARN)
		}
	}
	if arn != nil {
		said = *arn
		other, byARN, ok := address.ParseConsumer(*arn)
		switch {
		case !ok:
			return t, kinesis.ForeignARN(*arn)
		case streamARN != nil && other != a, name != nil && *name != byARN.Name:
			return t, kinesis.ConsumerAddressConflict(*arn)
		}
		a, ref = other, byARN
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return t, failure
	}
	t.Stream, t.Account = a.Find(m)
	if t.Stream == nil && arn == nil {
		return t, kinesis.StreamNotFound(a.Name, t.Account)
	}
	if t.Stream != nil {
		t.Consumer = t.Stream.Consumer(ref)
	}
	if t.Consumer == nil {
		return t, kinesis.ConsumerNotFound(said, t.Account)
	}
	return t, nil
}

// TransitionEnd returns the earliest end of a transition that starts now, in
// Unix ms. It returns 0 if TransitionDelay is less than 1 ms.
func (c *Call) TransitionEnd() int64 {
	if c.Config.TransitionDelay.Milliseconds() == 0 {
		return 0
	}
	return c.Clock.NowMs() + c.Config.TransitionDelay.Milliseconds()
}

// AwaitTransition waits until a stream is ACTIVE or gone, if Config.AwaitTransitions is set. It
// stops waiting at the call's deadline or at shutdown. The call must then still succeed, because the
// cluster has accepted its command.
//
// Changes of settings and consumers need no wait: without a delay, their commands complete them.
func (c *Call) AwaitTransition(streamID uint64) {
	c.AwaitView(func(m *metadata.View) bool {
		v := m.Stream(streamID)
		return v == nil || v.Status == pb.StreamStatus_STREAM_STATUS_ACTIVE
	})
}

// AwaitView is like AwaitTransition, but waits until done accepts the metadata.
func (c *Call) AwaitView(done func(*metadata.View) bool) {
	if !c.Config.AwaitTransitions {
		return
	}
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	defer context.AfterFunc(c.Draining, cancel)()
	_, _ = c.Metacache.Await(ctx, done)
}

// ShardNotFound returns the error for a malformed shard id.
func (c *Call) ShardNotFound(id string, a address.Stream) *kinesis.Error {
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	_, account := a.Find(m)
	return kinesis.ShardNotFound(id, a.Name, account)
}

func HashRange(s *pb.Shard) *kinesis.HashKeyRange {
	r := metadata.HashRange(s)
	return &kinesis.HashKeyRange{StartingHashKey: r.Start.String(), EndingHashKey: r.End.String()}
}
