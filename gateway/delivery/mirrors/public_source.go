package mirrors

import (
	"context"

	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mirrors/copier"
	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	pb "shardstream/proto/shardstream/v1"
)

// publicSource marks the errors of a source as public. They name nothing in this cluster, and their
// texts do not quote the source's response (I31).
type publicSource struct{ stream *source.Stream }

// openSource is copier.Config.Source.
func openSource(roles *deliveryroles.Set, m *pb.Mirror) (copier.Source, error) {
	from, err := sourceOf(roles, m)
	if err != nil {
		return nil, redact.Public(err)
	}
	return publicSource{from}, nil
}

func markPublic[T any](result T, err error) (T, error) { return result, redact.Public(err) }

func (s publicSource) Describe(ctx context.Context) (source.Summary, error) {
	return markPublic(s.stream.Describe(ctx))
}

func (s publicSource) Shards(ctx context.Context) ([]source.Shard, error) {
	return markPublic(s.stream.Shards(ctx))
}

func (s publicSource) Iterator(ctx context.Context, shard uint32, p source.Position) (string, error) {
	return markPublic(s.stream.Iterator(ctx, shard, p))
}

func (s publicSource) Records(ctx context.Context, iterator string, limit int, reserve source.Reserve) (source.Page, error) {
	return markPublic(s.stream.Records(ctx, iterator, limit, reserve))
}

func (s publicSource) RecordsWithLatestTrim(ctx context.Context, iterator string, limit int, reserve source.Reserve) (source.Page, error) {
	return markPublic(s.stream.RecordsWithLatestTrim(ctx, iterator, limit, reserve))
}

func (s publicSource) Items(ctx context.Context, table string) ([]*pb.Item, error) {
	return markPublic(s.stream.Items(ctx, table))
}

// sourceOf returns the source of an existing mirror. Its calls name the mirror, so that the mirror's own stream refuses them.
func sourceOf(roles *deliveryroles.Set, m *pb.Mirror) (*source.Stream, error) {
	from, err := roles.Source(m.RoleArn, m.Source)
	if err == nil {
		from.MirrorID = m.Id
	}
	return from, err
}
