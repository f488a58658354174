package console

import (
	"slices"

	"shardstream/admin/lag"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/stream"
)

// previewDeletion tells which records a trim, a size limit or a retention period would delete, and which consumers would miss them.
func (s *Console) previewDeletion(c *operation.Call, name string, in lag.Deletion) (any, *kinesis.Error) {
	set := slices.DeleteFunc([]int64{in.BeforeMs, in.MaxBytes, int64(in.RetentionHours)}, func(n int64) bool { return n == 0 })
	if len(set) != 1 || set[0] < 0 || int64(in.RetentionHours) > stream.Retentions.Max {
		return nil, kinesis.Errorf(kinesis.CodeInvalidArgument,
			`Pass a positive number in one of "beforeMs", "maxBytes" and "retentionHours" (up to %d).`, stream.Retentions.Max)
	}
	m, v, failure := c.Locate(&name, nil)
	if failure != nil {
		return nil, failure
	}
	if err := s.survey.BeginScan(c.Context()); err != nil {
		return nil, transport.Busy()
	}
	defer s.survey.EndScan()
	p := s.survey.LagCluster(m).Preview(c.Context(), v, in, c.Clock.NowMs())
	p.Problem = showProblem(c, p.Problem)
	p.Consumers = slices.DeleteFunc(p.Consumers, func(a lag.Affected) bool {
		return !maySeeConsumer(c, &lag.Consumer{Name: a.Name, Kind: a.Kind, Stream: name})
	})
	return p, nil
}

// getKeepDeleted returns for how long the cluster keeps a deleted stream recoverable.
func (s *Console) getKeepDeleted(c *operation.Call, _ Request) (any, *kinesis.Error) {
	cluster, err := s.survey.Cluster(c.Context())
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	return map[string]any{"keepDeletedMs": cluster.KeepDeletedMs()}, nil
}
