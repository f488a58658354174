package archive

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowLoadsReachTheirReaders has more readers than the cache has room for. Each load takes longer
// than a reader waits, so its result must stay until the reader's next attempt.
func TestSlowLoadsReachTheirReaders(t *testing.T) {
	const readers, chunks = 40, 3
	for _, limit := range []int64{32 << 20, 128 << 20, 256 << 20} {
		synctest.Test(t, func(t *testing.T) {
			c := newCache(limit, nil)
			defer c.close()
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			var loads, served, tooLarge atomic.Int64
			fill := func(context.Context, *entry) (int64, error) {
				time.Sleep(1500*time.Millisecond + time.Duration(loads.Add(1)%7)*time.Millisecond)
				if size := c.expire(); size > limit {
					tooLarge.Store(size)
				}
				return defaultChunkBytes, nil
			}
			var reading sync.WaitGroup
			for r := range readers {
				reading.Go(func() {
					for n := 0; n < chunks && ctx.Err() == nil; time.Sleep(100 * time.Millisecond) { // a gateway's pause
						if _, err := c.get(ctx, load{key: fmt.Sprint(r, "/", n), size: defaultChunkBytes, fill: fill}); err == nil {
							served.Add(1)
							n++
						}
					}
				})
			}
			reading.Wait()
			if served.Load() != readers*chunks || loads.Load() != readers*chunks {
				t.Errorf("a cache of %d MiB has served %d of %d chunks with %d loads", limit>>20, served.Load(), readers*chunks, loads.Load())
			}
			if size := tooLarge.Load(); size != 0 {
				t.Errorf("a cache of %d MiB has grown to %d MiB", limit>>20, size>>20)
			}
		})
	}
}
