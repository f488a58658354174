package rounds

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// disks is a copy of the cluster's data directories.
type disks struct {
	state *metadata.State
	view  *metadata.View
	logs  map[uint32]*shardLog
}

func (w *world) copyDisks() (d disks) {
	w.Do(func() {
		d = disks{w.State, w.View, make(map[uint32]*shardLog)}
		for n, l := range w.Logs {
			d.logs[n] = &shardLog{Records: slices.Clone(l.Records), Start: l.Start}
		}
	})
	return d
}

// runFrom starts the cluster from disks, puts records into one shard, and stops when they are due.
func (w *world) runFrom(d disks, valid ...bool) disks {
	var p *process
	w.Do(func() {
		w.State, w.View, w.Logs = d.state, d.view, d.logs
		for _, v := range valid {
			w.put(w.State.Shard(w.ID, 0), v)
		}
		p = w.start()
	})
	time.Sleep(15 * time.Second)
	p.stop()
	return w.copyDisks()
}

func (w *world) expectAllStored() {
	w.T.Helper()
	stored := w.stored("lake")
	for _, r := range w.all {
		if stored[r.data] == 0 {
			w.T.Errorf("D10: the store lacks the record %s", r.data)
		}
	}
}

func (w *world) expectWarning(want string) {
	w.T.Helper()
	if c := w.channel("lake"); !strings.Contains(c.Reason, want) || want == "" && c.Reason != "" || c.Error.GetFailures() > 0 {
		w.T.Errorf("D11: want the warning %q and no failure, got %v", want, c)
	}
}

// Both copies have the same oldest record, so they plan the same keys.
func TestCopiesWithTheSameKeys(t *testing.T) {
	scenario(t, 1, func(w *world, p *process) {
		p.stop()
		w.Do(func() { w.put(w.State.Shard(w.ID, 0), true) })
		first, second := w.copyDisks(), w.copyDisks()
		w.runFrom(first, true, false)
		w.Do(func() { clear(w.marks) }) // as if the role could not write them
		w.runFrom(second, false, true)
		w.Do(func() {
			w.expectAllStored()
			w.expectWarning("has other records")
		})
	})
}

func TestCopiesNoticeEachOtherAndGoOn(t *testing.T) {
	scenario(t, 1, func(w *world, p *process) {
		p.stop()
		production := w.runFrom(w.copyDisks(), true)
		twin := w.copyDisks()
		for range 2 * 4 { // more rounds than the bucket keeps marks
			production = w.runFrom(production, true)
		}
		w.Do(func() { w.expectWarning("") })
		w.runFrom(twin, true)
		w.Do(func() { w.expectWarning("a round that this cluster does not know") })
		w.runFrom(production, true)
		w.Do(func() {
			w.expectWarning("a round that this cluster does not know")
			w.Must(&pb.Command{Op: &pb.Command_ChangeChannel{ChangeChannel: &pb.ChangeChannel{
				StreamId: w.ID, ChannelId: "lake", Change: &pb.ChangeChannel_Update{Update: &pb.ChannelUpdate{}},
			}}})
		})
		w.runFrom(w.copyDisks(), true)
		w.Do(func() {
			w.expectAllStored()
			if w.expectWarning(""); len(w.marks) > 5 {
				t.Errorf("the bucket has %d marks", len(w.marks))
			}
		})
	})
}

func TestCopiesOfTheBucket(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		var objects map[string][]byte
		var marks map[string]bool
		w.Do(func() { w.put(w.openShard(), true) })
		w.after(3*time.Second, func() {
			objects, marks = maps.Clone(w.objects), maps.Clone(w.marks)
			w.put(w.openShard(), true)
		})
		w.after(3*time.Second, func() {
			w.objects, w.marks, w.all[1].gone = objects, marks, true
			w.put(w.openShard(), true)
		})
		w.after(time.Minute, func() {
			if e := w.channel("lake").Error; len(w.objects) != 1 || !strings.Contains(e.GetText(), "is an older copy: it lacks round 2") {
				t.Errorf("D11: the copy has %d objects, and the error is %v", len(w.objects), e)
			}
			clear(w.marks)
		})
		w.after(maxBackoff+time.Second, func() {
			if w.expectWarning("has no mark"); len(w.objects) != 2 {
				t.Errorf("the copy has %d objects", len(w.objects))
			}
		})
	})
}
