package metadata

import (
	"bytes"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func putMappingCommand(id uint64, m *pb.Mapping) *pb.Command {
	return &pb.Command{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: id, Mapping: m}}}
}

// createStandbys returns the commands for a mapping, a queue and a channel.
func createStandbys(id uint64) []*pb.Command {
	mapping := &pb.Mapping{Id: "m", Version: 1, Enabled: true, Standby: true, Settings: &pb.MappingSettings{Function: "f"}}
	queue, channel := createQueue(id, "q", "q"), channelOf(id).create()
	queue.GetCreateStream().NewQueue.Queue.Standby = true
	channel.GetCreateChannel().Channel.Standby = true
	return []*pb.Command{putMappingCommand(id, mapping), queue, channel}
}

func standbyWorld(t *testing.T) (*world, uint64) {
	w, id := mirrorWorld(t, 20)
	for _, c := range createStandbys(id) {
		w.mustKeepOldState(c)
	}
	w.must(channelOf(id).end(pb.ChannelStatus_CHANNEL_STATUS_CREATING))
	return w, id
}

// mustKeepOldState also checks the estimates of the streams' sizes.
func (w *world) mustKeepOldState(c *pb.Command) *pb.CommandResult {
	w.tb.Helper()
	dump := func(s *State) (all []byte) {
		for _, st := range s.Streams() {
			all, _ = proto.MarshalOptions{Deterministic: true}.MarshalAppend(all, st)
			if streamSize(st) < proto.Size(st) {
				w.tb.Errorf("the estimate %d is below the size of %v", streamSize(st), st)
			}
		}
		return all
	}
	old, before := w.s, dump(w.s)
	res := w.must(c)
	if dump(w.s); !bytes.Equal(dump(old), before) {
		w.tb.Errorf("%v has changed the previous state", c)
	}
	return res
}

func moveAll(id uint64, offsets map[uint32]uint64) *pb.Command {
	c := &pb.FollowSource{StreamId: id}
	for _, consumer := range []string{"m", "q", channelOf(id).id(), "unknown"} {
		c.Standbys = append(c.Standbys, &pb.StandbyPosition{Id: consumer, Offsets: offsets})
	}
	return follow(c)
}

func (w *world) deliveriesAre(id uint64, standby bool, starts string) {
	w.tb.Helper()
	m := w.view()
	all := m.Deliveries(m.Stream(id))
	for _, d := range all {
		if d.Standby != standby || fmt.Sprint(d.Starts) != starts {
			w.tb.Errorf("got %+v, want standby %t at %s", d, standby, starts)
		}
	}
	if len(all) != 3 {
		w.tb.Errorf("got %+v", all)
	}
}

func TestStandbyNeedsAMirror(t *testing.T) {
	w, id := mirrorWorld(t, 20)
	w.must(follow(&pb.FollowSource{StreamId: id, Promote: true}))
	for _, c := range createStandbys(id) {
		w.refuses(stream.Invalid, c)
	}
}

func TestStandbysMoveAndBeginAtEitherPromotion(t *testing.T) {
	for _, keepsShards := range []bool{true, false} {
		w, id := standbyWorld(t)
		w.mustKeepOldState(moveAll(id, map[uint32]uint64{7: 5, 9: 2}))
		w.mustKeepOldState(moveAll(id, map[uint32]uint64{7: 3, 99: 1}))
		w.deliveriesAre(id, true, "map[7:3]")
		w.refuses(stream.WrongState, channelOf(id).plan(1, "g", offsets(7, 3, 4)))
		if s := w.s.Stream(id); MappingRuns(s, s.Mappings[0]) {
			t.Error("a standby runs")
		}
		if keepsShards {
			w.mustKeepOldState(follow(&pb.FollowSource{StreamId: id, Promote: true}))
		} else {
			w.resharded(promote(id), "a")
		}
		w.deliveriesAre(id, false, "map[7:3]")
		if s := w.s.Stream(id); !MappingRuns(s, s.Mappings[0]) || s.Mappings[0].ActivatedMs == 0 {
			t.Errorf("got %v", s.Mappings[0])
		}
	}
}

