package operation

import (
	"context"
	"strconv"
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Address identifies the stream that a request names by StreamName or by ARN.
type Address struct {
	Name    string
	Account string // "" means the cluster's own account
}

// AddressOf returns the address for a request's StreamName and StreamARN. An
// empty string means that the member is absent, because validation refuses
// empty members.
func AddressOf(name, arn string) (Address, *kinesis.Error) {
	switch {
	case arn == "" && name == "":
		return Address{}, kinesis.NoStreamAddress()
	case arn == "":
		return Address{Name: name}, nil
	}
	a, ok := ParseARN(arn)
	if !ok {
		return Address{}, kinesis.ForeignARN(arn)
	}
	if name != "" && name != a.Name {
		return Address{}, kinesis.StreamAddressConflict(name, a.Name)
	}
	return a, nil
}

// ParseARN parses arn:PARTITION:kinesis:REGION:ACCOUNT:stream/NAME. It ignores
// the partition and the region.
func ParseARN(arn string) (a Address, ok bool) {
	a.Name, a.Account, ok = CutARN(arn, "stream/")
	return a, ok
}

// CutARN returns the account of a Kinesis ARN, and its resource without the prefix.
func CutARN(arn, prefix string) (name, account string, ok bool) {
	parts := strings.SplitN(arn, ":", 6)
	if len(parts) != 6 || parts[0] != "arn" || parts[2] != "kinesis" {
		return "", "", false
	}
	name, ok = strings.CutPrefix(parts[5], prefix)
	if !ok || name == "" {
		return "", "", false
	}
	return name, parts[4], true
}

// Find returns the stream, or nil if it does not exist. It also returns the
// account that error texts should name.
func (a Address) Find(m *metadata.View) (v *metadata.Stream, account string) {
	ours := m.Cluster.GetAccountId()
	if a.Account != "" && a.Account != ours {
		return nil, a.Account
	}
	if v = m.StreamByName(a.Name); v != nil && metadata.IsLedger(v.Stream) {
		return nil, ours // a stream's ARN can have a slash, and so spell the name of a ledger
	}
	return v, ours
}

// Locate returns the stream that a control operation names, from up-to-date
// metadata.
func (c *Call) Locate(name, arn *string) (*metadata.View, *metadata.Stream, *kinesis.Error) {
	a, failure := AddressOf(Deref(name), Deref(arn))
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
	return m, v, nil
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

func modeName(m pb.StreamMode) string {
	if m == pb.StreamMode_STREAM_MODE_ON_DEMAND {
		return kinesis.StreamModeOnDemand
	}
	return kinesis.StreamModeProvisioned
}

func ModeDetails(m pb.StreamMode) *kinesis.StreamModeDetails {
	return &kinesis.StreamModeDetails{StreamMode: new(modeName(m))}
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

func (t consumerTarget) Ref() *pb.ConsumerRef {
	return &pb.ConsumerRef{Name: t.Consumer.Name, CreatedS: t.Consumer.CreatedMs / 1000}
}

// ParseConsumerARN parses STREAM-ARN/consumer/NAME:SECONDS.
func ParseConsumerARN(arn string) (a Address, ref *pb.ConsumerRef, ok bool) {
	i := strings.LastIndex(arn, "/consumer/")
	if i < 0 {
		return a, nil, false
	}
	a, ok = ParseARN(arn[:i])
	name, seconds, found := strings.Cut(arn[i+len("/consumer/"):], ":")
	created, err := strconv.ParseInt(seconds, 10, 64)
	if !ok || !found || name == "" || err != nil || created <= 0 {
		return a, nil, false
	}
	return a, &pb.ConsumerRef{Name: name, CreatedS: created}, true
}

// LocateConsumer returns the consumer that a control operation names, from
// up-to-date metadata.
func (c *Call) LocateConsumer(streamARN, name, arn *string) (t consumerTarget, failure *kinesis.Error) {
	if arn == nil && (streamARN == nil || name == nil) {
		return t, kinesis.NoConsumerAddress()
	}
	ref, said := &pb.ConsumerRef{Name: Deref(name)}, Deref(name)
	a, ok := Address{}, true
	if streamARN != nil {
		if a, ok = ParseARN(*streamARN); !ok {
			return t, kinesis.ForeignARN(*streamARN)
		}
	}
	if arn != nil {
		said = *arn
		other, byARN, ok := ParseConsumerARN(*arn)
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

// Filtered returns the stream that an entry of a StreamFilter matches, or nil. It compares creation times
// by their seconds, because some clients drop the fraction.
func Filtered(m *metadata.View, arn string, created *kinesis.Timestamp) *metadata.Stream {
	a, _ := ParseARN(arn) // the zero address matches no stream
	if v, _ := a.Find(m); v != nil && (created == nil || int64(*created)/1000 == v.CreatedMs/1000) {
		return v
	}
	return nil
}

// ShardNotFound returns the error for a malformed shard id.
func (c *Call) ShardNotFound(id string, a Address) *kinesis.Error {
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
