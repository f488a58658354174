package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestFormerStandbysLoseOnlyWhatIsTrimmedAfterThePromotion(t *testing.T) {
	w, id := standbyWorld(t)
	w.s.Shard(id, 7).Trimmed = &pb.TrimOffset{Offset: 3}
	w.mustKeepOldState(follow(&pb.FollowSource{StreamId: id, Promote: true}))
	w.deliveriesAre(id, false, "map[7:3]")
	s, sh := w.s.Stream(id), w.s.Shard(id, 7)
	for offset, want := range map[uint64]bool{3: true, 4: false} {
		sh.Trimmed.Offset = offset
		got := [3]bool{
			MappingStartsAtOldest(s.Mappings[0], nil, sh),
			ChannelStartsAtOldest(s.Channels[0], sh),
			QueueStartsAtOldest(w.s.Stream(s.Ledgers[0]).Queue, sh),
		}
		if got != [3]bool{want, want, want} {
			t.Errorf("trimmed to %d: got %v", offset, got)
		}
	}
}

func TestMappingThatHasFollowedItsCounterpartCountsExpiredRecords(t *testing.T) {
	for level, counts := range map[uint32]bool{FeatureMirrorTrims - 1: false, FeatureMirrorTrims: true} {
		w, id := standbyWorld(t)
		w.s.brokers[0].FeatureLevel = level
		w.mustKeepOldState(moveAll(id, map[uint32]uint64{7: 1}))
		w.must(follow(&pb.FollowSource{StreamId: id, Promote: true}))
		if MappingStartsAtOldest(w.s.Stream(id).Mappings[0], nil, w.s.Shard(id, 7)) == counts {
			t.Errorf("level %d: want counting to be %t", level, counts)
		}
	}
}
