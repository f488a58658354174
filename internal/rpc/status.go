package rpc

import (
	"context"
	"errors"
	"strconv"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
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

// ToStatus converts an error to a gRPC status that carries its Kind and its Reason. A cancellation gets
// neither, and an existing status passes unchanged.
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
	info := &errdetails.ErrorInfo{Domain: errorDomain, Reason: kind.String()}
	if reason := stream.ReasonOf(err); reason != 0 {
		info.Metadata = map[string]string{reasonKey: strconv.FormatUint(uint64(reason), 10)}
	}
	s := status.New(codeOf[kind], err.Error())
	if with, detailErr := s.WithDetails(info); detailErr == nil {
		s = with
	}
	return s.Err()
}

// Respond converts the error of a service's method with ToStatus.
func Respond[T any](out T, err error) (T, error) { return out, ToStatus(err) }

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
	if kind := kindIn(s); kind != 0 {
		return &stream.Error{Kind: kind, Op: op, Err: stream.WithReason(errors.New(s.Message()), reasonIn(s))}
	}
	if s.Code() == codes.Unimplemented { // the broker lacks the method, so the call had no effect
		return stream.Errorf(stream.Unavailable, op, "%s", s.Message())
	}
	return stream.Errorf(stream.Timeout, op, "%s: %s", s.Code(), s.Message())
}

var kindByName = func() map[string]stream.Kind {
	m := make(map[string]stream.Kind)
	for _, k := range stream.Kinds() {
		m[k.String()] = k
	}
	return m
}()

// KindOf returns the kind of an error of this process, of a broker, or of gRPC itself. It
// returns 0 for nil.
func KindOf(err error) stream.Kind {
	if err == nil {
		return 0
	}
	if k := ExplicitKind(err); k != 0 {
		return k
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return stream.Timeout
	}
	s, ok := status.FromError(err)
	if !ok {
		return stream.KindOf(err)
	}
	switch s.Code() {
	case codes.Unavailable:
		return stream.Unavailable
	case codes.DeadlineExceeded, codes.Canceled:
		return stream.Timeout
	}
	return stream.Internal
}

// ExplicitKind returns the kind that a broker or this process has put into err, or 0. gRPC's own errors have
// no kind, because they do not show what the broker has done.
func ExplicitKind(err error) stream.Kind {
	if ours, ok := errors.AsType[*stream.Error](err); ok {
		return ours.Kind
	}
	s, ok := status.FromError(err)
	if !ok {
		return 0
	}
	return kindIn(s)
}

// kindIn returns the kind that ToStatus has put into a status, or 0.
func kindIn(s *status.Status) stream.Kind { return kindByName[errorInfoIn(s).GetReason()] }

// errorInfoIn returns the detail that ToStatus has added to a status, or nil.
func errorInfoIn(s *status.Status) *errdetails.ErrorInfo {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.Domain == errorDomain {
			return info
		}
	}
	return nil
}