func TestOnlyAFormerStandbysFirstRangeMaySkipExpiredRecords_D2(t *testing.T) {
	w, id := standbyWorld(t)
	c := channelOf(id)
	w.must(follow(&pb.FollowSource{StreamId: id, Promote: true}))
	w.must(c.plan(1, "g", offsets(7, 5, 6)))
	w.mustKeepOldState(c.finish(1, 1))
	w.refuses(stream.Stale, c.plan(2, "g", offsets(7, 7, 8)))
}

func TestUpdateOfAStandbyKeepsItsState(t *testing.T) {
	w, id := standbyWorld(t)
	w.must(moveAll(id, map[uint32]uint64{7: 1}))
	read := proto.CloneOf(w.s.Stream(id).Mappings[0])
	w.must(moveAll(id, map[uint32]uint64{7: 5}))
	read.Version, read.Enabled, read.Standby = 2, false, false
	w.mustKeepOldState(putMappingCommand(id, read))
	w.deliveriesAre(id, true, "map[7:5]")
	w.must(follow(&pb.FollowSource{StreamId: id, Promote: true}))
	if s := w.s.Stream(id); MappingRuns(s, s.Mappings[0]) {
		t.Error("the promotion has resumed a paused mapping")
	}
}

func TestStandbysStartsMustFitTheirStream(t *testing.T) {
	w, id := standbyWorld(t)
	s := w.s.Stream(id)
	s.Policy = string(make([]byte, maxStreamBytes-streamSize(s)))
	w.refuses(stream.LimitExceeded, moveAll(id, map[uint32]uint64{7: 1}))
}

func TestReplacementMakesStandbysOfANewGeneration(t *testing.T) {
	w, old := standbyWorld(t)
	c := channelOf(old)
	w.must(moveAll(old, map[uint32]uint64{7: 5}))
	w.must(follow(&pb.FollowSource{StreamId: old, Promote: true}))
	w.must(c.plan(1, "g", offsets(7, 5, 6)))
	finish := c.finish(1, 1)
	finish.GetChangeChannel().GetFinish().Mark = &pb.ChannelMark{Sequence: 1}
	w.must(finish)
	w.must(c.plan(2, "g", offsets(7, 6, 7)))
	w.must(&pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: w.s.Stream(old).Name, Fenced: true}}})
	replace := createMirror(sourceShard(7, 10, 0, 4))
	replace.GetCreateStream().NewMirror.Replaces = old
	id := w.mustKeepOldState(replace).StreamId
	w.deliveriesAre(id, true, "map[]")
	s := w.s.Stream(id)
	m, q, ch := s.Mappings[0], w.s.Stream(s.Ledgers[0]).Queue, s.Channels[0]
	if m.Generation != 1 || q.Generation != 1 || q.StreamId != id || ch.Generation != 1 || ch.Round != nil || ch.Mark != nil || ch.Rounds < 2 {
		t.Errorf("got %v, %v and %v", m, q, ch)
	}
	sh := w.s.Shard(id, 7)
	if at := MappingPosition(m, &pb.MappingCheckpoint{Cursor: &pb.ChannelCursor{Offset: 9}, ShardCreatedMs: sh.CreatedMs}, sh); at != 0 {
		t.Errorf("a checkpoint of the earlier generation counts: %d", at)
	}
	w.refuses(stream.NotFound, c.finish(2, 1))
}

func TestRestoreKeepsStandbys(t *testing.T) {
	w, id := standbyWorld(t)
	w.must(moveAll(id, map[uint32]uint64{7: 3}))
	w.s = decode(t, encode(t, w.s.NewSuccessorState(SuccessorConfig{
		ClusterID: "next", NowMs: w.now, Founder: "a", Nodes: []string{"a"}, Restored: func(*pb.Shard) (string, uint64) { return "a", 5 },
	})))
	w.index = w.s.Index()
	w.must(register("a", "new disk"))
	w.createdAll(id)
	w.must(sealParents(id))
	w.sealAll(id)
	w.deliveriesAre(id, true, "map[7:3]")
}
