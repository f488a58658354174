package memo

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallersShareAResultForAPauseThatFollowsItsCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache, runs := Cache[string, int]{Factor: 100, MaxKeys: 2}, 0
		expect := func(key string, want int) {
			t.Helper()
			got, _, err := cache.Get(t.Context(), key, func(context.Context) (int, error) {
				time.Sleep(50 * time.Millisecond)
				runs++
				return runs, nil
			})
			if got != want || err != nil {
				t.Errorf("%s: got %d, %v, want %d", key, got, err, want)
			}
		}
		var callers sync.WaitGroup
		for range 5 {
			callers.Go(func() { expect("a", 1) })
		}
		callers.Wait()
		time.Sleep(4 * time.Second)
		expect("a", 1)
		time.Sleep(time.Second)
		expect("a", 2)
		expect("b", 3)
		expect("c", 4) // replaces a
		expect("b", 3)
		expect("a", 5)
	})
}
