package metadata

import (
	"fmt"
	"math/big"
	"slices"
	"testing"

	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func equalCount(id uint64, target int) *pb.Reshard {
	c := count(id, uint32(target))
	c.EqualRanges = true
	return c
}

// wantedRanges returns n ranges whose sizes differ by at most one key.
func wantedRanges(n int) []stream.HashRange {
	start := func(i int) stream.HashKey {
		k := new(big.Int).Lsh(big.NewInt(int64(i%n)), 128)
		key, _ := stream.ParseHashKey(k.Div(k, big.NewInt(int64(n))).String())
		return key
	}
	ranges := make([]stream.HashRange, n)
	for i := range ranges {
		ranges[i] = stream.HashRange{Start: start(i), End: start(i + 1).Prev()}
	}
	return ranges
}

func (w *world) openRanges(id uint64) (ranges []stream.HashRange) {
	for _, p := range openPieces(w.s.Shards(id)) {
		ranges = append(ranges, p.keys)
	}
	return ranges
}

func differByAtMostOneKey(ranges []stream.HashRange) bool {
	var sizes []stream.HashKey
	for _, r := range ranges {
		sizes = append(sizes, r.End.Sub(r.Start))
	}
	slices.SortFunc(sizes, stream.HashKey.Compare)
	return sizes[len(sizes)-1].Sub(sizes[0]).Less(stream.HashKey{Lo: 2})
}

// generations returns the length of the longest line of descent.
func generations(shards []*pb.Shard) int {
	depth := make([]int, len(shards))
	for i, sh := range shards {
		for _, p := range sh.GetParents() {
			depth[i] = max(depth[i], depth[p]+1)
		}
	}
	return slices.Max(depth)
}

// TestScalingEndsWithEqualRanges scales a stream after any splits, merges and scalings. Each key keeps
// its order, because exactly one shard has it at any time, and that shard descends from the previous one.
func TestScalingEndsWithEqualRanges(tb *testing.T) {
	rapid.Check(tb, func(t *rapid.T) {
		w := newCluster(tb, "a")
		id := w.active("s", rapid.IntRange(1, 14).Draw(t, "shards"), "a")
		for range rapid.IntRange(1, 10).Draw(t, "steps") {
			w.now += rapid.Int64Range(0, 2000).Draw(t, "time")
			open, known := openPieces(w.s.Shards(id)), len(w.s.Shards(id))
			i := rapid.IntRange(0, len(open)-1).Draw(t, "shard")
			target := rapid.IntRange((len(open)+1)/2, min(2*len(open), 24)).Draw(t, "target")
			c := equalCount(id, target)
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0: // a split beside a future boundary, or beside an end of the shard
				near := rapid.SampledFrom(append(wantedRanges(target), open[i].keys)).Draw(t, "near")
				at := rapid.SampledFrom([]stream.HashKey{near.Start, middle(near), near.End}).Draw(t, "at")
				at = at.Add(stream.HashKey{Lo: rapid.Uint64Range(0, 4).Draw(t, "offset")}).Prev().Prev()
				c = split(id, open[slices.IndexFunc(open, func(p *piece) bool { return p.keys.Contains(at) })].number, at)
			case 1:
				c = merge(id, open[i].number, open[(i+1)%len(open)].number)
			case 2:
				c.EqualRanges = false
			}
			if w.s.ReshardChildren(c) > 0 {
				w.resharded(c, "a")
			}
			if !c.EqualRanges {
				continue
			}
			ranges := w.openRanges(id)
			untouched := len(w.s.Shards(id)) == known && slices.Equal(ranges, stream.UniformRanges(target))
			if len(ranges) != target || !differByAtMostOneKey(ranges) && !untouched {
				t.Fatalf("scaling to %d left the ranges %v", target, ranges)
			}
			for _, p := range open {
				if slices.Contains(ranges, p.keys) && w.s.Shard(id, p.number).GetState() != pb.ShardState_SHARD_STATE_OPEN {
					t.Fatalf("shard %d had the right range, but was replaced: %s", p.number, w.tree(id))
				}
			}
			for _, sh := range w.s.Shards(id)[known:] {
				if keys := HashRange(sh); keys.Start == keys.End {
					t.Fatalf("the KCL fails at a shard with a single key: %v", sh)
				}
			}
		}
		checkCover(t, w.s, w.s.Stream(id))
		checkChildren(t, w.s.Shards(id))
	})
}

// checkChildren checks that each closed shard was either split in two or merged with one other shard.
func checkChildren(t *rapid.T, shards []*pb.Shard) {
	halves := make([]int, len(shards)) // a split's child counts as one half, a merge's child as two
	for _, sh := range shards {
		for _, p := range sh.GetParents() {
			halves[p] += len(sh.GetParents())
		}
	}
	for n, sh := range shards {
		if closed := sh.GetState() == pb.ShardState_SHARD_STATE_CLOSED; closed && halves[n] != 2 || !closed && halves[n] != 0 {
			t.Fatalf("the children of %v fit neither a split nor a merge", sh)
		}
	}
}

