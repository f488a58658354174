package metadata

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"shardstream/placement/ondemand"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func forget(id uint64, beforeMs int64) *pb.Command {
	return &pb.Command{Op: &pb.Command_ForgetShards{ForgetShards: &pb.ForgetShards{StreamId: id, ClosedBeforeMs: beforeMs}}}
}

// expireAll expires the shards that are old enough, and returns the time before which they were closed.
func (w *world) expireAll(id uint64) (beforeMs int64) {
	var all []uint32
	for _, sh := range w.s.Shards(id) {
		all = append(all, sh.GetNumber())
	}
	w.must(expire(id, all...))
	return ExpiredBefore(w.s.Cluster(), w.s.Stream(id), w.now)
}

// scaleDaily doubles and halves a stream of four shards on each day.
func (w *world) scaleDaily(id uint64, days int, forgets bool) {
	for i := range 2 * days {
		w.now += dayMs / 2
		w.resharded(count(id, uint32(8-4*(i%2))), "a")
		if before := w.expireAll(id); forgets {
			w.must(forget(id, before))
		}
	}
}

func sameShards(a, b []*pb.Shard) bool {
	return slices.EqualFunc(a, b, func(x, y *pb.Shard) bool { return proto.Equal(x, y) })
}

func unexpired(shards []*pb.Shard) []*pb.Shard {
	return slices.DeleteFunc(slices.Clone(shards), isExpired)
}

func TestAgeAddsNoMetadata(t *testing.T) {
	cost := func(days int) (shards, snapshot, watch int) {
		w := newWorld(t, "a")
		id := w.active("s", 4, "a")
		w.scaleDaily(id, days, true)
		if next := NextNumber(w.s.Shards(id)); int(next) < 4+12*days || next != w.s.Stream(id).GetNextShardNumber() {
			t.Errorf("after %d days, the next shard gets the number %d", days, next)
		}
		for _, e := range ClientDiff(nil, w.s) {
			watch += proto.Size(e)
		}
		return len(w.s.Shards(id)), len(encode(t, w.s)), watch
	}
	shards, snapshot, watch := cost(10)
	oldShards, oldSnapshot, oldWatch := cost(1000)
	// Higher numbers take more bytes.
	if oldShards != shards || oldSnapshot > snapshot*5/4 || oldWatch > watch*5/4 {
		t.Errorf("shards, bytes of a snapshot and of a watch grow from %d, %d, %d to %d, %d, %d", shards, snapshot, watch, oldShards, oldSnapshot, oldWatch)
	}
}

