package bench

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/bench/client"
)

func TestStallDelaysAllRequestsThatWereDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 995*time.Millisecond)
		defer cancel()
		requests := newTally()
		for start := range (Load{Connections: 1, Rate: 500}).Starts(ctx, time.Now(), 0, 5) {
			if requests.count() == 9 {
				time.Sleep(300 * time.Millisecond)
			}
			requests.record(time.Since(start))
		}
		// The calls are 10 ms apart, so ten of the hundred waited for more than 200 ms.
		if l := requests.latency(); requests.count() != 100 || int(l.P50) != 0 || int(l.P90) != 200 || int(l.Max) != 300 {
			t.Errorf("%d requests, %s", requests.count(), l)
		}
	})
}

// countingTarget answers every request with an empty shard, and counts the calls of one operation.
func countingTarget(t *testing.T, op string, count func()) *client.Target {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.Header.Get("X-Amz-Target"), op) {
			count()
		}
		_, _ = io.WriteString(w, `{"Records":[]}`)
	}))
	t.Cleanup(server.Close)
	target, err := client.NewTarget(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	return target
}

func TestDrainRepeatsOnlyIfAsked(t *testing.T) {
	for repeat, want := range map[bool]int32{false: 1, true: 3} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var passes atomic.Int32
		s := &Stream{shards: []string{"shard"}}
		s.Target = countingTarget(t, "GetShardIterator", func() {
			if passes.Add(1) == 3 {
				cancel()
			}
		})
		if _, err := s.Get(ctx, Drain{Connections: 1, Duration: time.Hour, Repeat: repeat}); err != nil || passes.Load() != want {
			t.Errorf("repeat %v: %d passes; error: %v", repeat, passes.Load(), err)
		}
	}
}
