// Package checkpoints keeps the checkpoints of event source mappings in the lease store. Each write needs the
// mapping's assignment.
package checkpoints

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	pb "shardstream/proto/shardstream/v1"
)

// Store is the view of an ownstore.Store that reads and writes checkpoints.
type Store ownstore.Store

// Shards has the checkpoints of a mapping, by shard.
type Shards map[uint32]*pb.MappingCheckpoint

// OfGeneration returns a checkpoint as a mapping of a generation must see it. A checkpoint of another generation describes
// another stream. It keeps only its version, which the next write needs. c may be nil.
func OfGeneration(c *pb.MappingCheckpoint, generation uint32) *pb.MappingCheckpoint {
	if c == nil || c.Generation == generation {
		return c
	}
	return &pb.MappingCheckpoint{Shard: c.Shard, Version: c.Version, Generation: generation}
}

// OfGeneration returns each checkpoint as a mapping of a generation must see it.
func (all Shards) OfGeneration(generation uint32) Shards {
	current := make(Shards, len(all))
	for shard, c := range all {
		current[shard] = OfGeneration(c, generation)
	}
	return current
}

// Failing returns the batches that the checkpoint's last writer was retrying. A writer that raises Version without
// FailingVersion, as a rewind does, makes the list void. c may be nil.
func Failing(c *pb.MappingCheckpoint) []*pb.FailingBatch {
	if c.GetFailingVersion() != c.GetVersion() {
		return nil
	}
	return c.GetFailing()
}

// Load returns the checkpoints of a mapping, by its id. Without an id, it returns those of all mappings.
func (s Store) Load(ctx context.Context, mapping string) (map[string]Shards, error) {
	items, err := ownstore.Store(s).Read(ctx, mapping)
	all := make(map[string]Shards)
	for _, it := range items {
		id, c := it.Get("group"), new(pb.MappingCheckpoint)
		if err := proto.Unmarshal([]byte(it.Get("value")), c); err != nil {
			return nil, err
		}
		if all[id] == nil {
			all[id] = make(Shards)
		}
		all[id][c.Shard], c.WrittenMs = c, it.WrittenMs
	}
	return all, err
}

// LoadShard returns one checkpoint, without the time of its write, or nil.
func (s Store) LoadShard(ctx context.Context, mapping string, shard uint32) (*pb.MappingCheckpoint, error) {
	get := &pb.GetItem{Table: ownstore.TableOf(mapping), Key: ownstore.Put(mapping, strconv.Itoa(int(shard)), nil).Item}
	r, err := ownstore.Store(s).Call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_Get{Get: get}}, ownstore.CodeNoTable)
	if len(r.GetItems()) == 0 {
		return nil, err
	}
	it, c := ownstore.Item{Item: new(pb.Item)}, new(pb.MappingCheckpoint)
	if err := proto.Unmarshal(r.Items[0], it.Item); err != nil {
		return nil, err
	}
	return c, proto.Unmarshal([]byte(it.Get("value")), c)
}

// Save writes checkpoints, each with a higher version than the stored one. It fails with ownstore.ErrLost unless the
// assignment has this epoch (E3). After an error, some may be written, and the caller may repeat the call.
func (s Store) Save(ctx context.Context, mapping, epoch string, all ...*pb.MappingCheckpoint) error {
	// One write of each transaction is the check of the assignment.
	for some := range slices.Chunk(all, ownstore.MaxWrites-1) {
		writes := []*pb.WriteItem{assignments.Holds(mapping, epoch)}
		for _, c := range some {
			encoded, err := proto.Marshal(c)
			if err != nil {
				return err
			}
			writes = append(writes, ownstore.PutVersion(mapping, strconv.Itoa(int(c.Shard)), c.Version, encoded))
		}
		if err := ownstore.Store(s).Write(ctx, writes...); err != nil {
			return err
		}
	}
	return nil
}

// Summary sums up the checkpoints of a mapping.
type Summary struct {
	Totals *pb.MappingTotals
	// Error is the newest failure of a shard that still fails, or else the newest of all. It is nil if there was none.
	Error         *pb.ChannelError
	FailingShards int
}

// Summary returns the sums over all shards.
func (all Shards) Summary() Summary {
	s := Summary{Totals: &pb.MappingTotals{}}
	for _, c := range all {
		s.Totals.Handled += c.Totals.GetHandled()
		s.Totals.Filtered += c.Totals.GetFiltered()
		s.Totals.Discarded += c.Totals.GetDiscarded()
		s.Totals.Expired += c.Totals.GetExpired()
		// Failures counts consecutive failures, so it is 0 once the shard works again.
		fails := min(1, c.Error.GetFailures())
		s.FailingShards += int(fails)
		if cmp.Or(cmp.Compare(fails, min(1, s.Error.GetFailures())), cmp.Compare(c.Error.GetAtMs(), s.Error.GetAtMs())) > 0 {
			s.Error = c.Error
		}
	}
	return s
}
