package broker

import (
	"slices"
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestReadersOfOneStreamAreIndependent(t *testing.T) {
	inProcessAndGRPC(t, func(t *testing.T, b *Broker, data pb.DataClient, _ func()) {
		const slow, fast, small, unknown = 1, 2, 3, 4
		s := streamNamed(t, b, "s", 1)
		call, err := data.Tails(t.Context())
		must(t, err)
		_, err = call.Recv()
		must(t, err)
		// exchange sends credits, and returns their deliveries by reader.
		exchange := func(credits ...*pb.TailCredit) map[uint64]*pb.TailDelivery {
			t.Helper()
			must(t, call.Send(&pb.TailsRequest{Credits: credits}))
			got := make(map[uint64]*pb.TailDelivery)
			for len(got) < len(credits) {
				response, err := call.Recv()
				must(t, err)
				for _, d := range response.Deliveries {
					for _, reader := range d.Readers {
						if got[reader] != nil || !slices.ContainsFunc(credits, func(c *pb.TailCredit) bool { return c.Reader == reader }) {
							t.Fatalf("reader %d got an event without a credit", reader)
						}
						got[reader] = d
					}
				}
			}
			return got
		}
		open := &pb.TailRequest{Shard: &pb.ShardRef{StreamId: s.Id}}
		put(t, b, s, 0, strings.Repeat("x", 2000))
		got := exchange(
			&pb.TailCredit{Reader: slow, Open: open, MaxBytes: 1 << 20},
			&pb.TailCredit{Reader: fast, Open: open, MaxBytes: 1 << 20},
			&pb.TailCredit{Reader: small, Open: open, MaxBytes: 1000},
			&pb.TailCredit{Reader: unknown, Open: &pb.TailRequest{Shard: &pb.ShardRef{StreamId: s.Id + 100}}},
		)
		if e := got[small].Event; len(e.Batches) > 0 || e.NeedsBytes < 2000 {
			t.Errorf("a credit that is too small got %v", e)
		}
		if d := got[unknown]; d.Event != nil || d.Error == pb.ErrorKind_ERROR_KIND_NONE {
			t.Errorf("the reader of an unknown shard got %v", d)
		}
		for range 5 {
			put(t, b, s, 0, "y")
			if e := exchange(&pb.TailCredit{Reader: fast, MaxBytes: 1 << 20})[fast].Event; len(e.Batches) != 1 {
				t.Fatalf("the fast reader got %v", e)
			}
		}
		if e := exchange(&pb.TailCredit{Reader: slow, MaxBytes: 1 << 20})[slow].Event; len(e.Batches) != 5 {
			t.Errorf("the slow reader got %d batches in its next event, want 5", len(e.Batches))
		}
	})
}

// Events that wait for a full link can hold all of the broker's read memory.
func TestTailStaysOpenWithoutReadMemory(t *testing.T) {
	b := open(t, t.TempDir())
	defer closeBroker(t, b)
	s := streamNamed(t, b, "s", 1)
	put(t, b, s, 0, "0")
	recent, stored := b.host.TipMemory, b.host.ReadMemory
	must(t, recent.Acquire(t.Context(), recent.Size))
	must(t, stored.Acquire(t.Context(), stored.Size))
	r := startTail(t, b.Data(), s)
	if e := r.event(); len(e.Batches) > 0 || e.HighWatermark != 1 {
		t.Fatalf("the event without memory is %v, want only the high watermark", e)
	}
	recent.Release(recent.Size)
	stored.Release(stored.Size)
	if got := r.records(1); got != "0" {
		t.Errorf("got the records %q", got)
	}
}
