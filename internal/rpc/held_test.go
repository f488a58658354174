package rpc

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestHeldMessageIsReleasedWhenItIsSent(t *testing.T) {
	batches := [][]byte{make([]byte, 1<<20), make([]byte, 10)}
	for _, message := range []any{&pb.ReadResponse{Batches: batches}, &pb.TailEvent{Batches: batches}} {
		releases := 0
		parts, err := codec{}.Marshal(Held{message, func() { releases++ }})
		if err != nil || releases != 0 {
			t.Fatalf("%T: %d releases before the send: %v", message, releases, err)
		}
		if parts.Free(); releases != 1 {
			t.Errorf("%T: %d releases after the send", message, releases)
		}
	}
}
