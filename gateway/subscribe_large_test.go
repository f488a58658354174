package gateway

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/form"
)

func incompressible(size int) string {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return string(data)
}

// createWithRecord creates a stream that accepts the largest records, and returns its id.
func (e *env) createWithRecord(name, data string) uint64 {
	id := e.create(name, 1)
	e.broker.editStream(id, func(s *pb.Stream) { s.MaxRecordKib = 10 << 10 })
	e.ok("DescribeStreamSummary", m{"StreamName": name}) // waits for the new metadata
	e.put(name, `"Data":"`, data)
	return id
}

// pauseWithinEvent subscribes, and stops reading in the middle of a large record.
func (e *env) pauseWithinEvent(consumer string) {
	s := e.subscribe(consumer, shard0, "TRIM_HORIZON", nil)
	_, err := io.CopyN(io.Discard, s.resp.Body, 64<<10)
	must(e.t, err)
}

func TestOversizedRecordsArriveIntact(t *testing.T) {
	form.Slow(t)
	overAll(t, func(t *testing.T, e *env) {
		const size = 3 << 19 // a whole number of pieces
		for i, data := range []string{incompressible(size), incompressible(size + 1), strings.Repeat("x", size-1)} {
			name := fmt.Sprint("s", i)
			id := e.createWithRecord(name, data)
			e.put(name, "k", "last")
			s := e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil)
			if got, _ := s.records(2); got != data+" last" {
				t.Errorf("the record of %d bytes has changed", len(data))
			}
			s.stop()
		}
	})
}

// With endlessGrace, the gateway treats a paused client like one that reads slowly.
func TestSlowReadersOfLargeRecordsDelayNobody(t *testing.T) {
	form.Slow(t)
	for name, c := range map[string]struct {
		data    string
		readers int
	}{
		"9 MiB":            {incompressible(9 << 20), 5},
		"9 MiB compressed": {strings.Repeat("x", 9<<20), 2},
		"1 MB":             {incompressible(1e6), 19},
		"1 MB compressed":  {strings.Repeat("x", 1e6), 19},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t, endlessGrace)
			busy, other := e.createWithRecord("busy", c.data), e.createWithRecord("other", c.data)
			for i := range c.readers {
				e.pauseWithinEvent(e.consumer(fmt.Sprint("slow", i), busy))
			}
			for _, id := range []uint64{other, busy} {
				e.subscribe(e.consumer("fast", id), shard0, "TRIM_HORIZON", nil).records(1)
			}
		})
	}
}

func TestSlowSubscriberOfALargeRecordYieldsItAndGetsItWhole(t *testing.T) {
	form.Slow(t)
	for name, data := range map[string]string{"plain": incompressible(9<<20 + 1), "encrypted": incompressible(9 << 20)} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t, neverOverdue, withProvider(&testProvider{}))
			id := e.createWithRecord("s", "first")
			if name == "encrypted" {
				e.encrypt("s", "alias/k")
			}
			e.put("s", "k", data)
			e.put("s", "k", "last")
			s := e.subscribe(e.consumer("slow", id), shard0, "TRIM_HORIZON", nil)
			memory := e.g.service.ReadMemory
			eventually(t, "the gateway writes the record", func() bool { return memory.SmallEvents.InUse()+memory.LargeEvents.InUse() > 0 })

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must(t, memory.Feeds.Acquire(ctx, memory.Feeds.Size))
			memory.Feeds.Release(memory.Feeds.Size)
			if got, _ := s.records(3); got != "first "+data+" last" {
				t.Error("the records have changed")
			}
		})
	}
}

func TestSlowSubscriberOfALargeCallYieldsItsBatchAndMissesNothing(t *testing.T) {
	form.Slow(t)
	for _, ending := range []string{"open", "closed"} {
		t.Run(ending, func(t *testing.T) {
			e := newEnv(t, neverOverdue)
			id := e.create("s", 1)
			var records []m
			var want []string
			for i := range 9 {
				want = append(want, fmt.Sprint(i)+incompressible(1e6))
				records = append(records, m{"PartitionKey": "k", "Data": []byte(want[i])})
			}
			e.ok("PutRecords", m{"StreamName": "s", "Records": records})
			if ending == "closed" {
				e.ok("SplitShard", m{"StreamName": "s", "ShardToSplit": shard0, "NewStartingHashKey": "1000"})
			} else {
				e.put("s", "k", "last")
				want = append(want, "last")
			}
			s := e.subscribe(e.consumer("slow", id), shard0, "TRIM_HORIZON", nil)
			memory := e.g.service.ReadMemory
			eventually(t, "the gateway writes an event", func() bool { return memory.LargeEvents.InUse() > 0 })

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must(t, memory.Feeds.Acquire(ctx, memory.Feeds.Size))
			memory.Feeds.Release(memory.Feeds.Size)
			if got, _ := s.records(len(want)); got != strings.Join(want, " ") {
				t.Error("the subscriber has missed or repeated records")
			}
		})
	}
}
