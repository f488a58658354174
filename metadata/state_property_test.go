package metadata

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

// drawCommand returns a random command that is often, but not always, valid for
// s.
func drawCommand(t *rapid.T, s *State) *pb.Command {
	node := rapid.SampledFrom([]string{"a", "b", "c", "d"})
	name := rapid.SampledFrom([]string{"s", "t", "u", "v"})
	id := rapid.Custom(func(t *rapid.T) uint64 {
		if st := s.StreamByName(name.Draw(t, "name")); st != nil {
			return st.GetId()
		}
		return rapid.Uint64Range(0, 9).Draw(t, "id")
	})
	refs := func(node string) []*pb.ReplicaRef {
		w := &world{s: s}
		all := w.refs(id.Draw(t, "of"), node)
		keep := rapid.IntRange(0, len(all)).Draw(t, "keep")
		return all[:keep]
	}
	incarnation := func(node string) uint64 {
		if rapid.IntRange(0, 9).Draw(t, "stale") == 0 {
			return 0
		}
		return s.Broker(node).GetIncarnation()
	}
	var c *pb.Command
	switch rapid.IntRange(0, 61).Draw(t, "op") {
	case 52, 53, 54, 55, 56, 57, 58, 59, 60, 61:
		c = drawChannel(t, s, id.Draw(t, "id"))
	case 44, 45, 46, 47, 48, 49, 50, 51:
		c = drawDeletion(t, s, name.Draw(t, "name"), id.Draw(t, "id"))
	case 38, 39, 40, 41, 42, 43:
		c = drawSetting(t, s, id.Draw(t, "id"))
	case 28, 29, 30, 31, 32, 33, 34, 35, 36, 37:
		c = drawReshard(t, s, node.Draw(t, "node"), id.Draw(t, "id"))
	case 0:
		c = initCmd(&pb.Limits{Shards: 12, OnDemandStreams: 2})
	case 1:
		n := node.Draw(t, "node")
		disk := rapid.SampledFrom([]string{"d1", "d1", "d1", "d2"}).Draw(t, "disk")
		c = rejoin(n, disk, incarnation(n))
		c.GetRegisterBroker().JournalFrame = rapid.Uint64Range(0, 3).Draw(t, "journal")
	case 2, 3, 4:
		nodes := rapid.SliceOfNDistinct(node, 1, 3, rapid.ID[string]).Draw(t, "nodes")
		c = create(name.Draw(t, "name"), rapid.IntRange(1, 5).Draw(t, "shards"), nodes...)
		c.GetCreateStream().Mode = pb.StreamMode(rapid.IntRange(0, 2).Draw(t, "mode"))
	case 5, 6:
		n := node.Draw(t, "node")
		c = created(n, incarnation(n), refs(n)...)
	case 7, 8:
		c = activate(id.Draw(t, "id"))
	case 9:
		c = deleteName(name.Draw(t, "name"), rapid.Int64Range(0, 100).Draw(t, "after"))
	case 10:
		c = remove(id.Draw(t, "id"))
	case 11:
		c = retention(id.Draw(t, "id"), rapid.Uint32Range(20, 60).Draw(t, "hours"), rapid.Bool().Draw(t, "up"))
	case 12:
		c = tag(id.Draw(t, "id"), 3, rapid.SampledFrom([]string{"x", "y", "z", "w"}).Draw(t, "key"))
		if rapid.Bool().Draw(t, "untag") {
			c = untag(id.Draw(t, "id"), "x", "y")
		}
	case 13:
		n := node.Draw(t, "node")
		c = suspect(n, incarnation(n), refs(n)...)
	case 14:
		var lost []*pb.LostRange
		for _, ref := range refs(node.Draw(t, "node")) {
			lost = append(lost, &pb.LostRange{Replica: ref, Start: 1, End: rapid.Uint64Range(0, 3).Draw(t, "end")})
		}
		c = acceptLoss(lost...)
	default:
		c = drawClusterCommand(t, s, node.Draw(t, "node"), id.Draw(t, "id"), incarnation)
	}
	c.TimeMs = rapid.Int64Range(0, 200).Draw(t, "time")
	if c.GetExpireShards() != nil && rapid.Bool().Draw(t, "long after") {
		c.TimeMs = s.now() + 70*3_600_000
	}
	return c
}

func encode(t testkit.T, s *State) []byte {
	var buf bytes.Buffer
	must(t, s.WriteSnapshot(&buf))
	return buf.Bytes()
}

