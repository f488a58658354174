package delivery

import (
	"context"
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestInspect_D11(t *testing.T) {
	marker := func(sequence uint64, cluster string, round uint64) *pb.ChannelMark {
		return &pb.ChannelMark{Sequence: sequence, Cluster: cluster, Round: round, Plan: round}
	}
	type markers = []*pb.ChannelMark
	const forked, none = "does not know", ""
	// Cluster a is at round 6.
	for name, c := range map[string]struct {
		last     *pb.ChannelMark
		found    markers
		want     string
		sequence uint64
	}{
		"the first mark":                {nil, nil, none, 1},
		"the next round":                {marker(5, "a", 5), markers{marker(5, "a", 5), marker(4, "a", 4)}, none, 6},
		"a repeat":                      {marker(5, "a", 5), markers{marker(6, "a", 6), marker(5, "a", 5)}, none, 6},
		"rounds without marks":          {nil, markers{marker(2, "a", 2)}, none, 3},
		"back in time":                  {marker(5, "a", 5), markers{marker(9, "a", 9)}, forked, 10},
		"back to before the first mark": {nil, markers{marker(1, "a", 9)}, forked, 2},
		"after the way back":            {marker(10, "a", 5), markers{marker(10, "a", 5), marker(9, "a", 9)}, none, 11},
		"a copy that is behind":         {marker(5, "a", 5), markers{marker(6, "a", 2)}, forked, 7},
		"a copy with another plan":      {marker(5, "a", 5), markers{{Sequence: 6, Cluster: "a", Round: 6, Plan: 1}}, forked, 7},
		"just restored":                 {marker(5, "b", 5), markers{marker(9, "b", 9)}, none, 10},
		"restored a round ago":          {marker(10, "a", 5), markers{marker(10, "a", 5), marker(9, "b", 9)}, none, 11},
		"a second cluster":              {marker(5, "a", 5), markers{marker(6, "b", 2), marker(5, "a", 5)}, "cluster b delivers", 7},
		"an older copy":                 {marker(5, "a", 5), markers{marker(4, "a", 4)}, "older copy", 0},
		"a copy from before a restore":  {marker(10, "a", 5), markers{marker(9, "b", 9)}, "older copy", 0},
		"no marks":                      {marker(5, "a", 5), nil, "has no mark", 6},
	} {
		got := ""
		r := Round{Cluster: "a", Number: 6, Plan: &pb.ChannelRound{Id: 6}, LastMarker: c.last, Warn: func(_ context.Context, text string, _ bool) error {
			got = text
			return nil
		}}
		own, err := r.Inspect(t.Context(), c.found, "bucket lake", "remove the marks")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) || c.want == none && got != none || own.GetSequence() != c.sequence {
			t.Errorf("%s: got %q and the mark %v", name, got, own)
		}
	}
}
