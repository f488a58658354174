package copier

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// sites is a world without faults whose source has one shard and an inventory. A test changes it only in step,
// and its fields need the world's lock.
type sites struct {
	*world
	gateway *process

	inventory    source.Inventory
	inventoryErr error
	onInventory  func() // runs once, after the source has made a response
	streams      []string
	streamsErr   error
	policyErr    error
	refuses      bool // the metadata takes no positions
	storeIsDown  bool
	calls        map[string]int
}

func inSites(t *testing.T, test func(*sites)) {
	synctest.Test(t, func(t *testing.T) {
		s := &sites{world: newWorld(t, 1), calls: map[string]int{}}
		r := s.source
		r.dense, r.renews, r.quirks, r.skewMs, r.shards, r.next = true, false, 0, 0, nil, 0
		r.add(stream.UniformRanges(1)[0])
		s.createMirror(0, 1000)
		s.inventory.CreatedMs = r.createdMs
		p := &process{w: s.world, Process: s.NewProcess(40, 5)}
		s.gateway = p
		p.launch(Config{
			Name: "g", Log: slog.New(slog.DiscardHandler), NowMs: nowMs, Metadata: p, Propose: s.propose, Store: s.lease, Last: p.last, Append: p.append,
			Source: func(m *pb.Mirror) (Source, error) {
				if m.Id != mirrorID {
					return nil, errors.New("the test copies one mirror")
				}
				return p, nil
			},
			Inventory: &InventoryConfig{
				Open: func(string, string) (InventorySource, error) { return s, nil }, Streams: s.listStreams, OffsetAfter: s.offsetAfter,
			},
		})
		test(s)
	})
}

// step makes a change, and lets time pass.
func (s *sites) step(d time.Duration, change func()) {
	s.Do(change)
	for range d / tick {
		s.after(tick, s.control)
	}
}

// round is enough for one comparison and a save of its result.
const round = 16 * time.Second

func (s *sites) propose(_ context.Context, c *pb.Command) (*pb.CommandResult, error) {
	s.Lock()
	defer s.Unlock()
	if c.GetFollowSource().GetStandbys() == nil {
		return s.commit(c), nil
	}
	if s.refuses {
		return nil, errors.New("node n has no quorum")
	}
	s.calls["propose"]++
	return s.Apply(c), nil
}

func (s *sites) lease(_ context.Context, r *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	s.Lock()
	defer s.Unlock()
	if s.storeIsDown {
		return nil, errors.New("the lease store is down")
	}
	return s.execute(r), nil
}

func (s *sites) Inventory(context.Context) (source.Inventory, error) {
	s.Lock()
	inventory, err, then := s.inventory, s.inventoryErr, s.onInventory
	s.onInventory = nil
	s.calls["inventory"]++
	s.Unlock()
	if then != nil {
		then()
	}
	return inventory, err
}

func (s *sites) PublicInventory(context.Context) source.Inventory {
	s.Lock()
	defer s.Unlock()
	s.calls["public"]++
	hidden := slices.DeleteFunc(mirrorcheck.MissingKinds(), func(kind string) bool {
		return kind == mirrorcheck.MissingFanOut || kind == mirrorcheck.MissingPolicy && s.policyErr == nil
	})
	return source.Inventory{FanOutConsumers: []string{"reader"}, HasPolicy: s.policyErr == nil, Hidden: hidden}
}

func (s *sites) listStreams(context.Context, string) ([]string, error) {
	s.Lock()
	defer s.Unlock()
	s.calls["streams"]++
	return slices.Clone(s.streams), s.streamsErr
}

func (s *sites) offsetAfter(_ context.Context, id stream.ShardID, number string) (uint64, error) {
	s.Lock()
	defer s.Unlock()
	s.calls[stream.ShardName(id.Number)]++
	n, err := stream.ParseSequence(number)
	return min(n.Counter, uint64(len(s.Logs[id.Number].Records))), err
}

// fill writes records into a shard of the source until it has n.
func (s *sites) fill(shard uint32, n int) {
	r := s.source
	for sh := r.shard(shard); len(sh.records) < n; {
		rec := &record{writtenMs: nowMs(), raisedMs: nowMs(), Record: source.Record{
			Number: stream.RecordSequence(shard, sh.CreatedS, stream.Offset(len(sh.records)), nowMs()/1000), ArrivalMs: nowMs(), Key: []byte("k"),
		}}
		if len(sh.records) > 0 {
			rec.previous = sh.records[len(sh.records)-1]
		}
		sh.records, r.written[rec.Number], r.lastPutMs = append(sh.records, rec), rec, nowMs()
	}
}

// split closes the source's shard 0, and opens the shards 1 and 2.
func (s *sites) split() {
	for _, keys := range stream.UniformRanges(2) {
		s.source.add(keys, s.source.shard(0))
	}
}

// addStandby creates a standby mapping, whose id is its function's name.
func (s *sites) addStandby(function string) {
	mapping := &pb.Mapping{Id: function, Version: 1, Standby: true, Settings: &pb.MappingSettings{Function: function}}
	s.Must(&pb.Command{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: s.ID, Mapping: mapping}}})
}

// These are special offsets for counterpartAt.
const unreadable, expired = -1, -2

// counterpartAt gives the source one mapping, charge, with an offset for each shard.
func (s *sites) counterpartAt(offsets ...int) {
	d := source.Delivery{Kind: metadata.KindMapping, Name: "charge"}
	for shard, offset := range offsets {
		p := source.ShardPosition{Shard: uint32(shard), Unknown: offset == unreadable}
		if offset >= 0 {
			p.After = stream.ContinuationSequence(p.Shard, s.source.shard(p.Shard).CreatedS, stream.Offset(offset), 0).String()
		}
		if offset != expired {
			d.Positions = append(d.Positions, p)
		}
	}
	s.inventory.Deliveries = []source.Delivery{d}
}

func (s *sites) trackRoleStreams() {
	update := &pb.MirrorUpdate{CoversRole: proto.Bool(true)}
	s.Must(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: s.ID, Update: update}}})
}

// shown takes the world's lock, as do the methods below.
func (s *sites) shown() *mirrorcheck.Mirror {
	s.Lock()
	defer s.Unlock()
	v := s.View.Stream(s.ID)
	return mirrorcheck.MirrorWithStandbys(v, s.View.Deliveries(v), s.saved(), nil, nowMs())
}

func (s *sites) count(call string) (n int) {
	s.Do(func() { n, s.calls[call] = s.calls[call], 0 })
	return n
}

// expectStarts checks the offsets of the standby charge, by shard.
func (s *sites) expectStarts(why string, want ...uint64) {
	s.T.Helper()
	s.Lock()
	defer s.Unlock()
	var got []uint64
	for _, sh := range s.State.Shards(s.ID) {
		got = append(got, metadata.MappingByID(s.stream(), "charge").Starts[sh.Number].GetOffset())
	}
	if !slices.Equal(got, want) {
		s.T.Errorf("%s: the standby begins at %v, want %v", why, got, want)
	}
}

func (s *sites) expectTroubles(want ...lag.Reason) {
	s.T.Helper()
	m := s.shown()
	if !slices.EqualFunc(m.Troubles, want, func(t lag.Trouble, reason lag.Reason) bool { return t.Reason == reason }) {
		s.T.Errorf("got the troubles %v, want %v", m.Troubles, want)
	}
}