// TestForgettingChangesNoOtherShard gives the same random commands to a state that forgets and to one
// that does not, and then refounds both.
func TestForgettingChangesNoOtherShard(t *testing.T) {
	var states [2]*State
	for i := range states {
		w := newWorld(t, "a", "b", "c")
		id := w.active("s", 4, "a")
		w.activeQueue(id, "q")
		w.resharded(merge(id, 2, 3), "a")
		w.resharded(split(id, 4, stream.HashKey{Hi: 3 << 62}), "a")
		w.resharded(merge(id, 0, 1), "a")
		w.resharded(merge(id, 7, 5), "a") // the numbers 0 to 5 are those that fillAny prefers
		w.now += 2 * dayMs
		w.resharded(split(id, 6, stream.HashKey{Hi: 7 << 61}), "a")
		w.must(forget(id, int64(i)*w.expireAll(id)))
		states[i] = w.s
	}
	if all, kept := states[0].Shards(1), states[1].Shards(1); len(all) != 11 || len(kept) != 5 {
		t.Fatalf("%d of %d shards are kept", len(kept), len(all))
	}
	op := (&pb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for seed := range uint64(300) {
		r, whole, forgot := rand.New(rand.NewPCG(seed, 0)), states[0], states[1]
		check := func(after any) {
			if !sameShards(unexpired(whole.Shards(1)), unexpired(forgot.Shards(1))) {
				t.Fatalf("seed %d: after %v, the shards are\n%v\ninstead of\n%v", seed, after, forgot.Shards(1), whole.Shards(1))
			}
		}
		for range 30 {
			c := &pb.Command{TimeMs: whole.now()}
			fillAny(r, c.ProtoReflect().Mutable(op.Get(r.IntN(op.Len()))).Message(), 0)
			var want, got *pb.CommandResult
			whole, want = whole.Apply(whole.Index()+1, c)
			if forgot, got = forgot.Apply(forgot.Index()+1, c); got.GetError() != want.GetError() {
				t.Fatalf("seed %d: %v gives %v instead of %v", seed, c, got, want)
			}
			check(c)
		}
		forgot = decode(t, encode(t, forgot))
		successor := SuccessorConfig{ClusterID: "next", NowMs: whole.now(), Founder: "a"}
		whole, forgot = whole.NewSuccessorState(successor), forgot.NewSuccessorState(successor)
		check("a refounding")
	}
}

// TestWatchersOfForgottenShards follows a stream with watchers that skip states. A watcher of an older release
// indexes its list by number, and appends each shard that it does not know.
func TestWatchersOfForgottenShards(t *testing.T) {
	w, whole := newWorld(t, "a"), newWorld(t, "a")
	id := w.active("s", 4, "a")
	whole.active("s", 4, "a")
	var seen *State
	view := new(View)
	for _, days := range []int{3, 1, 0, 5, 1} {
		w.scaleDaily(id, days, true)
		whole.scaleDaily(id, days, false)
		w.must(tag(id, 9, "k"))
		view = view.Apply(ClientDiff(seen, w.s))
		seen = w.s

		got, want := view.Stream(id), new(View).Apply(Diff(nil, whole.s)).Stream(id)
		if !slices.Equal(got.Shards, w.s.Shards(id)) || got.ExpiredMs != want.ExpiredMs || got.Shard(uint32(len(want.Shards))) != nil {
			t.Fatalf("the view has the trim horizon %d instead of %d, and the shards %v", got.ExpiredMs, want.ExpiredMs, got.Shards)
		}
		for _, sh := range want.Shards {
			if got.Shard(sh.GetNumber()).GetState() != sh.GetState() {
				t.Fatalf("the view has %v instead of %v", got.Shard(sh.GetNumber()), sh)
			}
		}
	}
}

func TestAncestorsOfAHotKeyStay(t *testing.T) {
	w := newWorld(t, "a")
	id := w.active("s", 1, "a")
	for i := range ondemand.Tries + 1 {
		w.resharded(split(id, uint32(max(0, 2*i-1)), stream.HashKey{Hi: 1 << (63 - i)}), "a")
	}
	w.now += 2 * dayMs
	w.must(forget(id, w.expireAll(id)))
	sh := w.s.Shard(id, NextNumber(w.s.Shards(id))-1)
	for range ondemand.Tries {
		if sh = w.s.Shard(id, sh.GetParents()[0]); sh.GetForgotten() {
			t.Fatalf("the ancestor %d is forgotten", sh.GetNumber())
		}
	}
}

func TestForgettingChangesTheSnapshotFormat(t *testing.T) {
	w := newWorld(t, "a", "b")
	id := w.active("s", 4, "a")
	w.scaleDaily(id, 3, false)
	format := func() uint32 {
		var first pb.SnapshotChunk
		must(t, protodelim.UnmarshalFrom(bytes.NewReader(encode(t, w.s)), &first))
		return first.GetHeader().GetFormatVersion()
	}
	if format() != 1 {
		t.Errorf("snapshots have the format %d", format())
	}
	closedMs, ok := w.s.OldestForgettable(id)
	if !ok || closedMs != w.s.Shard(id, 0).GetClosedMs() {
		t.Fatalf("the oldest shard to forget: %d, %v", closedMs, ok)
	}
	w.must(forget(id, w.now))
	if _, ok := w.s.OldestForgettable(id); ok || format() != formatForgotten {
		t.Errorf("a shard is left to forget, or snapshots have the format %d", format())
	}
	w.refusesFor(stream.NotFound, pb.Refusal_REFUSAL_SHARD_UNKNOWN, w.placed(merge(id, 0, 1), "a"))
}

// TestBackupByAnOlderReleaseOpens writes what an older watcher has received as a snapshot, as its command
// "backup" does. That release keeps the fields that it does not know.
func TestBackupByAnOlderReleaseOpens(t *testing.T) {
	w := newWorld(t, "a")
	id := w.active("s", 4, "a")
	w.scaleDaily(id, 3, true)
	d := newDraft(w.s, w.s.Index(), &pb.Command{})
	older := d.edit(d.entry(id))
	older.shards = nil
	for number := range NextNumber(w.s.Shards(id)) {
		sh := copyShard(w.s.Shard(id, number))
		sh.Forgotten = false
		older.shards = append(older.shards, sh)
	}

	want := w.s.Shards(id)
	w.s = decode(t, encode(t, d.finish()))
	w.must(forget(id, w.now))
	if got := w.s.Shards(id); !sameShards(got, want) {
		t.Errorf("the backup leads to the shards %v instead of %v", got, want)
	}
}
