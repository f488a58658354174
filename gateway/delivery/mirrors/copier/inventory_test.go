package copier

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/simworld"
)

// following returns after the standby charge has followed its counterpart to offset 6 of 10.
func following(t *testing.T, test func(*sites)) {
	inSites(t, func(s *sites) {
		s.step(round, func() {
			s.fill(0, 10)
			s.counterpartAt(6)
			s.addStandby("charge")
		})
		s.expectStarts("the first position", 6)
		test(s)
	})
}

func TestStandbyFollowsItsCounterpart(t *testing.T) {
	following(t, func(s *sites) {
		s.count("propose")
		idleMs := nowMs()
		s.step(round, func() {})
		if standby := s.shown().Standbys[0]; s.count("propose") > 0 || standby.FollowedMs < idleMs || standby.Counterpart != mirrorcheck.CounterpartFound {
			t.Errorf("an unchanged position must cost no command, and must count as followed: %+v", standby)
		}
		s.step(round, func() { s.counterpartAt(2) })
		s.expectStarts("a rewind", 2)
		s.step(round, func() { s.counterpartAt(50) })
		s.expectStarts("a position beyond the copy", 10)
		s.step(round, func() {
			s.counterpartAt(3)
			lower := s.inventory.Deliveries
			s.counterpartAt(8)
			s.inventory.Deliveries = append(lower, s.inventory.Deliveries...)
		})
		s.expectStarts("two counterparts", 3)
		s.expectTroubles()
	})
}

func TestStandbyFollowsThroughAReshard(t *testing.T) {
	following(t, func(s *sites) {
		s.step(2*round, func() {
			s.split()
			s.fill(1, 5)
			s.fill(2, 5)
		})
		s.expectStarts("shards that are newer than the inventory", 6, 0, 0)
		s.step(round, func() { s.counterpartAt(9, 4, 1) })
		s.expectStarts("an unfinished parent", 9, 0, 0)
		s.step(round, func() { s.counterpartAt(10, 4, 1) })
		s.expectStarts("a finished parent", 10, 4, 1)
		s.count(stream.ShardName(0))

		s.step(round, func() { s.counterpartAt(10, unreadable, 3) })
		s.expectStarts("an unknown position", 10, 4, 3)
		if n := s.count(stream.ShardName(0)); n > 0 {
			t.Errorf("%d searches for an unchanged position in a closed shard", n)
		}
		followedMs := s.shown().Standbys[0].FollowedMs
		s.step(time.Minute, func() {})
		if standby := s.shown().Standbys[0]; standby.FollowedMs != followedMs || !strings.Contains(standby.Error, stream.ShardName(1)) {
			t.Errorf("a standby with an unknown position counts as followed: %+v", standby)
		}
		s.expectTroubles(lag.Stalled)

		s.step(round, func() { s.counterpartAt(0, unreadable, 3) })
		s.expectStarts("a rewound parent", 0, 0, 0)
		s.step(round, func() { s.counterpartAt(expired, 2, 3) })
		s.expectStarts("a parent that has expired at the source", 10, 2, 3)
		s.expectTroubles()
	})
}

func TestStandbyKeepsItsPositionIfTheNewOneIsNotTrustworthy(t *testing.T) {
	for want, change := range map[string]func(*sites){
		"a new stream":       func(s *sites) { s.inventory.CreatedMs += 1000 },
		"this mirror itself": func(s *sites) { s.inventory.MirrorID = mirrorID },
		"was recovered":      func(s *sites) { s.inventory.RecoveryAgeMs, s.source.downUntilMs = new(int64(0)), nowMs()+3600_000 },
		"cannot move":        func(s *sites) { s.refuses = true },
		"may not see":        func(s *sites) { s.inventory.Deliveries, s.inventory.Hidden = nil, []string{metadata.KindMapping} },
		"has no mapping":     func(s *sites) { s.inventory.Deliveries = nil },
		"does not report":    func(s *sites) { s.inventoryErr = source.ErrNoInventory },
	} {
		t.Run(want, func(t *testing.T) {
			following(t, func(s *sites) {
				changedMs := nowMs()
				s.step(2*time.Minute, func() {
					s.counterpartAt(9)
					change(s)
				})
				s.expectStarts(want, 6)
				m := s.shown()
				if standby := m.Standbys[0]; standby.FollowedMs > changedMs || !strings.Contains(standby.Error, want) || len(m.Troubles) != 1 {
					t.Errorf("got %+v with the troubles %v", standby, m.Troubles)
				}
			})
		})
	}
}