// TestScalingMakesTheShardsOfAWS expects the numbers of shards that users have observed on AWS.
func TestScalingMakesTheShardsOfAWS(t *testing.T) {
	for _, test := range []struct{ from, to, all int }{{1, 2, 3}, {2, 4, 6}, {4, 5, 15}, {4, 2, 6}, {4, 3, 11}} {
		w := newCluster(t, "a")
		id := w.active("s", test.from, "a")
		w.resharded(equalCount(id, test.to), "a")
		if len(w.s.Shards(id)) != test.all || !slices.Equal(w.openRanges(id), wantedRanges(test.to)) {
			t.Errorf("%d to %d: %s with %v", test.from, test.to, w.tree(id), w.openRanges(id))
		}
		if test.to == 3 {
			w.treeIs(id, "0 closed; 1 closed; 2 closed; 3 closed; 4<1 closed; 5<1 closed; 6<0,4 open; "+
				"7<2 closed; 8<2 closed; 9<5,7 open; 10<8,3 open")
		}
	}
}

func TestScalingToTheCurrentCount(t *testing.T) {
	w := newCluster(t, "a")
	fresh, id := w.active("fresh", 10, "a"), w.active("s", 4, "a") // the last of 10 new shards has 6 more keys
	w.resharded(split(id, 0, stream.HashKey{Hi: 9}), "a")
	w.resharded(merge(id, 5, 1), "a")
	w.resharded(equalCount(id, 4), "a")
	w.treeIs(id, "0 closed; 1 closed; 2 open; 3 open; 4<0 closed; 5<0 closed; 6<5,1 closed; 7<6 closed; 8<6 open; 9<4,7 open")
	for id, shards := range map[uint64]int{fresh: 10, id: 4} {
		before, c := w.s.Stream(id), equalCount(id, shards)
		c.DailyLimit = 1
		if res := w.must(w.placed(c, "a")); res.GetCurrent() != uint64(shards) || w.s.Stream(id) != before {
			t.Errorf("%d equal shards were scaled: %v", shards, w.s.Stream(id))
		}
	}
}

// TestScalingAtTheQuotas checks that intermediate shards do not keep a full account or tenant from scaling down.
func TestScalingAtTheQuotas(t *testing.T) {
	w := &world{tb: t, s: NewState(), now: 1000}
	w.must(initCmd(&pb.Limits{Shards: 8}))
	w.must(rejoin("a", "disk-a", 0))
	tenant := &pb.Quota{Tenant: "t", Patterns: []string{"s"}, Shards: 5}
	w.must(&pb.Command{Op: &pb.Command_SetQuotas{SetQuotas: &pb.SetQuotas{Quotas: []*pb.Quota{tenant}}}})
	id := w.active("s", 4, "a")
	w.refusesFor(stream.LimitExceeded, pb.Refusal_REFUSAL_TENANT_SHARDS, w.placed(equalCount(id, 6), "a"))
	w.resharded(equalCount(id, 5), "a")
	w.active("other", 3, "a")
	w.refusesFor(stream.LimitExceeded, pb.Refusal_REFUSAL_SHARD_QUOTA, w.placed(equalCount(id, 6), "a"))
	w.must(w.placed(equalCount(id, 4), "a"))
	if _, shards := w.s.QuotaUse(tenant); shards != 5 {
		t.Errorf("during the scaling, the tenant uses %d shards", shards)
	}
}

// TestScalingManyShardsTakesFewGenerations checks the largest scaling, from the most uneven shards.
func TestScalingManyShardsTakesFewGenerations(t *testing.T) {
	var open []*piece
	var shards []*pb.Shard
	for n := range uint64(maxShards) {
		open = append(open, &piece{number: uint32(n), keys: stream.HashRange{Start: stream.HashKey{Hi: n}, End: stream.HashKey{Hi: n + 1}.Prev()}})
		shards = append(shards, &pb.Shard{})
	}
	open[maxShards-1].keys.End = stream.MaxHashKey
	for _, p := range equalize(open, maxShards, maxShards) {
		shards = append(shards, &pb.Shard{Parents: p.parents})
	}
	if got := generations(shards); got > 2*14 { // 2^14 > maxShards
		t.Errorf("%d generations", got)
	}
}

func TestScalingToTheMostShards(t *testing.T) {
	w := newCluster(t, "a")
	id := w.active("s", maxShards-1, "a")
	w.resharded(equalCount(id, maxShards), "a")
	if got := fmt.Sprint(len(w.s.Shards(id)), generations(w.s.Shards(id))); got != "39995 2" || !slices.Equal(w.openRanges(id), wantedRanges(maxShards)) {
		t.Errorf("shards and generations: %s", got)
	}
}
