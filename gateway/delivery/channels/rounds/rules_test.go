package rounds

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	pb "shardstream/proto/shardstream/v1"
)

func TestPlan(t *testing.T) {
	const now, freshness = 1_000_000, time.Minute
	of := func(shard uint32, ageMs int64, bytes uint64, urgent bool) backlog {
		return backlog{&pb.ChannelRange{Shard: shard, FirstMs: now - ageMs}, bytes, urgent, false}
	}
	var full, many []backlog
	var first []uint32
	for i := range uint32(roundRanges + 1) {
		full, many, first = append(full, of(i, int64(i), rangeBytes, true)), append(many, of(i, 60_000, 1, false)), append(first, i)
	}
	for name, c := range map[string]struct {
		backlogs []backlog
		shards   []uint32
		poll     time.Duration
	}{
		"nothing":                          {nil, nil, maxPollPause},
		"young":                            {[]backlog{of(0, 10, 1, false)}, nil, maxPollPause},
		"from the future":                  {[]backlog{of(0, -999_000, 1, false)}, nil, 2 * time.Second},
		"the future joins any round":       {[]backlog{of(2, 0, 1, true), of(1, -999_000, 1, false)}, []uint32{1, 2}, 0},
		"almost due":                       {[]backlog{of(0, 10, 1, false), of(1, 59_999, 1, false)}, nil, time.Millisecond},
		"an old record takes all shards":   {[]backlog{of(2, 60_000, 1, false), of(1, 0, 1, false)}, []uint32{1, 2}, 0},
		"an urgent shard goes alone":       {[]backlog{of(2, 0, 1, true), of(1, 59_999, 1, false)}, []uint32{2}, 0},
		"the oldest fill a round's bytes":  {full[:10], first[2:10], 0},
		"a round has at most roundRanges ": {many, first[:roundRanges], 0},
	} {
		ranges, poll := plan(c.backlogs, freshness, now-58_000, now)
		var shards []uint32
		for _, r := range ranges {
			shards = append(shards, r.Shard)
		}
		if !slices.Equal(shards, c.shards) || poll != c.poll {
			t.Errorf("%s: got %v, %v; want %v, %v", name, shards, poll, c.shards, c.poll)
		}
	}
	if _, poll := plan(nil, time.Second, 0, now); poll != time.Second {
		t.Errorf("with a freshness of 1 s, the next look comes after %v", poll)
	}
}

func TestBacklogOf(t *testing.T) {
	for name, c := range map[string]struct {
		start, high, spanEnd uint64
		sealed               bool
		end                  uint64 // 0: no backlog
		urgent               bool
	}{
		"delivered":           {0, 5, 0, false, 0, false},
		"cursor above (D7)":   {0, 3, 0, false, 0, false},
		"some records":        {0, 9, 9, false, 9, false},
		"full range":          {0, 9, 7, false, 7, true},
		"closed shard":        {0, 9, 9, true, 9, true},
		"all expired":         {9, 9, 0, false, 9, true},
		"span too long (D7)":  {0, 9, 12, false, 9, false},
		"broker without span": {0, 9, 0, false, 0, false},
	} {
		p := &pb.ShardProgress{Start: c.start, HighWatermark: c.high, Readers: []*pb.ReaderProgress{{Offset: 5, SpanEnd: c.spanEnd}}}
		if b, ok := backlogOf(&pb.Shard{Sealed: c.sealed}, p, 1); ok != (c.end > 0) || ok && (b.next.Start != 5 || b.next.End != c.end || b.urgent != c.urgent) {
			t.Errorf("%s: got %v, %v", name, b, ok)
		}
	}
	if _, ok := backlogOf(&pb.Shard{}, &pb.ShardProgress{Problem: "settling"}, 1); ok {
		t.Error("a leader with a problem has a backlog")
	}
}

func TestPause(t *testing.T) {
	const creating = pb.ChannelStatus_CHANNEL_STATUS_CREATING
	assignment := func(worker string) *pb.ChannelRound { return &pb.ChannelRound{Worker: worker, ClaimedUntilMs: 3000} }
	failed := &pb.ChannelError{AtMs: 1000, Failures: 3}
	for name, c := range map[string]struct {
		channel *pb.Channel
		want    time.Duration
	}{
		"no round":             {&pb.Channel{}, 0},
		"another's assignment": {&pb.Channel{Round: assignment("other")}, 2 * time.Second},
		"own assignment":       {&pb.Channel{Round: assignment("me")}, 2 * time.Second},
		"another's failure":    {&pb.Channel{Round: assignment("other"), Error: failed}, 2 * time.Second},
		"own failure":          {&pb.Channel{Round: assignment("me"), Error: failed}, 2*time.Second + yieldTime},
		"released":             {&pb.Channel{Round: &pb.ChannelRound{ClaimedUntilMs: 1000}}, 0},
		"new":                  {&pb.Channel{Status: creating, TransitionAfterMs: 2000}, time.Second},
		"failed check":         {&pb.Channel{Status: creating, Error: failed}, 4 * time.Second},
	} {
		if got := pause(c.channel, "me", 1000); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
	for failures, seconds := range map[uint32]time.Duration{1: 1, 2: 2, 6: 32, 7: 60, math.MaxUint32: 60} {
		if got := backoff(failures); got != seconds*time.Second {
			t.Errorf("the backoff after %d failures is %v", failures, got)
		}
	}
}

func TestDescribeKeepsTheCauseAfterALongKey(t *testing.T) {
	got := describe(errors.New("can't write s3://lake/" + strings.Repeat("é", 1024) + ":\nKeyTooLongError"))
	if !strings.HasPrefix(got, "can't write") || !strings.HasSuffix(got, ": KeyTooLongError") || !utf8.ValidString(got) || utf8.RuneCountInString(got) > 1000 {
		t.Error(got)
	}
}
