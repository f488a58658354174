package mirrors

import (
	"bytes"
	"context"
	"crypto/rand"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/api/leases"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mirrors/copier"
	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file connects package copier, which has no clients of its own, to a gateway's metadata, shard leaders and sources.

const ownAction = "shardstream:Mirror"

// Run copies mirrors with a gateway's service, until ctx ends.
func Run(ctx context.Context, s *operation.Service, roles func() *deliveryroles.Set) {
	p := &protector{service: s, roles: roles}
	copier.Run(ctx, copier.Config{
		Name: s.Config.Name + "/" + rand.Text()[:8], Log: s.Log, NowMs: s.Clock.NowMs, Metadata: s.Metacache, Store: leases.OwnStore(s),
		Propose: func(ctx context.Context, c *pb.Command) (*pb.CommandResult, error) {
			return follow(s.OwnCall(ctx, ownAction), c)
		},
		Source:    func(m *pb.Mirror) (copier.Source, error) { return sourceOf(roles(), m) },
		Inventory: inventoryConfig(s, roles),
		Last: func(ctx context.Context, id stream.ShardID) (end stream.Offset, last stream.Batch, err error) {
			err = onShard(ctx, s, id, func(c *operation.Call, t leaders.Target) (err error) {
				end, last, err = readLast(c, t)
				return err
			})
			return end, last, err
		},
		Append: func(ctx context.Context, b stream.Batch) error {
			return onShard(ctx, s, b.Shard(), func(c *operation.Call, t leaders.Target) error { return store(c, t, b) })
		},
		AppendEncrypted: p.appendEncrypted,
		Protect:         p.protect,
	})
}

// sourceOf returns the source of an existing mirror. Its calls name the mirror, so that the mirror's own stream refuses them.
func sourceOf(roles *deliveryroles.Set, m *pb.Mirror) (*source.Stream, error) {
	from, err := roles.Source(m.RoleArn, m.Source)
	if err == nil {
		from.MirrorID = m.Id
	}
	return from, redact.Public(err)
}

// follow commits a command of the copier, and serves as copier.Config.Propose. It checks a longer retention period against the
// tenant's quota, because a tenant who owns the source could otherwise evade that quota by raising the source's retention.
func follow(c *operation.Call, command *pb.Command) (*pb.CommandResult, error) {
	defer c.StopWaiting()
	f := command.GetFollowSource()
	if v := c.Metacache.Load().Stream(f.GetStreamId()); v != nil && f.GetRetentionHours() > v.RetentionHours {
		if failure := c.Quotas.CheckRetention(c.Op, v.Name, int32(f.RetentionHours)); failure != nil {
			return &pb.CommandResult{Error: pb.ErrorKind_ERROR_KIND_LIMIT_EXCEEDED, Detail: failure.Message}, nil
		}
	}
	return c.Metacache.Propose(c.Context(), command)
}

// onShard runs f with a call of the gateway's own, which is bound to a local shard.
func onShard(ctx context.Context, s *operation.Service, id stream.ShardID, f func(*operation.Call, leaders.Target) error) error {
	m := s.Metacache.Load()
	v := m.Stream(uint64(id.Stream))
	if v == nil || v.Shard(id.Number) == nil {
		return stream.Errorf(stream.NotFound, "gateway.mirror", "no shard %s", id)
	}
	c := s.OwnCall(ctx, ownAction)
	defer c.StopWaiting()
	return f(c, leaders.Target{Metadata: m, Stream: v, Shard: v.Shard(id.Number)})
}

// readLast is copier.Config.Last.
func readLast(c *operation.Call, t leaders.Target) (end stream.Offset, last stream.Batch, _ error) {
	err := c.AtLeader(t, func(ctx context.Context, data pb.DataClient) (pb.ErrorKind, string, error) {
		r, err := data.Locate(ctx, &pb.LocateRequest{Shard: &pb.ShardRef{StreamId: t.Stream.Id, Shard: t.Shard.Number}, Position: pb.Position_POSITION_LATEST})
		end = stream.Offset(r.GetOffset())
		return r.GetError(), r.GetDetail(), err
	})
	if err != nil || end == 0 {
		return 0, nil, err
	}
	buffer := reader.Buffer{Unpooled: true}
	defer buffer.Release()
	// The leader recognizes exactly this query, and returns the record even if it is trimmed.
	query := reader.Query{From: uint64(end - 1), Committed: true, Fetch: reader.Size{Records: 1, Bytes: 1}, Cut: reader.Size{Records: 1}, Payment: reader.Free}
	page, err := c.Reader(t.Stream.Name).Await(c.Context(), t, query, &buffer)
	if len(page.Batches) > 0 {
		last = page.Batches[0]
		end = last.End() // another copier may have appended, if the record before has expired
	}
	return end, last, err
}

// store is copier.Config.Append. It compresses and encrypts as a put does.
func store(c *operation.Call, t leaders.Target, b stream.Batch) error {
	v, size := t.Stream, b.DataBytes()
	if codec := metadata.CodecOf(v.Stream, c.Config.Compression, v.DataKey != 0); codec != stream.NoCodec {
		space := transport.GetBuffer(b.CompressSpace())
		if packed := b.Compress(space, codec); packed.Compressed() {
			b = bytes.Clone(packed)
		}
		transport.PutBuffer(space)
	}
	if v.DataKey != 0 {
		key, err := c.Keys.Open(c.Context, t.Metadata, v, v.FindDataKey(v.DataKey))
		if err != nil {
			return err
		}
		b = b.EncryptCopy(key, v.DataKey)
	}
	repeat := false
	err := c.AtLeader(t, func(ctx context.Context, data pb.DataClient) (pb.ErrorKind, string, error) {
		// A broker in this process keeps the bytes, even those of a canceled attempt.
		one := &pb.ShardBatch{Shard: &pb.ShardRef{StreamId: v.Id, Shard: t.Shard.Number}, Batch: bytes.Clone(b), Repeat: repeat}
		repeat = true
		r, err := data.Append(ctx, &pb.AppendRequest{Batches: []*pb.ShardBatch{one}})
		if err != nil {
			return 0, "", err
		}
		return r.Results[0].Error, r.Results[0].Detail, nil
	})
	if err == nil {
		c.CountDelivery("mirror/"+v.Name, audit.Write, v.Name, size)
	}
	return err
}
