package metadata

import (
	"fmt"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

// costs are commands, each with the size of the cluster that should not matter to it.
var costs = []struct {
	name         string
	small, large int
	prepare      func(w *world, size int) *pb.Command
}{
	{"CreateStream beside streams", 100, 10_000, func(w *world, size int) *pb.Command {
		addStreams(w, size)
		c := create("new", 1, "a")
		c.GetCreateStream().Mode, c.GetCreateStream().CreatingLimit = pb.StreamMode_STREAM_MODE_ON_DEMAND, 1<<20
		return c
	}},
	{"tag beside streams", 100, 10_000, func(w *world, size int) *pb.Command {
		addStreams(w, size)
		return tag(w.active("tagged", 1, "a"), 9, "k")
	}},
	{"tag on shards", 100, 50_000, func(w *world, size int) *pb.Command { return tag(w.active("tagged", size, "a"), 9, "k") }},
}

func addStreams(w *world, n int) {
	for i := range n {
		w.must(create(fmt.Sprint("stream-", i), 1, "a"))
	}
}

// change returns a function that applies a command to a cluster of some size, and computes the difference.
func change(tb testing.TB, prepare func(*world, int) *pb.Command, size int) func() {
	w := &world{tb: tb, s: NewState(), now: 1000}
	w.must(initCmd(&pb.Limits{OnDemandStreams: 1 << 20}))
	w.must(register("a", "disk"))
	c := prepare(w, size)
	return func() {
		next, res := w.s.Apply(w.index+1, c)
		if res.GetError() != 0 || len(Diff(w.s, next)[0].GetStreams()) != 1 {
			tb.Fatal(res)
		}
	}
}

func TestChangesAllocateWhatTheyChange(t *testing.T) {
	allocated := func(f func()) uint64 {
		const runs = 100
		return testkit.Allocated(func() {
			for range runs {
				f()
			}
		}) / runs
	}
	for _, c := range costs {
		small, large := allocated(change(t, c.prepare, c.small)), allocated(change(t, c.prepare, min(c.large, 5000)))
		if large > small*3/2 {
			t.Errorf("%s: %d bytes in a small cluster, and %d in a large one", c.name, small, large)
		}
	}
}

func BenchmarkChange(b *testing.B) {
	for _, c := range costs {
		for _, size := range []int{c.small, c.large} {
			b.Run(fmt.Sprint(c.name, "/", size), func(b *testing.B) {
				f := change(b, c.prepare, size)
				b.ReportAllocs()
				for b.Loop() {
					f()
				}
			})
		}
	}
}

// BenchmarkDigest measures the first comparison of the brokers' metadata, which hashes all shards.
func BenchmarkDigest(b *testing.B) {
	w := newWorld(b, "a", "b", "c")
	w.active("s", 50_000, "a", "b", "c")
	b.ReportAllocs()
	for b.Loop() {
		new(Digester).Digest(w.s)
	}
}
