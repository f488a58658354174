package rpc

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

func TestHeldMessageIsReleasedWhenItIsSent(t *testing.T) {
	batches := [][]byte{make([]byte, 1<<20), make([]byte, 10)}
	for _, message := range []any{&pb.ReadResponse{Batches: batches}, &pb.TailEvent{Batches: batches}} {
		releases := 0
		parts, err := codec{}.Marshal(Held{Message: message, Release: func() { releases++ }})
		if err != nil || releases != 0 {
			t.Fatalf("%T: %d releases before the send: %v", message, releases, err)
		}
		if parts.Free(); releases != 1 {
			t.Errorf("%T: %d releases after the send", message, releases)
		}
	}
}

func TestSpaceIsReusedOnlyAfterItsBatchesAreSent(t *testing.T) {
	for _, test := range []struct {
		name     string
		sizes    []int
		isCopied bool
	}{
		{"large batches", []int{400 << 10, 400 << 10}, false},
		{"a small last batch", []int{800 << 10, 10}, true},
		{"a mostly unused space", []int{100 << 10}, true},
		{"a small message", []int{largeField}, true},
		{"only a referral", nil, true},
	} {
		var space Space
		memory := space.Take(1 << 20)
		copy(memory, bytes.Repeat([]byte{7}, len(memory)))
		message := &pb.ReadResponse{HighWatermark: 1}
		for _, size := range test.sizes {
			message.Batches = append(message.Batches, memory[:size])
		}
		want := proto.Clone(message)
		parts, err := codec{}.Marshal(Held{Message: message, Release: func() {}, Space: &space})
		if err != nil || (space.size() == 0) != test.isCopied {
			t.Fatalf("%s: the queued message holds %d bytes of the space: %v", test.name, space.size(), err)
		}
		var sent []byte
		for _, part := range parts {
			if space.size() == 0 {
				clear(memory) // as the next read would
			}
			sent = append(sent, part.ReadOnlyData()...)
			part.Free()
		}
		if got := new(pb.ReadResponse); proto.Unmarshal(sent, got) != nil || !proto.Equal(got, want) || space.size() > 0 {
			t.Errorf("%s: the message has changed, or still holds %d bytes of the space", test.name, space.size())
		}
	}
}
