package tails

import (
	"testing"
	"testing/synctest"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// A busyCall receives bytes until a certain time, but never a whole message.
type busyCall struct {
	tailsCall
	until time.Time
}

func (c busyCall) LastReceived() time.Time { return time.Now().Add(min(0, time.Until(c.until))) }

func TestReaderWaitsAsLongAsBytesArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const silence, rounds = 4 * time.Second, 10
		l, began := newTestLink(1<<20), time.Now()
		l.liveness.watch(busyCall{until: began.Add(rounds * (silence + Grace))})
		r := l.client.NewReader(ReaderConfig{MaxSilence: silence})
		r.cursor = addCursor(l, credit{})
		r.cursor.ctx = t.Context()
		for range rounds {
			_, err := r.await(time.Now().Add(silence))
			if err != ErrNotYet || !r.IsQueued() || r.Delay() != time.Since(began)-silence {
				t.Fatalf("after %v on a full link: %v, with a delay of %v", time.Since(began), err, r.Delay())
			}
		}
		if _, err := r.await(time.Now().Add(silence)); err != errSilent || r.IsQueued() {
			t.Errorf("after the leader has paused: %v", err)
		}
	})
}

func TestLaneFollowsTheSizeAndAgeOfEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestLink(64 << 20).client.NewReader(ReaderConfig{})
		defer r.Close()
		expect := func(name string, e *pb.TailEvent, atTip bool, want lane, bytes int) {
			t.Helper()
			r.noteSize(e)
			at := Position{AtTip: atTip}
			if c, _ := r.nextCredit(at); r.lane(at) != want || c.maxBytes != bytes {
				t.Errorf("after %s: lane %d and %d bytes, want %d and %d", name, r.lane(at), c.maxBytes, want, bytes)
			}
		}
		small := &pb.TailEvent{Batches: [][]byte{make([]byte, 100)}}
		large := &pb.TailEvent{Batches: [][]byte{make([]byte, liveBytes)}}
		expect("a renewal before a batch of unknown age", &pb.TailEvent{NeedsBytes: 20 << 10}, false, bulkLane, 25<<10)
		expect("one small event", small, true, bulkLane, bulkBytes)
		time.Sleep(2 * bulkPeriod)
		expect("a period of small events", small, true, liveLane, liveBytes)
		expect("a large event", large, true, bulkLane, bulkBytes)
		expect("old records", large, false, replayLane, replayBytes)
	})
}
