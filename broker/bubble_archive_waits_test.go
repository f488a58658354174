package broker

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/internal/wait"
)

func TestBubbleArchiveStatusNamesWaitingReaders(t *testing.T) {
	t.Parallel()
	b := new(memBucket)
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		a := c.archivedShard()
		a.add(5, 0)
		a.awaitTrimmed(5)
		b.setFault(func(ctx context.Context, op, key string) error {
			if op == "get" && strings.HasPrefix(key, "chunks/") {
				return wait.For(ctx, 30*time.Second)
			}
			return nil
		})
		expect := func(warns bool) {
			c.t.Helper()
			r := health.Examine(c.view())
			if r.Healthy() == warns || strings.Contains(fmt.Sprint(r.Findings), "of stream s have waited") != warns {
				c.t.Errorf("the findings are %v", r.Findings)
			}
		}
		for _, warns := range []bool{false, true} {
			for range 10 {
				a.expectRefusal(0, "has not responded")
				time.Sleep(time.Second)
			}
			expect(warns)
		}
		a.expect(0)
		expect(false)
	}, withArchive(b, testLocalTime))
}
