package shards

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

func TestAppendsFormGroupsOnlyWhileTheyQueueUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var groups appendGroups
		wantDelay := func(situation string, want time.Duration) {
			t.Helper()
			began := time.Now() // the bubble's clock
			groups.enter()
			if got := time.Since(began); got != want {
				t.Fatalf("%s: the call waited for %s, want %s", situation, got, want)
			}
		}
		for range congestedCalls - 1 {
			wantDelay("few calls in flight", 0)
		}
		wantDelay("alone in its group", groupDelay)
		for range groupCalls - 1 {
			go groups.enter()
		}
		synctest.Wait()
		wantDelay("the last of a full group", 0)
		wantDelay("the first of the next group", groupDelay)

		for range congestedCalls + groupCalls + 1 {
			groups.leave()
		}
		time.Sleep(congestedFor)
		wantDelay("after the congestion", 0)
	})
}

func TestOnlySmallPutsIntoManyShardsAreScattered(t *testing.T) {
	for _, c := range []struct {
		batches, size int
		want          bool
	}{{20, 1000, true}, {1, 1000, false}, {20, 10_000, false}} {
		batches := slices.Repeat([]*pb.ShardBatch{{Batch: make([]byte, c.size)}}, c.batches)
		if got := isScattered(batches); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
