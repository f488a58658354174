package console

import (
	"cmp"
	"fmt"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file has the routes that delete records early: a trim, which deletes those before a time, and a size limit.

// streamBounds has the settings that end records before their retention.
type streamBounds struct {
	MaxBytes        int64 `json:"maxBytes,omitempty"`
	TrimmedBeforeMs int64 `json:"trimmedBeforeMs,omitempty"`
}

func trimStream(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in struct {
		ID       uint64 `json:"id,omitempty"`
		BeforeMs int64  `json:"beforeMs"`
	}
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	if in.BeforeMs <= 0 {
		return nil, kinesis.InvalidArgument(`Pass "beforeMs", a time in Unix milliseconds.`)
	}
	return in, giveUpRecords(c, r.Path["stream"], in.ID, fmt.Sprint("before/", in.BeforeMs), func(id uint64) *pb.Command {
		return &pb.Command{Op: &pb.Command_TrimStream{TrimStream: &pb.TrimStream{StreamId: id, BeforeMs: in.BeforeMs}}}
	})
}

func setMaxSize(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in struct {
		ID       uint64 `json:"id,omitempty"`
		MaxBytes *int64 `json:"maxBytes"`
	}
	malformed := r.Decode(&in)
	if failure := cmp.Or(authorizeLimit(c, r.Path["stream"], in.MaxBytes), malformed); failure != nil {
		return nil, failure
	}
	if in.MaxBytes == nil {
		return nil, kinesis.InvalidArgument(`Pass "maxBytes", or 0 there for no limit.`)
	}
	return in, giveUpRecords(c, r.Path["stream"], in.ID, fmt.Sprint("max-size/", *in.MaxBytes), func(id uint64) *pb.Command {
		return &pb.Command{Op: &pb.Command_SetMaxSize{SetMaxSize: &pb.SetMaxSize{StreamId: id, MaxBytes: *in.MaxBytes}}}
	})
}

// authorizeLimit decides whether the caller may set a stream's size limit. A tighter limit deletes records, so it must pass all
// checks of DeleteStream, and so must a request whose effect is unknown. A limit that keeps each record that the current one
// keeps needs only the permission for DeleteStream.
func authorizeLimit(c *operation.Call, name string, limit *int64) *kinesis.Error {
	m, failure := c.Linearizable()
	if failure != nil {
		return failure
	}
	v, _ := address.Stream{Name: name}.Find(m)
	if v == nil || limit == nil || metadata.Tightens(metadata.SizeLimit(v.Stream), *limit) {
		return c.Require(kinesis.DeleteStream, name)
	}
	return c.Authorize(kinesis.DeleteStream, permission.Stream(name), m)
}

// giveUpRecords commits a command that can delete records of the named stream. If id is not 0, the stream must have that id, so
// that the command can't hit a new stream with the same name. detail follows the stream's name in the audit log.
func giveUpRecords(c *operation.Call, name string, id uint64, detail string, command func(id uint64) *pb.Command) *kinesis.Error {
	m, v, failure := c.Locate(&name, nil)
	if failure != nil {
		return failure
	}
	if id != 0 && v.Id != id {
		return kinesis.StreamNotFound(name, m.Cluster.AccountId)
	}
	c.AuditResources("stream", []string{name + "/" + detail})
	return commit(c, m, name, command(v.Id))
}