func TestStaleCopierMovesNoStandby(t *testing.T) {
	following(t, func(s *sites) {
		s.step(round, func() {
			s.counterpartAt(9)
			s.storeIsDown = true
		})
		s.expectStarts("a copier that can't confirm its assignment", 6)
		s.step(time.Minute, func() {
			s.counterpartAt(6)
			s.storeIsDown = false
		})
		s.count("propose")
		s.step(time.Minute, func() {
			s.counterpartAt(9)
			s.onInventory = func() {
				s.Do(func() { s.counterpartAt(6) })
				time.Sleep(maxPositionAge + time.Second)
			}
		})
		if s.count("propose") > 0 {
			t.Error("a late response has undone a rewind")
		}
	})
}

func TestFollowedTimeIsNoLaterThanTheCopy(t *testing.T) {
	following(t, func(s *sites) {
		downMs := nowMs()
		s.step(round, func() {
			s.source.downUntilMs = nowMs() + 3600_000
			s.fill(0, 20)
			s.counterpartAt(20)
		})
		s.expectStarts("a copy that lags", 10)
		if followedMs := s.shown().Standbys[0].FollowedMs; followedMs > downMs {
			t.Errorf("a standby that waits for the copy counts as followed %d ms after the copy stopped", followedMs-downMs)
		}
	})
}

func (s *sites) expectMissing(want, wantUnknown string) {
	s.T.Helper()
	m := s.shown()
	var got []string
	for _, lack := range m.Lacks {
		got = append(got, lack.Title())
	}
	if strings.Join(got, ", ") != want || !strings.HasSuffix(m.LacksUnknown, wantUnknown) || (wantUnknown == "") != (m.LacksUnknown == "") {
		s.T.Errorf("the mirror lacks %q, and %q is unknown; want %q and %q", got, m.LacksUnknown, want, wantUnknown)
	}
}

func TestMissingResourcesOfAMirror(t *testing.T) {
	inSites(t, func(s *sites) {
		s.step(round, func() {
			s.counterpartAt(0)
			s.inventory.Deliveries = append(s.inventory.Deliveries, source.Delivery{Kind: metadata.KindQueue, Name: "charge"})
			s.inventory.LeaseTables = []string{leaseTable, "audit", "shared"}
			s.inventory.FanOutConsumers, s.inventory.HasPolicy = []string{"reader"}, true
		})
		s.expectMissing("policy, mapping charge, queue charge, lease table audit, lease table shared, fan-out consumer reader", "")
		s.expectTroubles()
		s.step(round, func() {
			s.addStandby("charge")
			s.addMirror("other", &pb.Mirror{Tables: []string{"shared"}})
			s.trackRoleStreams()
			s.inventory.Hidden, s.inventory.AmbiguousTables = []string{metadata.KindChannel}, []string{"twin"}
		})
		const remaining = "policy, queue charge, lease table audit, fan-out consumer reader"
		s.expectMissing(remaining, ": channel, lease table")
		s.expectTroubles(lag.Incomplete)
		s.step(round, func() { s.inventoryErr = errors.New("no response") })
		s.expectMissing(remaining, "no response")
	})
}

func TestSharedTableIsNotMissingAfterItsMirrorsPromotion(t *testing.T) {
	inSites(t, func(s *sites) {
		var promoted, deleted uint64
		s.step(round, func() {
			s.inventory.LeaseTables = []string{leaseTable, "released", "gone"}
			promoted = s.addMirror("promoted", &pb.Mirror{Tables: []string{"released"}})
			deleted = s.addMirror("deleted", &pb.Mirror{Tables: []string{"gone"}})
		})
		s.expectMissing("", "")
		s.step(round, func() {
			s.Must(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: promoted, Promote: true}}})
			s.Must(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{StreamId: deleted}}})
		})
		s.expectMissing("lease table gone", "")
		s.step(round, func() { s.inventoryErr = errors.New("no response") })
		s.step(round, func() { s.inventoryErr, s.inventory.LeaseTables = nil, nil })
		s.step(round, func() { s.inventory.LeaseTables = []string{leaseTable, "released"} })
		s.expectMissing("", "")
	})
}