// decode reads a snapshot, and checks that the state encodes to the same bytes.
func decode(t rapid.TB, data []byte) *State {
	t.Helper()
	s, err := ReadSnapshot(bytes.NewReader(data))
	if err != nil || !bytes.Equal(encode(t, s), data) {
		t.Fatalf("the snapshot does not survive a round trip: %v", err)
	}
	return s
}

func TestStateProperties(tb *testing.T) {
	rapid.Check(tb, func(t *rapid.T) {
		s, _ := NewState().Apply(1, initCmd(&pb.Limits{Shards: 12, OnDemandStreams: 2}))
		level := rapid.SampledFrom([]uint32{FeatureIncarnation, FeatureSwapCorrupt}).Draw(t, "feature level")
		for i, node := range []string{"a", "b", "c", "d"} {
			c := rejoin(node, "d1", 0)
			c.GetRegisterBroker().Broker.FeatureLevel = level
			s, _ = s.Apply(uint64(2+i), c)
		}
		if rapid.Bool().Draw(t, "begun") { // start with ACTIVE streams, which random commands rarely produce
			w := &world{tb: tb, s: s, index: 5}
			w.active("s", 1, "a", "b", "c")
			w.active("t", 2, "b", "c")
			w.activeChannel(w.active("u", 1, "d"))
			s = w.s
		}
		first := s.Index() + 1
		steps := rapid.IntRange(1, 40).Draw(t, "steps")
		restoreAt := rapid.IntRange(0, steps).Draw(t, "restore at")
		restored := s // gets the same commands, but passes through a snapshot once
		var replay []*pb.Command
		began := s
		history := &history{}
		for i := range steps {
			c := drawCommand(t, s)
			replay = append(replay, c)
			before, bytesBefore := s, encode(t, s)
			var res, res2 *pb.CommandResult
			s, res = s.Apply(first+uint64(i), c)
			if !bytes.Equal(encode(t, before), bytesBefore) {
				t.Fatalf("%v changed the state that it was applied to", c)
			}
			if i == restoreAt {
				restored = decode(t, encode(t, restored))
			}
			restored, res2 = restored.Apply(first+uint64(i), c)
			if !proto.Equal(res, res2) || !bytes.Equal(encode(t, s), encode(t, restored)) {
				t.Fatalf("after %v: %v, but %v when restored", c, res, res2)
			}
			checkRefusal(t, before, s, res)
			checkState(t, s)
			history.check(t, before, s, c)
			checkDiff(t, before, s)
			checkClientDiff(t, before, s)
			checkClientDiff(t, began, s)
		}
		checkDiff(t, nil, s)
		checkDiff(t, began, s)
		checkDiff(t, s, restored) // the two states share no pointers
		again := began
		for i, c := range replay {
			again, _ = again.Apply(first+uint64(i), c)
		}
		if !bytes.Equal(encode(t, s), encode(t, again)) {
			t.Fatal("a replay gave a different state")
		}
	})
}

func checkRefusal(t *rapid.T, before, after *State, res *pb.CommandResult) {
	if res.GetError() == 0 {
		return
	}
	same := *after
	same.index = before.index
	if !bytes.Equal(encode(t, &same), encode(t, before)) {
		t.Fatalf("the command was refused with %v, but changed the state", res)
	}
}

// checkState checks the invariants of a single state.
func checkState(t *rapid.T, s *State) {
	open, counted := 0, counts{}
	for _, st := range s.Streams() {
		counted.add(st, 1)
		if s.StreamByName(st.GetName()) != st {
			t.Fatalf("StreamByName(%q) returns a different stream", st.GetName())
		}
		open += countOpen(st, s.Shards(st.GetId()))
		for _, sh := range s.Shards(st.GetId()) {
			checkLeader(t, s, st, sh)
		}
		checkCover(t, s, st)
		checkSettings(t, st)
		checkChannels(t, s, st)
	}
	if open != s.OpenShards() || counted != s.counts {
		t.Fatalf("%d open shards and %+v, counted %d and %+v", s.OpenShards(), s.counts, open, counted)
	}
}

