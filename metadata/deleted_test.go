package metadata

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const keepMs = 3_600_000

func deleteAndKeep(id uint64, after int64) *pb.Command {
	return &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{
		StreamId: id, TransitionAfterMs: after, WithConsumers: true, KeepMs: keepMs,
	}}}
}

func protect(name string, protected bool) *pb.Command {
	return &pb.Command{Op: &pb.Command_ProtectStream{ProtectStream: &pb.ProtectStream{Name: name, Protected: protected}}}
}

func undelete(id uint64, name string) *pb.Command {
	return &pb.Command{Op: &pb.Command_UndeleteStream{UndeleteStream: &pb.UndeleteStream{StreamId: id, Name: name}}}
}

func purge(id uint64, ifDue bool) *pb.Command {
	return &pb.Command{Op: &pb.Command_PurgeStream{PurgeStream: &pb.PurgeStream{StreamId: id, IfDue: ifDue}}}
}

// keep deletes a stream, and frees its name.
func (w *world) keep(id uint64) {
	w.tb.Helper()
	w.must(deleteAndKeep(id, 0))
	w.must(remove(id))
}

// drawDeletion returns a random command about protected and kept streams.
func drawDeletion(t *rapid.T, s *State, name string, id uint64) *pb.Command {
	for _, st := range s.Streams() {
		if st.GetDeletion() != nil && rapid.Bool().Draw(t, "a deleted stream") {
			id = st.GetId()
		}
	}
	return rapid.SampledFrom([]*pb.Command{
		deleteAndKeep(id, 0), deleteAndKeep(id, 100), remove(id), remove(id), undelete(id, name), undelete(id, name),
		purge(id, false), purge(id, true), protect(name, true), protect(name, false), compress(name, pb.Compression_COMPRESSION_SMALL),
	}).Draw(t, "deletion")
}

// checkClientDiff checks that ClientDiff(old, new) leads to the view of a gateway that starts with
// new, and has nothing that an older gateway does not know.
func checkClientDiff(t *rapid.T, old, new *State) {
	seen, want := (&View{}).Apply(ClientDiff(nil, old)), (&View{}).Apply(ClientDiff(nil, new))
	for _, e := range ClientDiff(old, new) {
		for _, s := range e.GetStreams() {
			if known := seen.Stream(s.GetId()); s.GetDeletion() != nil || known != nil && known.Name != s.GetName() {
				t.Fatalf("a gateway gets %v after %v", s, known)
			}
		}
		seen = seen.Apply([]*pb.MetadataEvent{e})
	}
	same := slices.Equal(seen.AllNames(), want.AllNames()) && len(slices.Collect(seen.All)) == len(want.AllNames())
	for v := range want.All {
		got := seen.StreamByName(v.Name)
		same = same && got != nil && got == seen.Stream(v.Id) && proto.Equal(got.Stream, v.Stream) && slices.Equal(got.Shards, v.Shards)
	}
	if !same {
		t.Fatalf("the events lead to\n%+v\ninstead of\n%+v", seen, want)
	}
}

