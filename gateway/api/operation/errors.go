package operation

import (
	"errors"

	"shardstream/gateway/access/kms"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/internal/foreign"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Subject names the stream and the shard for an error text.
type Subject struct {
	Name, Account string
	Shard         string // the shard id, or "" if the error is not about a shard
	state         string // the stream's status, for WrongState
	read          bool   // reads report a missing stream as a missing shard
}

// SubjectOf returns the subject of a read of a shard.
func SubjectOf(t leaders.Target) Subject {
	return Subject{Name: t.Stream.Name, Account: t.Account, Shard: stream.ShardName(t.Shard.Number), read: true}
}

// ResponseKind returns AWS's error for an error kind. Kinds without an equivalent on
// AWS become 500 or 503, which every SDK retries. They never become throttling
// errors, because SDKs slow down after those.
//
// DiskFull is a 503 whose message names the disk, so that operators add disk
// space instead of looking for hot shards. In PutRecords it is an
// InternalFailure with the same message, because a record's result has only two
// error codes.
func ResponseKind(kind stream.Kind, s Subject) *kinesis.Error {
	switch kind {
	case stream.NotFound:
		if s.read {
			return kinesis.ShardDoesNotExist(s.Shard, s.Name, s.Account)
		}
		return kinesis.StreamNotFound(s.Name, s.Account)
	case stream.AlreadyExists:
		return kinesis.StreamExists(s.Name, s.Account)
	case stream.WrongState:
		return kinesis.StreamState(s.Name, s.Account, s.state)
	case stream.LimitExceeded:
		return kinesis.Errorf(kinesis.CodeLimitExceeded, "A limit of the account has been reached.")
	case stream.Invalid:
		return kinesis.InvalidArgument("The request is invalid.")
	case stream.NotLeader:
		return unavailable("The leader of the shard is not known yet.")
	case stream.Offline:
		return unavailable("The shard is offline.")
	case stream.Throttled:
		if s.Shard == "" {
			return transport.Busy()
		}
		return kinesis.ShardRateExceeded(s.Shard, s.Name, s.Account)
	case stream.DiskFull:
		return unavailable(DiskFullMessage)
	case stream.Unavailable:
		return unavailable("The service is starting or stopping, has no quorum, waits for the end of a reshard, or can't read its disk or its archive.")
	case stream.Stale:
		return unavailable("The cluster changed during the request.")
	}
	return kinesis.InternalFailure()
}

const DiskFullMessage = "The disk of the broker is almost full."

func unavailable(message string) *kinesis.Error {
	e := kinesis.ServiceUnavailable()
	e.Message = message
	return e
}

// Fail logs err and returns AWS's error for it.
func (c *Call) Fail(err error, s Subject) *kinesis.Error {
	if refused, ok := errors.AsType[*kms.Error](err); ok {
		return c.keyFailure(refused, s)
	}
	if refusal, ok := errors.AsType[*kinesis.Error](err); ok { // of a reader's account
		return refusal
	}
	kind := KindOf(err)
	attrs := []any{"operation", c.Op, "request", c.RequestID(), "stream", s.Name, "shard", s.Shard, "error", err}
	switch kind {
	case stream.Internal, stream.Corrupt, stream.Gap, stream.Invalid:
		c.Log.Error("request failed", attrs...)
	default:
		c.Log.Debug("request refused", attrs...)
	}
	answer := ResponseKind(kind, s)
	if message := leaders.CauseOf(err); message != "" {
		answer.Message = message
	}
	return answer
}

// Refused returns AWS's error for a refused command, or nil if the command
// succeeded.
func (c *Call) Refused(r *pb.CommandResult, s Subject) *kinesis.Error {
	if r.Error == pb.ErrorKind_ERROR_KIND_NONE {
		return nil
	}
	switch r.Refusal {
	case pb.Refusal_REFUSAL_HAS_QUEUES:
		return kinesis.Errorf(kinesis.CodeResourceInUse, "Stream %s under account %s has queues. Delete the queues first.", s.Name, s.Account)
	case pb.Refusal_REFUSAL_HAS_CHANNELS:
		return kinesis.Errorf(kinesis.CodeResourceInUse,
			"Stream %s under account %s cannot be deleted because it is associated with one or more channels. Delete all associated channels before deleting the stream.", s.Name, s.Account)
	case pb.Refusal_REFUSAL_MIRROR:
		return kinesis.StreamIsMirror(s.Name)
	}
	s.state = StatusName(r.Status)
	return c.Fail(leaders.ResultError(r.Error, r.Detail), s)
}

// KindOf returns the kind of an error from the gateway, from a broker, or from
// gRPC.
func KindOf(err error) stream.Kind { return rpc.KindOf(err) }

// keyErrors maps the key service's refusals to AWS's error codes.
var keyErrors = map[kms.Reason]string{
	kms.AccessDenied:  kinesis.CodeKMSAccessDenied,
	kms.Disabled:      kinesis.CodeKMSDisabled,
	kms.InvalidState:  kinesis.CodeKMSInvalidState,
	kms.NotFound:      kinesis.CodeKMSNotFound,
	kms.OptInRequired: kinesis.CodeKMSOptInRequired,
	kms.Throttled:     kinesis.CodeKMSThrottling,
}

// keyFailure returns AWS's error for a failure of the key service. An
// unreachable service gives a 503, so that SDKs retry.
func (c *Call) keyFailure(err *kms.Error, s Subject) *kinesis.Error {
	attrs := []any{"operation", c.Op, "request", c.RequestID(), "stream", s.Name, "error", foreign.ForOperator(err)}
	if err.Reason == kms.Unreachable {
		c.Log.Error("the key service is unreachable", attrs...)
		return unavailable(err.Message)
	}
	c.Log.Debug("the key service refused the key", attrs...)
	return kinesis.Errorf(keyErrors[err.Reason], "%s", foreign.Reveal(err.Answer)+err.Message) // the service never sees a record
}
