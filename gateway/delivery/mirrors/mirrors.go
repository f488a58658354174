// Package mirrors creates, shows and promotes mirrors: read-only streams that follow a stream elsewhere.
// The console's API calls it, and its copier does the work. See DESIGN.md.
//
// A mirror reads its source stream with a delivery role, which the operator has configured. In a failover, a fence makes the
// source refuse puts, and a promotion makes the mirror writable. In the failback, a new mirror replaces the original stream.
// A standby is a consumer of a mirror that follows the position of its counterpart at the source, and starts at the promotion.
//
// An undo brings a replaced stream back. A loss is a named risk of an operation, which the operation refuses unless the request
// accepts it by name. The drill is the command that checks whether a mirror is ready for a failover. A mirror inherits its
// source's creation time, so equal creation times, compared in whole seconds, show that two streams share a history.
package mirrors

import (
	"errors"
	"fmt"
	"net/http"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/api/leases"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func conflict(code, format string, args ...any) *kinesis.Error {
	return &kinesis.Error{Status: http.StatusConflict, Code: code, Message: fmt.Sprintf(format, args...)}
}

func notAMirror(name string) *kinesis.Error {
	return conflict("NotAMirror", "Stream %s is not a mirror.", name)
}

// locate finds a stream in up-to-date metadata.
func locate(c *operation.Call, name string) (leaders.Target, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return leaders.Target{}, failure
	}
	v, account := address.Stream{Name: name}.Find(m)
	if v == nil || metadata.IsDeleted(v.Stream) {
		return leaders.Target{}, kinesis.StreamNotFound(name, account)
	}
	return leaders.Target{Metadata: m, Stream: v, Account: account}, nil
}

// List returns the mirrors that the caller may describe, by name. It works without a majority of the brokers.
func List(c *operation.Call) ([]*mirrorcheck.Mirror, *kinesis.Error) {
	m, failure := c.Cached()
	if failure != nil {
		return nil, failure
	}
	var streams []*metadata.Stream
	for v := range m.StreamsAfter("") {
		if v.Mirror != nil && !metadata.IsDeleted(v.Stream) && c.May(kinesis.DescribeStreamSummary, v.Name) {
			streams = append(streams, v)
		}
	}
	shown, _ := describe(c, streams...)
	return shown, nil
}

// Status returns one mirror.
func Status(c *operation.Call, name string) (*mirrorcheck.Mirror, *kinesis.Error) {
	t, failure := locateMirror(c, name)
	if failure != nil {
		return nil, failure
	}
	shown, _ := describe(c, t.Stream)
	return shown[0], nil
}

// describe also returns the saved statuses, by the mirrors' ids.
func describe(c *operation.Call, streams ...*metadata.Stream) (shown []*mirrorcheck.Mirror, saved map[string]mirrorstate.SavedMirror) {
	var err error
	shown = []*mirrorcheck.Mirror{}
	if len(streams) > 0 {
		saved, err = mirrorstate.Store(leases.OwnStore(c.Service)).Mirrors(c.Context())
	}
	if err != nil && !c.IsUnrestricted() {
		err = errors.New("the lease store does not respond")
	}
	for _, v := range streams {
		status := saved[v.Mirror.Id]
		if status.MirrorStatus != nil && !c.IsUnrestricted() {
			redact.Status(status.MirrorStatus)
		}
		shown = append(shown, viewer{c, c.Metacache.Load(), v}.describe(status, err))
	}
	return shown, saved
}

// propose commits a command for a stream, and explains a refusal.
func propose(c *operation.Call, command *pb.Command, s operation.Subject) (*pb.CommandResult, *kinesis.Error) {
	r, err := c.Metacache.Propose(c.Context(), command)
	if err != nil {
		return nil, c.Fail(err, s)
	}
	return r, c.Refused(r, s)
}

// locateMirror is like locate, and refuses an ordinary stream.
func locateMirror(c *operation.Call, name string) (leaders.Target, *kinesis.Error) {
	t, failure := locate(c, name)
	if failure == nil && t.Stream.Mirror == nil {
		failure = notAMirror(name)
	}
	return t, failure
}
