package broker

import (
	"math"
	"testing"
	"time"

	"shardstream/admin/lag"
	"shardstream/internal/usage"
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

// TestBubbleGrowthAcrossASplit keeps a stream's rate, while its records move to shards that other brokers lead.
func TestBubbleGrowthAcrossASplit(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		const pause = 2 * time.Second
		a, began := c.archivedShard(), time.Now()
		a.add(60, pause)
		c.reshard(&pb.Reshard{StreamId: a.stream.Id, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: 2})
		child := uint32(1)
		if a.leader(child) == a.leader(0) {
			child++
		}
		if a.leader(child) == a.leader(0) {
			c.t.Fatal("the parent's leader leads both children")
		}
		a.shard.number = child
		a.add(30, pause)

		var stored, growth float64
		for _, b := range c.brokers() {
			r, err := b.Data().Stored(c.t.Context(), &pb.StoredRequest{StreamIds: []uint64{a.stream.Id}, Growth: true})
			must(c.t, err)
			stored += float64(r.Bytes[a.stream.Id])
			growth += float64(r.Growth[a.stream.Id].GetBytes())
		}
		want := stored / time.Since(began).Seconds() * usage.GrowthPeriod.Seconds()
		if math.Abs(growth/want-1) > 0.1 {
			c.t.Errorf("the stream grows by %.0f bytes in a day, want %.0f", growth, want)
		}
	})
}
