package console

import (
	"cmp"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

// A fence makes a stream refuse puts, so that its producers stop before a failover to its mirror.

type fenceChange struct {
	Fenced        *bool `json:"fenced"`
	StopConsumers bool  `json:"stopConsumers,omitempty"`
}

type fenceResponse struct {
	fenceChange
	Streams []string `json:"streams,omitempty"` // only for a change of all streams
}

// setFence fences or unfences the stream in the path. Without one, it changes all streams.
func setFence(c *operation.Call, name string, in fenceChange) (any, *kinesis.Error) {
	switch {
	case in.Fenced == nil:
		return nil, kinesis.InvalidArgument(`Pass "fenced": true or false.`)
	case in.StopConsumers && !*in.Fenced:
		return nil, kinesis.InvalidArgument(`"stopConsumers" needs "fenced": true.`)
	}
	isNamed := name != ""
	m, failure := c.Linearizable()
	if failure == nil && isNamed {
		m, _, failure = c.Locate(&name, nil)
	}
	if failure != nil {
		return nil, failure
	}
	fence := &pb.FenceStream{Name: name, Fenced: *in.Fenced, StopConsumers: in.StopConsumers, All: !isNamed}
	c.AuditResources("stream", []string{cmp.Or(name, "*") + "/" + fenceVerb(fence)})
	failure = commit(c, m, name, &pb.Command{Op: &pb.Command_FenceStream{FenceStream: fence}})
	out := fenceResponse{fenceChange: in}
	if fence.All {
		out.Streams = m.FenceTargets(fence.Fenced)
	}
	return out, failure
}

func fenceVerb(fence *pb.FenceStream) string {
	switch {
	case fence.StopConsumers:
		return "fence/stop-consumers"
	case fence.Fenced:
		return "fence"
	}
	return "unfence"
}