func checkLeader(t *rapid.T, s *State, st *pb.Stream, sh *pb.Shard) {
	isMember := func(id uint64) bool { return slices.Contains(sh.GetInSync(), id) }
	up := func(r *pb.Replica) bool { return electable(s.Broker(r.GetNodeId())) > 0 }
	leads, canLead := sh.GetLeader() == 0, false
	hosts := make(map[string]bool)
	members := 0
	for _, r := range sh.GetReplicas() {
		able := r.GetState() == pb.ReplicaState_REPLICA_STATE_CREATED && up(r) && isMember(r.GetId())
		leads = leads || able && r.GetId() == sh.GetLeader()
		canLead = canLead || able
		if isMember(r.GetId()) {
			members++
		}
		if r.GetState() == pb.ReplicaState_REPLICA_STATE_LOST {
			if !isMember(r.GetId()) {
				t.Fatalf("a LOST replica is outside the in-sync set: %v", sh)
			}
			continue
		}
		if hosts[r.GetNodeId()] {
			t.Fatalf("two replicas on %s: %v", r.GetNodeId(), sh)
		}
		hosts[r.GetNodeId()] = true
	}
	switch {
	case !leads:
		t.Fatalf("the leader is not in sync, undamaged and up (I2): %v", sh)
	case sh.GetLeader() == 0 && canLead:
		t.Fatalf("offline with an electable replica: %v", sh)
	case members != len(sh.GetInSync()):
		t.Fatalf("the in-sync set has unknown replicas: %v", sh)
	case len(sh.GetInSync()) > 0 && len(sh.GetInSync()) < int(sh.GetMinInSync()) && len(sh.GetRecoveries()) == 0:
		t.Fatalf("in-sync set below min-in-sync (I1): %v", sh)
	case len(sh.GetInSync()) == 0 && (sh.GetState() == pb.ShardState_SHARD_STATE_OPEN || sh.GetState() == pb.ShardState_SHARD_STATE_SEALING):
		t.Fatalf("open without an in-sync set: %v", sh)
	case len(sh.GetInSync()) > 1 && sh.GetReplicationFactor() > 1 && sh.GetMinInSync() < 2:
		t.Fatalf("min-in-sync is below 2 with several members (I1): %v", sh)
	case sh.GetState() == pb.ShardState_SHARD_STATE_OPEN && st.GetStatus() == pb.StreamStatus_STREAM_STATUS_CREATING:
		t.Fatalf("open shard in a CREATING stream: %v", sh)
	}
}

// history checks the invariants between consecutive states.
type history struct{ streams, replicas uint64 }

func (h *history) check(t *rapid.T, before, after *State, c *pb.Command) {
	if back := before.now() - after.now(); back > 0 && (!c.GetTimeMayJump() || back <= TimeSlack.Milliseconds()) {
		t.Fatalf("time went from %d back to %d", before.now(), after.now())
	}
	highest := h.replicas
	for _, st := range after.Streams() {
		if before.Stream(st.GetId()) == nil {
			if st.GetId() <= h.streams {
				t.Fatalf("stream id %d was used before", st.GetId())
			}
			h.streams = st.GetId()
		}
		for i, sh := range after.Shards(st.GetId()) {
			old := before.Shard(st.GetId(), uint32(i))
			for _, r := range sh.GetReplicas() {
				// RecoverShard may bring back the id of a dropped replica.
				if ReplicaByID(old, r.GetId()) == nil && r.GetId() <= h.replicas && c.GetRecoverShard().GetReplicaId() != r.GetId() {
					t.Fatalf("replica id %d was used before (I8)", r.GetId())
				}
				highest = max(highest, r.GetId())
			}
			if old != nil && old != sh {
				checkStep(t, before, old, sh, c)
			}
		}
	}
	h.replicas = highest
	for _, b := range after.Brokers() {
		old := before.Broker(b.GetNodeId())
		if draining := b.GetState() == pb.BrokerState_BROKER_STATE_DRAINING; draining && !b.GetDraining() ||
			b.GetDraining() && b.GetState() == pb.BrokerState_BROKER_STATE_LIVE {
			t.Fatalf("the broker's state contradicts its draining flag: %v", b)
		}
		if c.GetRegisterBroker().GetBroker().GetNodeId() != b.GetNodeId() || b == old {
			if b.GetIncarnation() != old.GetIncarnation() {
				t.Fatalf("the incarnation of %v changed without a registration", b)
			}
			continue
		}
		if b.GetIncarnation() != old.GetIncarnation()+1 {
			t.Fatalf("incarnation %d after %d", b.GetIncarnation(), old.GetIncarnation())
		}
		for e := range before.table.all {
			for i, sh := range e.shards {
				now := after.Shard(e.stream.GetId(), uint32(i))
				if ReplicaByID(sh, sh.GetLeader()).GetNodeId() == b.GetNodeId() && now.GetEpoch() <= sh.GetEpoch() {
					t.Fatalf("%s restarted and still leads in epoch %d (I4)", b.GetNodeId(), sh.GetEpoch())
				}
			}
		}
	}
}

