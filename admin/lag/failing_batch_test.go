package lag

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestAnotherWriterVoidsFailingBatches(t *testing.T) {
	c := &pb.MappingCheckpoint{Version: 7, FailingVersion: 7, Failing: []*pb.FailingBatch{{Id: "a"}}}
	if got := failingBatches(c); len(got) != 1 {
		t.Errorf("got %v, want the batch", got)
	}
	c.Version++ // as a rewind does, which keeps the other fields
	if got := failingBatches(c); got != nil {
		t.Errorf("got %v, want no batch", got)
	}
}
