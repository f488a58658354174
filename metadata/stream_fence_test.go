package metadata

import (
	"testing"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func fenceSite(fenced bool) *pb.Command {
	return &pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{All: true, Fenced: fenced, StopConsumers: fenced}}}
}

// activeWorld has the stream m with a mapping, a queue and a channel.
func activeWorld(t *testing.T) (*world, uint64) {
	w, id := standbyWorld(t)
	w.must(fenceSite(true)) // skips the mirror and the ledger
	for _, s := range w.s.Streams() {
		if s.FencedMs != 0 {
			t.Fatalf("%s is fenced", s.Name)
		}
	}
	w.must(follow(&pb.FollowSource{StreamId: id, Promote: true}))
	return w, id
}

func (w *world) consumersRun(id uint64, mapping, channel bool) {
	w.tb.Helper()
	if s := w.s.Stream(id); MappingRuns(s, s.Mappings[0]) != mapping || ChannelRuns(s, s.Channels[0]) != channel {
		w.tb.Errorf("want the mapping running: %t, the channel running: %t, in %v", mapping, channel, s)
	}
}

func TestStoppedConsumersResumeUnlessPaused(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		w, id := activeWorld(t)
		m := proto.CloneOf(w.s.Stream(id).Mappings[0])
		m.Enabled, m.Version = enabled, m.Version+1
		w.must(putMappingCommand(id, m))
		w.must(fenceStream("m", true))
		w.consumersRun(id, enabled, true)

		w.mustKeepOldState(fenceSite(true))
		w.must(fenceStream("m", true))
		w.s = decode(t, encode(t, w.s))
		w.consumersRun(id, false, false)
		w.refuses(stream.WrongState, channelOf(id).plan(1, "g", offsets(7, 0, 1)))
		w.mustKeepOldState(fenceSite(false))
		w.consumersRun(id, enabled, true)

		w.must(fenceSite(true))
		id = w.must(replaceWithMirror(id, 1000)).StreamId
		d := newDraft(w.s, w.s.index+1, &pb.Command{})
		d.endMirror(id)
		if s := d.Stream(id); MappingRuns(s, s.Mappings[0]) != enabled || !ChannelRuns(s, s.Channels[0]) {
			t.Errorf("after the promotion: %v", s)
		}
	}
}

func TestStoppedChannelFinishesOnlyALiveRound_M11(t *testing.T) {
	for _, idleMs := range []int64{0, 2 * abandonedRoundMs} {
		w, id := activeWorld(t)
		plan := channelOf(id).plan(1, "g", offsets(7, 0, 1))
		plan.GetChangeChannel().GetPlan().Round.ClaimedUntilMs = w.s.Cluster().NowMs - idleMs
		w.must(plan)
		w.must(fenceSite(true))
		w.consumersRun(id, false, idleMs == 0)
		w.must(channelOf(id).finish(1, 1))
		w.consumersRun(id, false, false)
	}
}
