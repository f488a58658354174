package checkpoints

import (
	"context"
	"strconv"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/ownstore"
	pb "shardstream/proto/shardstream/v1"
)

// This file lets the lease store's leader find and remove the texts that can quote records (I31). A checkpoint's error has two
// texts: Cause has only the gateway's own words, and Text can also have what the function has returned.

// Key identifies a checkpoint.
type Key struct {
	Mapping string
	Shard   uint32
}

// InChange reports whether a change of the lease store writes or deletes a checkpoint. c is nil for a deletion.
func InChange(change *pb.LeaseChange) (key Key, c *pb.MappingCheckpoint, ok bool) {
	if change.GetTable().GetName() != ownstore.TableOf("") {
		return key, nil, false
	}
	it := ownstore.Item{Item: change.GetDeleteItem()}
	if it.Item == nil {
		it.Item, c = new(pb.Item), new(pb.MappingCheckpoint)
		if proto.Unmarshal(change.GetPutItem(), it.Item) != nil || proto.Unmarshal([]byte(it.Get("value")), c) != nil {
			return key, nil, false
		}
	}
	shard, err := strconv.ParseUint(it.Get("name"), 10, 32)
	return Key{it.Get("group"), uint32(shard)}, c, err == nil
}

// HasText reports whether a checkpoint's error says more than the gateway's own words. c may be nil.
func HasText(c *pb.MappingCheckpoint) bool { return c.GetError().GetText() != c.GetError().GetCause() }

// RemoveText leaves only the gateway's own words in a checkpoint. It keeps the version, so it disturbs no gateway's writes.
// The caller must keep other writes out meanwhile.
func (s Store) RemoveText(ctx context.Context, key Key) error {
	c, err := s.LoadShard(ctx, key.Mapping, key.Shard)
	if err != nil || !HasText(c) {
		return err
	}
	c.Error.Text = c.Error.Cause
	c.LastFailureRecord = "" // release 1.0.0 stored the function's headers there
	encoded, err := proto.Marshal(c)
	if err != nil {
		return err
	}
	return ownstore.Store(s).Write(ctx, ownstore.PutVersion(key.Mapping, strconv.Itoa(int(key.Shard)), c.Version, encoded))
}
