package broker

import (
	"testing"
	"time"

	"shardstream/admin/lag"
	pb "shardstream/proto/shardstream/v1"
)

// TestBubblePreviewsAndReachOfOldRecords gives a stream one record in each of 12 hours, and then shortens its retention.
func TestBubblePreviewsAndReachOfOldRecords(t *testing.T) {
	withAndWithoutArchive(t, 5*time.Minute, func(c *bubbleCluster, _ *memBucket, hasArchive bool) {
		a, ctx, b := c.archivedShard(), c.t.Context(), c.nodes[0].broker()
		arrival := func(record int) time.Time { return time.UnixMilli(a.times[0]).Add(time.Duration(record) * time.Hour) }
		for record := range 12 {
			a.add(1, 0)
			c.runUntil(arrival(record + 1))
		}
		time.Sleep(11 * time.Minute) // for the archive's rounds
		now := arrival(12).Add(11 * time.Minute)
		cluster := b.lagCluster()()
		s := cluster.Meta.Stream(a.stream.Id)
		for hours, want := range map[int32]uint64{24: 0, 13: 0, 12: 1, 6: 7, 1: 12} {
			p := cluster.Preview(ctx, s, lag.Deletion{RetentionHours: hours}, now.UnixMilli())
			if p.Deleted.Records != want || p.Size.Records != 12 || p.Deleted.Partial {
				c.t.Errorf("%d h would delete %+v of %+v, want %d records", hours, p.Deleted, p.Size, want)
			}
		}
		expectReach := func(oldest int, deletedBy lag.Cause) {
			c.t.Helper()
			cluster := b.lagCluster()()
			reach := cluster.MeasureSize(ctx, cluster.Meta.Stream(s.Id)).Reach
			tolerance := time.Second
			if hasArchive { // the estimate is the cutoff
				tolerance = time.Hour
			}
			early := arrival(oldest).Sub(time.UnixMilli(reach.OldestMs))
			if early.Abs() > tolerance || reach.DeletedBy != deletedBy || reach.OldestEstimated != hasArchive {
				c.t.Errorf("the reach is %+v, which is %v before record %d; want it deleted by %q", reach, early, oldest, deletedBy)
			}
		}
		expectReach(0, "")

		a.setRetention(6 * time.Hour)
		a.expectOldest(7) // as the preview has said
		c.runUntil(now.Add(30 * time.Minute))
		expectReach(7, lag.ByRetention)

		r, err := b.Data().Stored(ctx, &pb.StoredRequest{StreamIds: []uint64{s.Id}, Growth: true})
		must(c.t, err)
		if growth := r.Growth[s.Id].GetBytes(); growth >= 0 || uint64(-growth) != r.Bytes[s.Id] {
			c.t.Errorf("an idle stream with %d bytes grows by %d in a day", r.Bytes[s.Id], growth)
		}
	})
}