func checkStep(t *rapid.T, before *State, old, sh *pb.Shard, c *pb.Command) {
	switch {
	case sh.GetVersion() <= old.GetVersion() || sh.GetEpoch() < old.GetEpoch():
		t.Fatalf("changed without a new version: %v after %v", sh, old)
	case sh.GetLeader() != old.GetLeader() && sh.GetEpoch() == old.GetEpoch():
		t.Fatalf("two leaders in epoch %d: %v after %v", sh.GetEpoch(), sh, old)
	case sh.GetMinInSync() < old.GetMinInSync() && c.GetSetFactors() == nil && IsFormed(old):
		t.Fatalf("min-in-sync decreased: %v after %v", sh, old)
	}
	checkEnds(t, old, sh)
	if !IsFormed(old) || sh.GetState() == pb.ShardState_SHARD_STATE_EXPIRED {
		return
	}
	for _, id := range sh.GetInSync() {
		if slices.Contains(old.GetInSync(), id) || c.GetRecoverShard().GetReplicaId() == id && old.GetLeader() == 0 {
			continue
		}
		// A replica joins only through AlterInSync (I9), and only if it is CREATED
		// and its broker is LIVE or DRAINING (I11).
		r := ReplicaByID(old, id)
		if c.GetAlterInSync() == nil || r.GetState() != pb.ReplicaState_REPLICA_STATE_CREATED ||
			electable(before.Broker(r.GetNodeId())) == 0 || before.Broker(r.GetNodeId()).GetState() == pb.BrokerState_BROKER_STATE_STOPPING {
			t.Fatalf("replica %d joined: %v after %v", id, sh, old)
		}
	}
	shrank := slices.ContainsFunc(old.GetInSync(), func(id uint64) bool { return !slices.Contains(sh.GetInSync(), id) })
	if sh.GetLeader() == 0 && shrank && c.GetRegisterBroker() == nil {
		t.Fatalf("the set of an offline shard shrank: %v after %v", sh, old)
	}
}

// checkDiff checks that Diff(old, new) turns a view of old into a view of new.
func checkDiff(t *rapid.T, old, new *State) {
	seen := &View{}
	if old != nil {
		seen = seen.Apply(Diff(nil, old))
	}
	events := Diff(old, new)
	for i, e := range events {
		if e.GetMore() != (i < len(events)-1) {
			t.Fatalf("event %d of %d has more = %v", i, len(events), e.GetMore())
		}
	}
	if len(events) > 0 {
		seen = seen.Apply(events)
	}
	same := seen.Index == new.Index() && seen.Cluster == new.Cluster() && slices.Equal(seen.Brokers, new.Brokers()) && len(slices.Collect(seen.All)) == len(new.Streams()) &&
		len(seen.AllNames()) == len(new.Streams())
	for _, s := range new.Streams() {
		v := seen.Stream(s.GetId())
		same = same && v != nil && v == seen.StreamByName(s.GetName()) && v.Stream == s && slices.Equal(v.Shards, new.Shards(s.GetId()))
	}
	if !same {
		t.Fatalf("the events lead to\n%+v\ninstead of\n%+v", seen, new)
	}
}

func TestDiffSize(t *testing.T) {
	w := newWorld(t, "a")
	before := w.s
	id := w.must(create("big", 10_000, "a")).GetStreamId()
	events := Diff(before, w.s)
	shards := 0
	for _, e := range events {
		if size := proto.Size(e); size > eventSize {
			t.Errorf("an event of %d bytes", size)
		}
		shards += len(e.GetShards())
	}
	if shards != 10_000 || len(events) < 2 {
		t.Errorf("%d shards in %d events", shards, len(events))
	}
	before = w.s
	w.must(created("a", 1, w.refs(id, "a")[7]))
	if events := Diff(before, w.s); len(events) != 1 || len(events[0].GetShards()) != 1 || len(events[0].GetStreams()) != 0 {
		t.Errorf("one changed shard gives %v", events)
	}
	if events := Diff(w.s, w.s); events != nil {
		t.Errorf("no change gives %v", events)
	}
	before = w.s
	w.do(activate(99))
	if events := Diff(before, w.s); len(events) != 1 || events[0].GetIndex() != w.index || events[0].GetCluster() != nil {
		t.Errorf("a refusal gives %v", events)
	}
}