// TestClientsCannotTellThatStreamsAreKept applies the same commands to a cluster that keeps deleted
// streams and to a cluster that does not. Clients must get the same results and see the same streams.
func TestClientsCannotTellThatStreamsAreKept(tb *testing.T) {
	seenBy := func(w *world) (all []string) {
		m := new(View).Apply(ClientDiff(nil, w.s))
		for _, name := range m.AllNames() {
			s := copyStream(m.StreamByName(name).Stream)
			s.TransitionAfterMs = 0 // clients don't see it
			all = append(all, fmt.Sprint(s, len(m.StreamByName(name).Shards)))
		}
		streams, shards := w.s.QuotaUse(&pb.Quota{Patterns: []string{"*"}})
		return append(all, fmt.Sprint(streams, shards, w.s.OpenShards()))
	}
	rapid.Check(tb, func(t *rapid.T) {
		keeping, plain := &world{tb: tb, s: NewState()}, &world{tb: tb, s: NewState()}
		for _, w := range []*world{keeping, plain} {
			w.must(initCmd(&pb.Limits{Shards: 6, OnDemandStreams: 1}))
			w.must(register("a", "disk"))
			w.active("s", 2, "a")
			w.active("t", 1, "a")
		}
		for range 40 {
			id, name := rapid.Uint64Range(1, 3).Draw(t, "id"), rapid.SampledFrom([]string{"s", "t"}).Draw(t, "name")
			onDemand := create(name, 2, "a")
			onDemand.GetCreateStream().Mode = pb.StreamMode_STREAM_MODE_ON_DEMAND
			after := plain.now + rapid.Int64Range(0, 2).Draw(t, "after")
			c := rapid.SampledFrom([]*pb.Command{
				create(name, 3, "a"), onDemand, created("a", 1, plain.refs(id, "a")...), activate(id), deleteAndKeep(id, after), remove(id),
				tag(id, 3, "k"), untag(id, "k"), retention(id, 48, true), registerConsumer(id, "c", 0), setPolicy(id, nil, "p"),
				setMode(id, pb.StreamMode_STREAM_MODE_ON_DEMAND, 0), plain.placed(count(id, 2), "a"), createQueue(id, "1", "q"),
			}).Draw(t, "command")
			if c.GetReplicasCreated() != nil && IsDeleted(plain.s.Stream(id)) {
				continue // brokers still report the replicas of a kept stream
			}
			keeping.now++
			plain.now++
			got := keeping.do(c)
			if d := c.GetDeleteStream(); d != nil {
				d.KeepMs = 0
			}
			want := plain.do(c)
			fromClient := c.GetRemoveStream() == nil && c.GetActivateStream() == nil
			if fromClient && (got.GetError() != want.GetError() || got.GetStatus() != want.GetStatus() || got.GetRefusal() != want.GetRefusal()) {
				t.Fatalf("%v: got %v, want %v", c, got, want)
			}
			if got, want := seenBy(keeping), seenBy(plain); !slices.Equal(got, want) {
				t.Fatalf("after %v, clients see\n%q\ninstead of\n%q", c, got, want)
			}
		}
	})
}

func TestProtectedStreamIsNotDeleted(t *testing.T) {
	w := newWorld(t, "a", "b", "c")
	id := w.active("s", 1, "a")
	w.must(protect("s", true))
	w.refusesFor(stream.WrongState, pb.Refusal_REFUSAL_PROTECTED, deleteID(id))
	w.refusesFor(stream.WrongState, pb.Refusal_REFUSAL_PROTECTED, deleteAndKeep(id, 0))
	w.refuses(stream.WrongState, purge(id, false))
	w.must(protect("s", false))
	w.must(deleteAndKeep(id, 0))
	w.refuses(stream.NotFound, protect("s", true))
}

func TestUndeleteBringsEverythingBack(t *testing.T) {
	w := newWorld(t, "a", "b")
	id := w.active("s", 2, "a", "b")
	w.must(tag(id, 3, "k"))
	w.must(registerConsumer(id, "c", 0))
	w.must(startEncryption(id, "key"))
	before := w.s
	w.keep(id)
	w.refuses(stream.Invalid, create("deleted/s/1", 1, "a"))

	other := w.active("s", 1, "a")
	w.refuses(stream.AlreadyExists, undelete(id, "s"))
	w.refuses(stream.Invalid, undelete(id, "t")) // its data key is bound to the name
	w.must(setPolicy(other, nil, "p"))
	w.keep(other)
	w.refuses(stream.Invalid, undelete(other, "t"))
	for range 2 { // the command may be repeated
		w.must(undelete(id, "s"))
	}
	if !proto.Equal(w.s.StreamByName("s"), before.Stream(id)) || !slices.Equal(w.s.Shards(id), before.Shards(id)) || w.s.OpenShards() != 2 {
		t.Errorf("got %v with %d open shards, want %v", w.s.StreamByName("s"), w.s.OpenShards(), before.Stream(id))
	}

	w.must(purge(other, false))
	w.refuses(stream.NotFound, undelete(other, "s"))
	w.must(remove(other))
	w.must(purge(other, false)) // a repeat
	if len(w.s.Streams()) != 1 {
		t.Errorf("streams: %v", w.s.Streams())
	}
}

