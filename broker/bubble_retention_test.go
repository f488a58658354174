package broker

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/values"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/form"
)

func (a *archived) setRetention(period time.Duration) {
	set := &pb.SetRetention{StreamId: a.stream.Id, Hours: uint32(period.Hours()), Increase: period > metadata.Retention(a.stream)}
	propose(a.c.t, a.c.nodes[0].broker(), &pb.Command{Op: &pb.Command_SetRetention{SetRetention: set}})
}

// expectOldest checks that readers get exactly the records from an offset on.
func (a *archived) expectOldest(offset int) {
	a.c.t.Helper()
	if got := a.locate(pb.Position_POSITION_TRIM_HORIZON, 0); got != offset {
		a.c.t.Fatalf("the oldest record is %d, want %d", got, offset)
	}
	a.expect(offset)
}

// runUntil moves a lone node's clock to a time, and makes the metadata count the step as uptime. Simulating each day would take seconds.
func (c *bubbleCluster) runUntil(at time.Time) {
	n := c.nodes[0]
	synctest.Wait() // so that no other command has the new time first
	n.setClock(time.Until(at))
	_, err := n.broker().meta.Propose(c.t.Context(), &pb.Command{TimeMs: at.UnixMilli(), Op: &pb.Command_NoteFrames{NoteFrames: &pb.NoteFrames{}}})
	must(c.t, err)
	if gaps := c.state().Cluster().GetGapsMs(); len(gaps) > 0 {
		c.t.Fatalf("the step has left the gaps %v", gaps)
	}
}

// withAndWithoutArchive runs f on a lone node. The bucket of a node without an archive stays empty.
func withAndWithoutArchive(t *testing.T, after time.Duration, f func(c *bubbleCluster, b *memBucket, hasArchive bool)) {
	for name, hasArchive := range map[string]bool{"on disk": false, "archived": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := new(memBucket)
			var options []func(*bubbleCluster)
			if hasArchive {
				options = append(options, withArchive(b, after))
			}
			inBubbleCluster(t, 1, func(c *bubbleCluster) { f(c, b, hasArchive) }, options...)
		})
	}
}

func TestBubbleRecordsExpireAfterAnHour_I17(t *testing.T) {
	withAndWithoutArchive(t, 5*time.Minute, func(c *bubbleCluster, b *memBucket, hasArchive bool) {
		a := c.archivedShard()
		a.setRetention(time.Hour)
		a.add(30, time.Minute)
		for _, offset := range []int{0, 15, 29} {
			time.Sleep(time.Until(time.UnixMilli(a.times[offset]).Add(time.Hour - time.Second)))
			if start, _ := a.logStarts(); hasArchive && start != len(a.times) {
				c.t.Fatalf("the records from %d on are still on the disk", start)
			}
			a.expectOldest(offset)
			time.Sleep(2 * time.Second)
			a.expectOldest(offset + 1)
		}
		a.awaitTrimmed(len(a.times))
		if hasArchive {
			time.Sleep(2*time.Hour + 15*time.Minute) // a sweep decides by metadata that is an hour old
			if left := b.keys("chunks/"); len(left) > 0 {
				c.t.Errorf("the bucket still has %v", left)
			}
		}
	})
}

// TestBubbleRecordsExpireAfterTenYears_I17 follows a quiet stream through twice its retention period.
func TestBubbleRecordsExpireAfterTenYears_I17(t *testing.T) {
	const period = 10 * values.Year
	perPeriod := form.Size(4, 20) // records
	withAndWithoutArchive(t, time.Hour, func(c *bubbleCluster, b *memBucket, hasArchive bool) {
		a := c.archivedShard()
		a.setRetention(period)
		began := time.Now()
		var files, metadataBytes [2]int // at the end of each period
		for i := range 2 * perPeriod {
			due := began.Add(time.Duration(i) * (period / time.Duration(perPeriod)))
			if expiring := i - perPeriod; expiring >= 0 {
				c.runUntil(due.Add(-time.Second))
				a.expectOldest(expiring)
				c.runUntil(due.Add(time.Second))
				a.expectOldest(expiring + 1)
			} else {
				c.runUntil(due)
			}
			a.add(1, 0)
			c.runUntil(due.Add(values.Day))
			time.Sleep(11 * time.Minute) // for the trim and the archive's rounds
			if start, _ := a.logStarts(); hasArchive && start != len(a.times) {
				c.t.Fatalf("the records from %d on are still on the disk", start)
			}
			var snapshot bytes.Buffer
			must(c.t, c.state().WriteSnapshot(&snapshot))
			files[i/perPeriod], metadataBytes[i/perPeriod] = len(c.nodes[0].disk.Files()), snapshot.Len()
		}
		if hasArchive {
			time.Sleep(2 * time.Hour) // for the sweep
		}
		a.expectOldest(perPeriod)
		chunks := len(b.keys("chunks/"))
		c.t.Logf("files %v, bytes of metadata %v, %d chunks", files, metadataBytes, chunks)
		if start, _ := a.logStarts(); start < perPeriod || (hasArchive && chunks != perPeriod) {
			c.t.Errorf("the log starts at %d, and the bucket has %d chunks", start, chunks)
		}
		if files[1] > files[0]+1 || metadataBytes[1] > metadataBytes[0]+32 {
			c.t.Error("the files or the metadata have grown in the second period")
		}
	})
}
