package tails

import (
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/membudget"
	pb "shardstream/proto/shardstream/v1"
)

func newTestLink(memory int64) *link {
	return newLink(NewClient(nil, membudget.New(memory), testInterval), new(pb.Broker), nil, liveLane)
}

func addCursor(l *link, c credit) *cursor {
	u := &cursor{link: l, request: new(pb.TailRequest), events: make(chan *pb.TailEvent, 1), copies: 1}
	l.add(u)
	u.grant(c)
	return u
}

func TestPacedCreditsTravelTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestLink(1 << 20)
		expect := func(when string, credits int, pause time.Duration) {
			t.Helper()
			if request, got := l.take(); len(request.Credits) != credits || got != pause {
				t.Errorf("%s: %d credits and a pause of %v, want %d and %v", when, len(request.Credits), got, credits, pause)
			}
		}
		addCursor(l, credit{paced: true})
		addCursor(l, credit{})
		expect("at first", 1, testInterval)
		time.Sleep(testInterval)
		addCursor(l, credit{paced: true})
		expect("after the pause", 2, 0)
	})
}

func TestEventsAreChargedWhenTheyArrive(t *testing.T) {
	const size = 100 << 10
	l := newTestLink(size + size/2)
	memory := l.client.memory
	first, second := addCursor(l, credit{share: memory.Share}), addCursor(l, credit{share: memory.Share})
	l.take()
	if memory.InUse() != 0 {
		t.Errorf("readers that wait hold %d bytes", memory.InUse())
	}
	response := &pb.TailsResponse{Deliveries: []*pb.TailDelivery{
		{Readers: []uint64{first.id, second.id}, Event: &pb.TailEvent{Batches: [][]byte{make([]byte, size)}, Ended: true}},
	}}
	deliveries, err := l.accept(response)
	if err != nil {
		t.Fatal(err)
	}
	l.deliver(deliveries)
	if e := <-first.events; len(e.Batches) != 1 || memory.InUse() != size {
		t.Errorf("the first reader got %d batches for %d bytes of the budget", len(e.Batches), memory.InUse())
	}
	if e := <-second.events; len(e.Batches) > 0 || e.NeedsBytes != size || e.Ended {
		t.Errorf("the reader without memory got %d batches, the size %d, and the end: %v", len(e.Batches), e.NeedsBytes, e.Ended)
	}
	if _, err := l.accept(response); err == nil {
		t.Error("an event without a credit does not end the stream")
	}
	l.remove(first)
	if request, _ := l.take(); memory.InUse() != 0 || len(request.Closed) != 1 {
		t.Errorf("after a close, %d bytes are held, and the broker learns of %d closed readers", memory.InUse(), len(request.Closed))
	}
}

// A first credit must be small, because thousands of replays can start at once, and start on the live stream.
func TestSizesOfCredits(t *testing.T) {
	client := NewClient(nil, membudget.New(64<<20), testInterval)
	expect := func(name string, r *Reader, atTip bool, bytes int, reserves bool) {
		t.Helper()
		if c, got := r.nextCredit(Position{AtTip: atTip}); c.maxBytes != bytes || got != reserves {
			t.Errorf("%s: %d bytes, reserved: %v", name, c.maxBytes, got)
		}
	}
	r := client.NewReader(ReaderConfig{})
	defer r.Close()
	expect("a new reader", r, false, freeBytes, false)
	r.started = true
	expect("a live reader", r, true, liveBytes, false)
	expect("a replay", r, false, replayBytes, true)
	client.memory.TryAcquire(40 << 20)
	expect("a live reader with scarce memory", r, true, freeBytes, false)
	expect("a replay with scarce memory", r, false, scarceBytes, true)
	r.lacksRoom, r.batchBytes = true, 5<<20
	expect("a live reader before a large batch", r, true, 5<<20, true)
}

func TestLeaderGetsItsFullTimeAfterAWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const silence = 4 * time.Second
		l := newTestLink(1 << 20)
		r := l.client.NewReader(ReaderConfig{MaxSilence: silence})
		r.cursor = addCursor(l, credit{})
		r.cursor.ctx = t.Context()
		began := time.Now()
		if _, err := r.await(began); err != ErrNotYet || time.Since(began) != Grace {
			t.Errorf("a reader that is due got %v after %v", err, time.Since(began))
		}
		if _, err := r.await(began.Add(silence)); err != errSilent || time.Since(began) != silence+Grace {
			t.Errorf("the next call got %v after %v", err, time.Since(began))
		}
	})
}
