package broker

import (
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// TestBubbleLocateAboutNow locates times whose earlier records have not all arrived, or are not all committed.
func TestBubbleLocateAboutNow(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		a := c.archivedShard()
		expect := func(what string, ahead time.Duration, want int, put func()) {
			done := make(chan struct{})
			go func() { defer close(done); put() }()
			time.Sleep(50 * time.Millisecond)
			if got := a.locate(pb.Position_POSITION_AT_TIME, time.Now().Add(ahead).UnixMilli()); got != want {
				t.Errorf("%s: offset %d, want %d", what, got, want)
			}
			<-done
		}
		slowPut := func(d time.Duration) func() {
			return func() {
				leader := a.leaderNode()
				leader.stall(true)
				time.AfterFunc(d, func() { leader.stall(false) })
				a.add(1, 0)
			}
		}
		expect("a time between the third and the fourth put", 700*time.Millisecond, 3, func() { a.add(5, 300*time.Millisecond) })
		expect("a slow commit", 0, 6, slowPut(200*time.Millisecond))
		expect("a stalled commit", 0, 6, slowPut(800*time.Millisecond))
	})
}
