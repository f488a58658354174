package lag

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestFailingMappingIsOutOfOrderOnlyWithSeveralLanes(t *testing.T) {
	saved := map[uint32]*pb.MappingCheckpoint{0: {}, 1: {Error: &pb.ChannelError{Failures: 3}}}
	for lanes, want := range map[uint32]OutOfOrder{1: {}, 4: {Records: 400, Failed: true}} {
		m := &pb.Mapping{Settings: &pb.MappingSettings{Lanes: lanes, BatchSize: 100}}
		if got := mappingOutOfOrder(m, saved); *got != want {
			t.Errorf("%d lanes: got %+v, want %+v", lanes, got, want)
		}
	}
}
