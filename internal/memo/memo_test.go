package memo

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallersShareAResultUntilItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache Cache[int, int]
		expect := func(key, computations int) {
			t.Helper()
			got, err := cache.Get(t.Context(), key, func(_ context.Context, previous int) (int, time.Duration) {
				time.Sleep(50 * time.Millisecond)
				return previous + 1, 5 * time.Second
			})
			if got != computations || err != nil {
				t.Errorf("key %d: got %d, %v, want %d", key, got, err, computations)
			}
		}
		var callers sync.WaitGroup
		for range 5 {
			callers.Go(func() { expect(0, 1) })
		}
		callers.Wait()
		time.Sleep(4 * time.Second)
		expect(0, 1)
		time.Sleep(time.Second)
		expect(0, 2)
		for key := range maxKeys { // the last one replaces key 0
			expect(key+1, 1)
		}
		expect(0, 1)
	})
}
