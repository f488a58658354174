package console

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/operation"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func setFence(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in struct {
		Fenced *bool `json:"fenced"`
	}
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	if in.Fenced == nil {
		return nil, kinesis.InvalidArgument(`Pass "fenced": true or false.`)
	}
	name := r.Path["stream"]
	m, _, failure := c.Locate(&name, nil)
	if failure != nil {
		return nil, failure
	}
	verb := "unfence"
	if *in.Fenced {
		verb = "fence"
	}
	c.AuditResources("stream", []string{name + "/" + verb})
	if metadata.Lacking(m.Brokers, metadata.FeatureFailover) != nil {
		return nil, kinesis.InvalidArgument("Fences are not available " + metadata.UntilUpdated + ".")
	}
	subject := operation.Subject{Name: name, Account: m.Cluster.AccountId}
	result, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: name, Fenced: *in.Fenced}}})
	switch {
	case err != nil:
		return nil, c.Fail(err, subject)
	case stream.Kind(result.Error) == stream.Invalid:
		return nil, kinesis.InvalidArgument("Nothing was changed, because " + result.Detail + ".")
	}
	return in, c.Refused(result, subject)
}
