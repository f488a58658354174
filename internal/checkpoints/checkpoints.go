// Package checkpoints keeps the claims and the checkpoints of event source mappings in the lease store.
//
// All mappings share two tables. In one, the hash key is a mapping's id, with a checkpoint for each shard. The
// other has each mapping's claim and each gateway's beat. So one query shows who works on what, one write renews
// all claims of a gateway, and too many checkpoints can't keep a gateway from its beat.
package checkpoints

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

const (
	// Prefix begins the tables' names. DynamoDB's API refuses such names, so clients can't reach them.
	Prefix = "shardstream:mappings:"
	// BeatLife is how long a gateway's claims outlast its last beat.
	BeatLife = 10 * time.Second
	// sweepAge is how long an item may exist before every broker's metadata certainly has its mapping.
	sweepAge = 10 * time.Minute

	claimsGroup = "claims"
	beatPrefix  = "gateway/"
)

// ErrLost means that the claim has another epoch than the caller thinks (E3).
var ErrLost = errors.New("somebody else has claimed the mapping")

// Store calls the lease store's leader. It may repeat each request of this package. It returns an error only
// if it has no answer from the store. If the store does not exist, it answers as an empty one.
type Store func(context.Context, *pb.LeaseRequest) (*pb.LeaseResponse, error)

// Create creates the tables, unless they exist. Until then, reads find nothing, and writes fail.
func (s Store) Create(ctx context.Context) error {
	key := []*pb.KeyPart{{Name: "group", Type: pb.Value_TYPE_S}, {Name: "name", Type: pb.Value_TYPE_S}}
	for _, name := range []string{tableOf(""), tableOf(claimsGroup)} {
		if _, err := s.call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_CreateTable{CreateTable: &pb.Table{Name: name, Key: key}}}, "ResourceInUseException"); err != nil {
			return err
		}
	}
	return nil
}

// Beat renews all claims of a gateway.
func (s Store) Beat(ctx context.Context, gateway string) error {
	return s.write(ctx, put(claimsGroup, beatPrefix+gateway, nil, text("value", rand.Text())))
}

// Leave frees all claims of a gateway.
func (s Store) Leave(ctx context.Context, gateway string) error {
	return s.write(ctx, remove(claimsGroup, beatPrefix+gateway))
}

// Claim is the right to write a mapping's checkpoints. The zero value stands for a mapping that never had one.
type Claim struct {
	Epoch string // random, because a recovery of the store could make a counter repeat
	Owner string // a gateway that has a beat; empty if the claim is free
}

// Claims returns the claims by mapping.
func (s Store) Claims(ctx context.Context) (map[string]Claim, error) {
	items, err := s.read(ctx, claimsGroup)
	claims, alive := make(map[string]Claim), make(map[string]bool)
	for _, it := range items {
		if gateway, isBeat := strings.CutPrefix(it.get("name"), beatPrefix); isBeat {
			alive[gateway] = it.age < BeatLife
		}
	}
	for _, it := range items {
		if c := (Claim{it.get("epoch"), it.get("value")}); c.Epoch != "" {
			if !alive[c.Owner] {
				c.Owner = ""
			}
			claims[it.get("name")] = c
		}
	}
	return claims, err
}

// Take sets the owner of a mapping's claim, with a new epoch. It fails with ErrLost unless the claim still has the
// previous epoch. With an empty owner, any gateway may take the claim again at once.
func (s Store) Take(ctx context.Context, mapping, previous, owner string) (epoch string, err error) {
	epoch = rand.Text()
	was := compare(pb.Expression_KIND_EQ, text("epoch", previous))
	if previous == "" {
		was = absent("epoch")
	}
	unchanged := or(was, compare(pb.Expression_KIND_EQ, text("epoch", epoch)))
	return epoch, s.write(ctx, put(claimsGroup, mapping, unchanged, text("epoch", epoch), text("value", owner)))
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

// Save writes checkpoints, each with the version after the stored one. It fails with ErrLost unless the
// claim has this epoch (E3). After an error, some may be written, and the caller may repeat the call.
func (s Store) Save(ctx context.Context, mapping, epoch string, all ...*pb.MappingCheckpoint) error {
	for some := range slices.Chunk(all, writesAtOnce-1) {
		holds := put(claimsGroup, mapping, compare(pb.Expression_KIND_EQ, text("epoch", epoch)))
		holds.Kind = pb.WriteItem_KIND_CHECK
		writes := []*pb.WriteItem{holds}
		for _, c := range some {
			encoded, err := proto.Marshal(c)
			if err != nil {
				return err
			}
			version := attribute("version", pb.Value_TYPE_N, strconv.FormatUint(c.Version, 10))
			notOlder := or(absent("version"), compare(pb.Expression_KIND_LE, version))
			writes = append(writes, put(mapping, strconv.Itoa(int(c.Shard)), notOlder, attribute("value", pb.Value_TYPE_B, string(encoded)), version))
		}
		if err := s.write(ctx, writes...); err != nil {
			return err
		}
	}
	return nil
}

// Sweep deletes old beats, and the old items that nobody needs. needed is asked about each checkpoint, and
// with the shard -1 about each claim.
func (s Store) Sweep(ctx context.Context, needed func(mapping string, shard int) bool) error {
	items, err := s.read(ctx, "")
	claims, errClaims := s.read(ctx, claimsGroup)
	err = cmp.Or(err, errClaims)
	var writes []*pb.WriteItem
	for _, it := range append(items, claims...) {
		group, name := it.get("group"), it.get("name")
		mapping, shard := name, -1
		if group != claimsGroup {
			mapping = group
			shard, _ = strconv.Atoi(name)
		}
		if it.age > sweepAge && (strings.HasPrefix(name, beatPrefix) || !needed(mapping, shard)) {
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
