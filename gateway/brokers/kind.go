package brokers

import (
	"context"
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"shardstream/stream"
)

var kindByName = func() map[string]stream.Kind {
	m := make(map[string]stream.Kind)
	for _, k := range stream.Kinds() {
		m[k.String()] = k
	}
	return m
}()

// errorDomain identifies the gRPC ErrorInfo that carries a broker's error kind.
const errorDomain = "shardstream"

// KindOf returns the kind of an error of this process, of a broker, or of gRPC itself. It
// returns 0 for nil.
func KindOf(err error) stream.Kind {
	if err == nil {
		return 0
	}
	if k := said(err); k != 0 {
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

// said returns the kind that a broker or this process has put into err, or 0. gRPC's own errors have
// no kind, because they do not show what the broker has done.
func said(err error) stream.Kind {
	if ours, ok := errors.AsType[*stream.Error](err); ok {
		return ours.Kind
	}
	s, ok := status.FromError(err)
	if !ok {
		return 0
	}
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.Domain == errorDomain {
			return kindByName[info.Reason]
		}
	}
	return 0
}
