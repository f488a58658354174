package link

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// TestAnswersAheadOfTheMetadataDoNotCount_I12 checks that an answer renews the read lease only once
// the node's metadata has caught up. Until then, a fenced or stopping node may have lost shards
// without knowing it.
func TestAnswersAheadOfTheMetadataDoNotCount_I12(t *testing.T) {
	meta := &followerOf{}
	s := NewSession(SessionConfig{Control: &Control{Meta: meta, Clock: NewClock()}, Logger: slog.New(slog.DiscardHandler)})
	began := time.Now()
	for i, c := range []struct {
		answer, index uint64
		last          int // position in this table of the last answer that counts
	}{
		{answer: 5, index: 5, last: 0},
		{answer: 7, index: 5, last: 0},
		{answer: 8, index: 7, last: 1},
		{answer: 9, index: 7, last: 1},
		{answer: 9, index: 9, last: 4},
	} {
		meta.state, _ = metadata.NewState().Apply(c.index, &pb.Command{})
		s.take(&pb.BeatAnswer{RaftIndex: c.answer}, began.Add(time.Duration(i)*time.Second), 0)
		if last := s.answered.Load().Sub(began); last != time.Duration(c.last)*time.Second {
			t.Errorf("after answer %d, the last that counts was sent after %v", i, last)
		}
	}
}

// TestAnswersCountWhileTheMetadataIsBehind keeps a node's metadata behind, as in a busy cluster.
// The node must still know when its heartbeats were answered. Otherwise, its records never expire.
func TestAnswersCountWhileTheMetadataIsBehind(t *testing.T) {
	meta := &followerOf{}
	s := NewSession(SessionConfig{Control: &Control{Meta: meta, Clock: NewClock()}, Logger: slog.New(slog.DiscardHandler)})
	const behind = 2 * maxAhead // the metadata's lag, in answers
	const limit = time.Duration(3*behind) * HeartbeatEvery
	began := time.Now()
	for i := range 10 * behind {
		meta.state, _ = metadata.NewState().Apply(uint64(max(1, i-behind)), &pb.Command{})
		sent := began.Add(time.Duration(i) * HeartbeatEvery)
		s.take(&pb.BeatAnswer{RaftIndex: uint64(i)}, sent, 0)
		if at := s.answered.Load(); i > 4*behind && (at == nil || sent.Sub(*at) > limit) {
			t.Fatalf("after %d answers, the last that counts is %v", i, at)
		}
	}
}

func TestLagIs99thPercentileOfLastHeartbeats(t *testing.T) {
	var m lagMeter
	if m.p99() != 0 {
		t.Fatal("there is lag before the first beat")
	}
	m.add(-time.Second)
	if m.p99() != 0 {
		t.Fatal("an early beat counts as lag")
	}
	m.add(300 * time.Millisecond)
	if m.p99() != 300*time.Millisecond {
		t.Fatal(m.p99())
	}
	for range lagWindow {
		m.add(time.Millisecond)
	}
	if m.p99() != time.Millisecond {
		t.Fatal("lag from before the window counts:", m.p99())
	}
	m.add(time.Second)
	if m.p99() != time.Millisecond {
		t.Fatal("one late beat of a hundred counts:", m.p99())
	}
	m.add(time.Second)
	if m.p99() != time.Second {
		t.Fatal(m.p99())
	}
}

// TestHeartbeatsKeepInStep checks that goroutines which start at different times wake up together.
func TestHeartbeatsKeepInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now() // a multiple of HeartbeatEvery
		time.Sleep(HeartbeatEvery / 3)
		new(pulse).wait(t.Context(), nil)
		if at := time.Since(began); at != HeartbeatEvery {
			t.Errorf("the beat is due at %v", at)
		}
	})
}
