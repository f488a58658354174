package sdk

import (
	"testing"

	"shardstream/admin/lag"
)

func TestBacklogEndsWhileProducersContinue(t *testing.T) {
	var b backlog
	for i, step := range []struct {
		report []lag.ChannelShard
		left   int
	}{
		{[]lag.ChannelShard{{Number: 0, End: 10}, {Number: 1, Problem: "offline"}, {Number: 2, End: 1}}, 3},
		{[]lag.ChannelShard{{Number: 0, Next: 5, Problem: "offline"}, {Number: 1, End: 7}, {Number: 3, End: 9}}, 2},
		{[]lag.ChannelShard{{Number: 0, Next: 10, End: 20}, {Number: 1, Next: 6, End: 30}, {Number: 2, Next: 1, End: 5}}, 1},
		{[]lag.ChannelShard{{Number: 0, Next: 10, End: 30}, {Number: 1, Next: 7, End: 40}}, 0},
	} {
		if b = b.left(step.report); len(b) != step.left {
			t.Fatalf("after report %d: %v", i, b)
		}
	}
}
