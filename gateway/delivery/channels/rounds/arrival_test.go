package rounds

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// putEstimated puts a record whose arrival time the leader only estimates, and returns the prefix of its correct key.
func (w *world) putEstimated() string {
	w.estimates = true
	w.put(w.State.Shards(w.ID)[0], true)
	return "lake/data/" + time.Now().UTC().Format("1504")
}

func (w *world) expectOneObject(prefix string) {
	w.T.Helper()
	w.checkDelivered("lake")
	if got := slices.Collect(maps.Keys(w.objects)); len(got) != 1 || !strings.HasPrefix(got[0], prefix) {
		w.T.Errorf("got the objects %q, want one that begins with %s", got, prefix)
	}
}

func TestKeyHasTheExactArrivalTime(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		var prefix string
		w.Do(func() { prefix = w.putEstimated() })
		w.after(time.Minute, func() { w.expectOneObject(prefix) })
	})
}

func TestUnreadableFirstRecordIsAFailureUntilItIsRead(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		var prefix string
		w.Do(func() { prefix, w.unreadable = w.putEstimated(), errors.New("the archive is down") })
		w.after(20*time.Minute, func() {
			if e := w.channel("lake").Error; e.GetFailures() == 0 || e.GetFailures() > 90 || !strings.Contains(e.GetText(), "the archive is down") {
				w.T.Errorf("after 20 minutes, the channel's error is %v", e)
			}
			w.unreadable = nil
		})
		w.after(2*maxBackoff, func() {
			w.expectOneObject(prefix)
			if e := w.channel("lake").Error; e.GetFailures() > 0 {
				w.T.Errorf("the channel still fails: %v", e)
			}
		})
	})
}

func TestKeySkipsTheTimeOfExpiredRecords(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		var prefix string
		w.Do(func() {
			w.putEstimated()
			w.unreadable = errors.New("the archive is down")
		})
		w.after(20*time.Minute, func() {
			prefix, w.unreadable = w.putEstimated(), nil
			w.Expire(w.State.Shards(w.ID)[0].Number, 1)
		})
		w.after(2*maxBackoff, func() { w.expectOneObject(prefix) })
	})
}

// A channel whose metadata does not change for a minute counts as having no gateway (admin/lag).
func TestWaitForTheArchiveIsReportedEveryMinute(t *testing.T) {
	down := stream.Errorf(stream.Unavailable, "archive", "not now")
	for _, err := range []error{down, stream.WithReason(down, stream.ArchiveLoading)} {
		scenario(t, 1, func(w *world, _ *process) {
			var prefix string
			w.Do(func() { prefix, w.unreadable = w.putEstimated(), err })
			time.Sleep(time.Minute)
			for range 900 {
				var last *pb.ChannelError
				w.after(time.Second, func() { last = w.channel("lake").Error })
				if time.Since(time.UnixMilli(last.GetAtMs())) > time.Minute {
					w.T.Fatalf("the last error is over a minute old: %v", last)
				}
			}
			w.Do(func() { w.unreadable = nil })
			w.after(time.Minute, func() { w.expectOneObject(prefix) })
		})
	}
}

func TestManySlowFirstRecordsMakeSmallerRounds(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		var prefix string
		w.Do(func() {
			prefix, w.readTime = w.putEstimated(), 5*time.Second
			for range 60 {
				sh := w.openShard()
				w.put(sh, true)
				w.Split(sh)
			}
		})
		w.after(time.Minute, func() {
			if len(w.objects) == 0 {
				w.T.Error("nothing was delivered in the first minute")
			}
		})
		w.after(10*time.Minute, func() {
			w.checkDelivered("lake")
			for key := range w.objects {
				if e := w.channel("lake").Error; e != nil || !strings.HasPrefix(key, prefix) {
					w.T.Errorf("got the object %s and the error %v", key, e)
				}
			}
		})
	})
}