func TestKeptStreamFinishesItsReshard(t *testing.T) {
	w := newWorld(t, "a")
	id := w.active("s", 1, "a")
	w.must(w.placed(count(id, 2), "a"))
	w.keep(id)
	w.createdAll(id)
	w.must(sealParents(id))
	w.sealAll(id)
	if w.s.OpenShards() != 0 {
		t.Errorf("a kept stream counts with %d shards", w.s.OpenShards())
	}
	w.must(undelete(id, "t"))
	if s := w.s.StreamByName("t"); s.GetStatus() != pb.StreamStatus_STREAM_STATUS_ACTIVE || w.s.OpenShards() != 2 {
		t.Errorf("%v with %d open shards", s, w.s.OpenShards())
	}
}

func TestNewStreamsAndQueuesAreNotKept(t *testing.T) {
	w := newWorld(t, "a", "b", "c")
	queue := w.activeQueue(w.active("s", 1, "a"), "q")
	for _, id := range []uint64{queue, w.must(create("t", 1, "a")).GetStreamId()} {
		if w.keep(id); w.s.Stream(id) != nil {
			t.Errorf("the cluster keeps %v", w.s.Stream(id))
		}
	}
}

func TestKeepTimeCountsOnlyLivedTime(t *testing.T) {
	const year = 365 * dayMs
	for name, clock := range map[string]struct{ atDeletion, afterwards int64 }{
		"right": {}, "jumps ahead": {0, year}, "is ahead, and is corrected": {year, -year},
	} {
		w := newWorld(t, "a")
		w.jumps = true
		id := w.active("s", 1, "a")
		w.now += clock.atDeletion
		w.must(deleteAndKeep(id, w.now+1))
		w.now += clock.afterwards
		w.must(purge(id, true))
		for lived := time.Minute; lived <= keepMs*time.Millisecond; lived += time.Minute {
			if !IsSoftDeleted(w.s.Stream(id)) {
				t.Fatalf("the clock %s: purged before %v", name, lived)
			}
			w.now += time.Minute.Milliseconds()
			w.must(purge(id, true))
		}
		if w.do(remove(id)); w.s.Stream(id) != nil {
			t.Errorf("the clock %s: the stream stays: %v", name, w.s.Stream(id))
		}
	}
}

func TestDeletionsStopAtTheLimitOfKeptStreams(t *testing.T) {
	for _, c := range []struct{ streams, shards, policy int }{
		{125, maxKeptShards / 125, 0},
		{16, 1, maxKeptBytes / 16},
	} {
		w := newWorld(t, "a")
		hasRoom := func(cmd *pb.Command) bool { return w.s.CheckRoomToKeep(cmd.GetDeleteStream(), w.now) == nil }
		old, large := w.active("old", 1, "a"), w.active("large", maxKeptShards, "a")
		w.now += keepMs
		w.keep(large)
		policy := strings.Repeat("p", c.policy)
		var last uint64
		for i := range c.streams {
			last = w.active("loop", c.shards, "a")
			w.must(setPolicy(last, nil, policy))
			if !hasRoom(deleteAndKeep(last, 0)) {
				t.Fatalf("%+v: deletion %d is refused", c, i)
			}
			w.keep(last)
		}
		young := w.active("young", 1, "a")
		if hasRoom(deleteAndKeep(young, 0)) {
			t.Errorf("%+v: the cluster would keep a stream above the limit", c)
		}
		if !hasRoom(deleteAndKeep(old, 0)) || !hasRoom(deleteID(young)) || !hasRoom(deleteAndKeep(last, 0)) {
			t.Errorf("%+v: the limit refuses an old stream, a stream that is not kept, or a retry", c)
		}
		w.must(purge(last, false))
		if !hasRoom(deleteAndKeep(young, 0)) {
			t.Errorf("%+v: a purge makes no room", c)
		}
	}
}
