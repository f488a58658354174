package link

import (
	"context"
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"shardstream/stream"
)

// errorDomain marks a gRPC status that has a stream.Kind.
const errorDomain = "shardstream"

// codeOf maps each Kind to a gRPC code. Several kinds may share a code, because the status's
// ErrorInfo has the Kind itself.
var codeOf = map[stream.Kind]codes.Code{
	stream.Internal:      codes.Internal,
	stream.NotFound:      codes.NotFound,
	stream.AlreadyExists: codes.AlreadyExists,
	stream.WrongState:    codes.FailedPrecondition,
	stream.LimitExceeded: codes.ResourceExhausted,
	stream.Invalid:       codes.InvalidArgument,
	stream.NotLeader:     codes.FailedPrecondition,
	stream.Offline:       codes.Unavailable,
	stream.Throttled:     codes.ResourceExhausted,
	stream.DiskFull:      codes.ResourceExhausted,
	stream.Unavailable:   codes.Unavailable,
	stream.Corrupt:       codes.DataLoss,
	stream.Stale:         codes.Aborted,
	stream.Gap:           codes.OutOfRange,
	stream.Timeout:       codes.DeadlineExceeded,
}

// ToStatus converts an error to a gRPC status that carries its Kind. A cancellation gets no Kind,
// and an existing status passes unchanged.
func ToStatus(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	kind := stream.KindOf(err)
	switch {
	case errors.Is(err, context.Canceled):
		return status.FromContextError(err).Err()
	case errors.Is(err, context.DeadlineExceeded):
		kind = stream.Timeout
	}
	s := status.New(codeOf[kind], err.Error())
	if with, detailErr := s.WithDetails(&errdetails.ErrorInfo{Domain: errorDomain, Reason: kind.String()}); detailErr == nil {
		s = with
	}
	return s.Err()
}

// Answer converts the error of a service's method with ToStatus.
func Answer[T any](out T, err error) (T, error) { return out, ToStatus(err) }

// FromStatus converts the error of a call to another broker to an error with a Kind. A status
// without a Kind comes from gRPC itself, which cannot know whether the call had an effect. Such a
// status usually gets Kind Timeout, which means that the outcome is unknown.
func FromStatus(op string, err error) error {
	if err == nil {
		return nil
	}
	s, ok := status.FromError(err)
	if !ok {
		return stream.Errorf(stream.Timeout, op, "%w", err)
	}
	for _, detail := range s.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.Domain == errorDomain {
			for _, kind := range stream.Kinds() {
				if kind.String() == info.Reason {
					return stream.Errorf(kind, op, "%s", s.Message())
				}
			}
		}
	}
	if s.Code() == codes.Unimplemented { // an older broker lacks the method, so the call had no effect
		return stream.Errorf(stream.Unavailable, op, "%s", s.Message())
	}
	return stream.Errorf(stream.Timeout, op, "%s: %s", s.Code(), s.Message())
}

// fromCall is FromStatus for a call with the option grpc.Peer. If the call had no
// connection, it had no effect, and the Kind is Unavailable.
func fromCall(op string, err error, reached *grpcpeer.Peer) error {
	if reached.Addr == nil && status.Code(err) == codes.Unavailable {
		if e := FromStatus(op, err); !errors.Is(e, stream.Timeout) {
			return e
		}
		return stream.Errorf(stream.Unavailable, op, "%w", err)
	}
	return FromStatus(op, err)
}
