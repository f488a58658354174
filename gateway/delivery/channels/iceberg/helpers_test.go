package iceberg

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"testing"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const countersSchema = `{"type":"object","properties":{"n":{"type":"integer"},"at":{"type":"string","format":"date-time"}}}`

// letterBox collects dead letters by the start of their range.
type letterBox struct {
	mu      sync.Mutex
	letters map[uint64][]delivery.DeadLetter
	err     error
}

func (b *letterBox) write(_ context.Context, r *pb.ChannelRange, _ int, letters []delivery.DeadLetter) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.letters == nil {
		b.letters = make(map[uint64][]delivery.DeadLetter)
	}
	b.letters[r.GetStart()] = letters
	return b.err
}

// newSink returns a sink for the table lake.NAME, partitioned by the column "at".
func newSink(t *testing.T, url, name, schema string, b bucket.Store) *sink {
	t.Helper()
	s, err := New(Config{
		Channel: &pb.Channel{Id: "channel-1", Settings: &pb.ChannelSettings{
			Format: "JSON", Compression: "SNAPPY",
			Destination: &pb.ChannelSettings_Table{Table: &pb.ChannelTable{Namespace: "lake", Name: name, PartitionColumn: "at", Schema: schema}},
		}},
		Stream:  "orders",
		Catalog: catalog.Config{URL: url},
		Bucket: func(_ context.Context, name string) (bucket.Store, error) {
			if name != "warehouse" {
				return nil, fmt.Errorf("the role may not use the bucket %q", name)
			}
			return b, nil
		},
		DeadLetters: new(letterBox).write,
	})
	if err != nil {
		t.Fatal(err)
	}
	return s.(*sink)
}

// roundOf returns a round with one range. An empty record counts as expired.
func roundOf(number, start uint64, records ...string) delivery.Round {
	return delivery.Round{
		Cluster: "cluster-1", Number: number, Jobs: 1, Progress: func() {},
		Warn: func(_ context.Context, text string, _ bool) error { return errors.New(text) }, // as for a finished round
		Plan: &pb.ChannelRound{Ranges: []*pb.ChannelRange{{Start: start, End: start + uint64(len(records))}}},
		Read: func(context.Context, *pb.ChannelRange) iter.Seq2[delivery.Record, error] {
			return func(yield func(delivery.Record, error) bool) {
				for i, text := range records {
					data := []byte(text)
					if text != "" && !yield(delivery.Record{Offset: start + uint64(i), Origin: stream.Origin{Counter: 10 * uint64(i)}, Data: data}, nil) {
						return
					}
					clear(data) // the sink must not keep it
				}
			}
		},
	}
}

// perRound is the number of records that counters puts into a round.
const perRound = 4

// counters returns a round whose records continue the counter of the previous round, in two hours.
func counters(number int) delivery.Round {
	var records []string
	start := (number - 1) * perRound
	for n := start; n < start+perRound; n++ {
		records = append(records, fmt.Sprintf(`{"n":%d,"at":"2026-01-01T0%d:00:00Z"}`, n, n%2))
	}
	return roundOf(uint64(number), uint64(start), records...)
}

func deliver(t *testing.T, s *sink, r delivery.Round) *pb.ChannelTotals {
	t.Helper()
	result, err := s.Deliver(t.Context(), r)
	if err != nil {
		t.Fatalf("round %d: %v", r.Number, err)
	}
	return result.Totals
}

// pausing returns a round whose attempt runs meanwhile after it has loaded the table.
func pausing(r delivery.Round, meanwhile func()) delivery.Round {
	read := r.Read
	r.Read = func(ctx context.Context, part *pb.ChannelRange) iter.Seq2[delivery.Record, error] {
		meanwhile()
		return read(ctx, part)
	}
	return r
}

func wantFatal(t *testing.T, err error, text string) {
	t.Helper()
	if fatal, ok := errors.AsType[*delivery.Fatal](err); !ok || !strings.Contains(fatal.Reason, text) {
		t.Errorf("got %v, want a fatal error with %q", err, text)
	}
}

func wantRetryable(t *testing.T, err error, text string) {
	t.Helper()
	if _, fatal := errors.AsType[*delivery.Fatal](err); fatal || err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q that is not fatal", err, text)
	}
}
