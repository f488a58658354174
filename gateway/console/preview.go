package console

import (
	"slices"

	"shardstream/admin/lag"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/transport"
)

func (s *Console) previewDeletion(c *operation.Call, r Request) (any, *kinesis.Error) {
	const maxRetentionHours = 365 * 24
	var in lag.Deletion
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	set := slices.DeleteFunc([]int64{in.BeforeMs, in.MaxBytes, int64(in.RetentionHours)}, func(n int64) bool { return n == 0 })
	if len(set) != 1 || set[0] < 0 || in.RetentionHours > maxRetentionHours {
		return nil, kinesis.InvalidArgument(`Pass a positive number in one of "beforeMs", "maxBytes" and "retentionHours" (up to 8760).`)
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	name := r.Path["stream"]
	v, account := address.Stream{Name: name}.Find(m)
	if v == nil {
		return nil, kinesis.StreamNotFound(name, account)
	}
	if err := s.survey.BeginScan(c.Context()); err != nil {
		return nil, transport.Busy()
	}
	defer s.survey.EndScan()
	p, channels := s.survey.LagCluster(m).Preview(c.Context(), v, in, c.Clock.NowMs()), visibleChannels(c, name)
	p.Problem = showProblem(c, p.Problem)
	p.Consumers = slices.DeleteFunc(p.Consumers, func(a lag.Affected) bool {
		if a.Kind == lag.ChannelKind {
			return !slices.ContainsFunc(channels, func(ch shownChannel) bool { return ch.Name == a.Name })
		}
		return !maySeeConsumer(c, &lag.Consumer{Name: a.Name, Kind: a.Kind, Stream: name})
	})
	return p, nil
}

func (s *Console) getKeepDeleted(c *operation.Call, _ Request) (any, *kinesis.Error) {
	cluster, err := s.survey.Cluster(c.Context())
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	return map[string]any{"keepDeletedMs": cluster.KeepDeletedMs()}, nil
}
