// Package mappingstate keeps the assignments and the checkpoints of event source mappings in the lease store.
//
// All mappings share two tables. In one, the hash key is a mapping's id, with a checkpoint for each shard. The
// other has each mapping's assignment and each gateway's beat. So one query shows who works on what, one write renews
// all assignments of a gateway, and too many checkpoints can't keep a gateway from its beat.
//
// Mirrors use the same assignments, under their ids (mirrors.go).
package mappingstate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// Prefix begins the tables' names. DynamoDB's API refuses such names, so clients can't reach them.
	Prefix = leasestore.OwnPrefix + "mappings:"
	// BeatLife is how long a gateway's assignments outlast its last beat.
	BeatLife = 10 * time.Second
	// sweepAge is how long an item may exist before every broker's metadata certainly has its mapping.
	sweepAge = 10 * time.Minute

	assignmentsGroup = "claims"
	beatPrefix       = "gateway/"
)

// ErrLost means that the assignment has another epoch than the caller thinks (E3).
var ErrLost = errors.New("somebody else has claimed the mapping")

// Store calls the lease store's leader. It may repeat each request of this package. It returns an error only
// if it has no answer from the store. If the store does not exist, it answers as an empty one.
type Store func(context.Context, *pb.LeaseRequest) (*pb.LeaseResponse, error)

// Create creates the tables, unless they exist. Until then, reads find nothing, and writes fail.
func (s Store) Create(ctx context.Context) error {
	key := []*pb.KeyPart{{Name: "group", Type: pb.Value_TYPE_S}, {Name: "name", Type: pb.Value_TYPE_S}}
	for _, name := range []string{tableOf(""), tableOf(assignmentsGroup)} {
		if _, err := s.call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_CreateTable{CreateTable: &pb.Table{Name: name, Key: key}}}, "ResourceInUseException"); err != nil {
			return err
		}
	}
	return nil
}

// Shards has the checkpoints of a mapping, by shard.
type Shards map[uint32]*pb.MappingCheckpoint

// Load returns the checkpoints of a mapping, by its id. Without an id, it returns those of all mappings.
func (s Store) Load(ctx context.Context, mapping string) (map[string]Shards, error) {
	items, err := s.read(ctx, mapping)
	all := make(map[string]Shards)
	for _, it := range items {
		id, c := it.get("group"), new(pb.MappingCheckpoint)
		if err := proto.Unmarshal([]byte(it.get("value")), c); err != nil {
			return nil, err
		}
		if all[id] == nil {
			all[id] = make(Shards)
		}
		all[id][c.Shard], c.WrittenMs = c, it.writtenMs
	}
	return all, err
}

// LoadShard returns one checkpoint, without the time of its write, or nil.
func (s Store) LoadShard(ctx context.Context, mapping string, shard uint32) (*pb.MappingCheckpoint, error) {
	get := &pb.GetItem{Table: tableOf(mapping), Key: put(mapping, strconv.Itoa(int(shard)), nil).Item}
	r, err := s.call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_Get{Get: get}}, codeNoTable)
	if len(r.GetItems()) == 0 {
		return nil, err
	}
	it, c := item{Item: new(pb.Item)}, new(pb.MappingCheckpoint)
	if err := proto.Unmarshal(r.Items[0], it.Item); err != nil {
		return nil, err
	}
	return c, proto.Unmarshal([]byte(it.get("value")), c)
}

// Save writes checkpoints, each with the version after the stored one. It fails with ErrLost unless the
// assignment has this epoch (E3). After an error, some may be written, and the caller may repeat the call.
func (s Store) Save(ctx context.Context, mapping, epoch string, all ...*pb.MappingCheckpoint) error {
	for some := range slices.Chunk(all, writesAtOnce-1) {
		writes := []*pb.WriteItem{holds(mapping, epoch)}
		for _, c := range some {
			encoded, err := proto.Marshal(c)
			if err != nil {
				return err
			}
			writes = append(writes, putVersion(mapping, strconv.Itoa(int(c.Shard)), c.Version, encoded))
		}
		if err := s.write(ctx, writes...); err != nil {
			return err
		}
	}
	return nil
}

// putVersion returns a write that fails if the stored value has a higher version.
func putVersion(group, name string, number uint64, value []byte) *pb.WriteItem {
	version := attribute("version", pb.Value_TYPE_N, strconv.FormatUint(number, 10))
	notOlder := or(absent("version"), compare(pb.Expression_KIND_LE, version))
	return put(group, name, notOlder, attribute("value", pb.Value_TYPE_B, string(value)), version)
}

// holds returns the part of a transaction that fails unless an assignment has this epoch.
func holds(mapping, epoch string) *pb.WriteItem {
	w := put(assignmentsGroup, mapping, hasEpoch(epoch))
	w.Kind = pb.WriteItem_KIND_CHECK
	return w
}

// Sweep deletes old beats, and the old items that nobody needs. needed is asked about each checkpoint, and
// with the shard -1 about each assignment and each mirror's status.
func (s Store) Sweep(ctx context.Context, needed func(mapping string, shard int) bool) error {
	items, err := s.read(ctx, "")
	assignments, errAssignments := s.read(ctx, assignmentsGroup)
	mirrors, errMirrors := s.read(ctx, mirrorsGroup)
	err = cmp.Or(err, errAssignments, errMirrors)
	var writes []*pb.WriteItem
	for _, it := range slices.Concat(items, assignments, mirrors) {
		group, name := it.get("group"), it.get("name")
		mapping, shard := name, -1
		if group != assignmentsGroup && group != mirrorsGroup {
			mapping = group
			shard, _ = strconv.Atoi(name)
		}
		if _, running := it.notice(); !running && it.age > sweepAge && (strings.HasPrefix(name, beatPrefix) || !needed(mapping, shard)) {
			writes = append(writes, remove(group, name))
		}
	}
	for some := range slices.Chunk(writes, writesAtOnce) {
		err = cmp.Or(err, s.write(ctx, some...))
	}
	return err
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
		fails := min(1, c.Error.GetFailures())
		s.FailingShards += int(fails)
		if cmp.Or(cmp.Compare(fails, min(1, s.Error.GetFailures())), cmp.Compare(c.Error.GetAtMs(), s.Error.GetAtMs())) > 0 {
			s.Error = c.Error
		}
	}
	return s
}