func TestSourceWithoutInventoryGetsFewCalls(t *testing.T) {
	inSites(t, func(s *sites) {
		s.step(time.Second, func() {}) // the first comparison would race with the next step
		s.count("inventory")
		s.step(4*time.Minute, func() { s.inventoryErr, s.policyErr = source.ErrNoInventory, errors.New("denied") })
		s.expectMissing("", strings.Join(mirrorcheck.MissingKinds(), ", "))
		if inventories, listings := s.count("inventory"), s.count("public"); inventories != 1 || listings != 0 {
			t.Errorf("%d requests for the inventory, and %d listings", inventories, listings)
		}
		s.step(4*time.Minute, s.trackRoleStreams)
		s.expectMissing("fan-out consumer reader", ": mapping, queue, channel, lease table, policy")
		if inventories, listings := s.count("inventory"), s.count("public"); inventories != 1 || listings != 1 {
			t.Errorf("%d requests for the inventory, and %d listings", inventories, listings)
		}
		s.step(3*time.Minute, func() { s.inventoryErr = nil })
		s.expectMissing("", "")

		s.count("inventory")
		s.step(5*time.Minute, func() { s.inventoryErr = source.ErrInventoryDenied })
		s.expectTroubles(lag.Incomplete)
		if n := s.count("inventory"); n > 6 {
			t.Errorf("%d denied calls in 5 minutes", n)
		}
	})
}

// addMirror creates a mirror that no gateway copies.
func (s *sites) addMirror(name string, m *pb.Mirror) uint64 {
	m.Id, m.PollMs = name, 1000
	return s.addStream(name, &pb.NewMirror{Mirror: m, SourceCreatedMs: s.source.createdMs, Shards: s.first})
}

func (s *sites) addStream(name string, mirror *pb.NewMirror) uint64 {
	create := &pb.CreateStream{Name: name, ShardCount: 1, Placement: simworld.Placement(1), RetentionHours: 24, NewMirror: mirror}
	id := s.Must(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: create}}).StreamId
	replica := &pb.ReplicaRef{StreamId: id, ReplicaId: s.State.Shard(id, 0).Replicas[0].Id}
	s.Must(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{NodeId: "n", Incarnation: 1, Replicas: []*pb.ReplicaRef{replica}}}})
	s.Must(&pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: id}}})
	return id
}

func TestCoverageOfARole(t *testing.T) {
	inSites(t, func(s *sites) {
		expect := func(wantError string, want ...string) {
			t.Helper()
			if c := s.shown().Coverage; c == nil || !slices.Equal(c.Streams, want) || int(c.Count) != len(want) || c.Error != wantError {
				t.Errorf("got the coverage %+v, want %q and the error %q", c, want, wantError)
			}
		}
		s.step(round, func() { s.streams = []string{"elsewhere", "local", "new", "promoted", "renamed"} })
		if s.shown().Coverage != nil || s.count("streams") > 0 {
			t.Error("a mirror that does not cover its role lists the streams")
		}
		var second uint64
		s.step(150*time.Second, func() {
			s.trackRoleStreams()
			second = s.addMirror("copy", &pb.Mirror{Source: "arn:aws:kinesis:eu-west-1:111122223333:stream/renamed", CoversRole: true})
			s.addMirror("elsewhere", &pb.Mirror{Source: "elsewhere", RoleArn: "another role"})
			s.addStream("local", nil)
			promoted := s.addMirror("promoted", &pb.Mirror{Source: "promoted"})
			s.Must(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: promoted, Promote: true}}})
		})
		expect("", "elsewhere", "local", "new")
		s.expectTroubles(lag.Unprotected)
		if n := s.count("streams"); n != 3 {
			t.Errorf("%d listings in 150 s", n)
		}
		if (&mirror{id: second, stored: &pb.Mirror{}}).reportsCoverage(s.gateway.Load()) {
			t.Error("two mirrors report the coverage of one role")
		}

		s.step(time.Minute+round, func() {
			s.Must(&pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: "promoted", Fenced: true}}})
			s.addMirror("new", &pb.Mirror{Source: "new"})
			s.streamsErr = errors.New("denied")
		})
		expect("denied", "elsewhere", "local", "promoted")

		s.step(time.Minute+round, func() { // the source's stream local is a mirror of this site's stream
			s.inventory.MirrorID, s.inventory.CreatedMs = "far", s.View.StreamByName("local").CreatedMs
			s.streams, s.streamsErr = []string{"local", "new"}, nil
		})
		expect("")
	})
}

func TestStandbyStaysIfItsCounterpartIsAmongDeletedRecords(t *testing.T) {
	following(t, func(s *sites) {
		s.step(round, func() {
			s.counterpartAt(6)
			s.inventory.Deliveries[0].Positions[0].After = stream.StartSequence(0, s.source.shard(0).CreatedS).String()
		})
		s.expectStarts("a position without a sequence number", 6)
		s.step(round, func() { s.counterpartAt(0) })
		s.expectStarts("a rewind to the start", 0)
	})
}
