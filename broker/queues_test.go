package broker

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// settleAtNewQueue creates a queue, and calls it until it has answered with each kind, in order.
func settleAtNewQueue(t *testing.T, b *Broker, activeMs int64, kinds ...stream.Kind) {
	t.Helper()
	defer closeBroker(t, b)
	created, err := b.cluster.Propose(t.Context(), &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
		Name: metadata.LedgerName("q"), ShardCount: 1, TransitionAfterMs: activeMs,
		NewQueue: &pb.NewQueue{Queue: &pb.Queue{Name: "q", StreamId: streamNamed(t, b, "s", 1).Id}, OnProvisioned: true},
	}}}})
	must(t, err)
	for began := time.Now(); len(kinds) > 0; time.Sleep(time.Millisecond) {
		r, err := b.Data().Settle(t.Context(), &pb.SettleRequest{Ledger: created.Result.StreamId})
		must(t, err)
		if stream.Kind(r.Error) == kinds[0] {
			kinds = kinds[1:]
		} else if time.Since(began) > 30*time.Second {
			t.Fatalf("the queue answers %v, want %v", r, kinds[0])
		}
	}
}

func TestQueueNamesAFullDisk(t *testing.T) {
	settleAtNewQueue(t, open(t, t.TempDir(), func(c *Config) { c.DiskReserve = 1 << 60 }), 0, stream.DiskFull)
}

func TestLedgerThatIsNotOpenYetIsNoFailure(t *testing.T) {
	var log bytes.Buffer
	b := open(t, t.TempDir(), func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	settleAtNewQueue(t, b, time.Now().Add(time.Minute).UnixMilli(), stream.Unavailable, stream.NotLeader)
	if strings.Contains(log.String(), "can't serve a ledger") {
		t.Error(log.String())
	}
}
