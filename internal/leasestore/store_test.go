package leasestore

import (
	"bytes"
	"fmt"
	"maps"
	"math/big"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
)

func TestNumbersAreExact(t *testing.T) {
	for text, want := range map[string]string{
		"-0.0": "0", "+01.50": "1.5", ".5e-1": "0.05", "12E2": "1200", "9e125": "9" + strings.Repeat("0", 125),
		"": "", ".": "", "1e": "", "-+1": "", "1.2.3": "", "1e126": "", "1e-131": "", strings.Repeat("1", 39): "",
	} {
		if got, f := ParseNumber(text); string(got) != want || (f != nil) != (want == "") {
			t.Errorf("%q: got %s, %v", text, got, f)
		}
	}
	if _, f := sum([]byte(strings.Repeat("9", 38)), []byte("0.1"), 1); f == nil {
		t.Error("a sum has 39 digits")
	}
	rat := func(text []byte) *big.Rat { r, _ := new(big.Rat).SetString(string(text)); return r }
	number := rapid.StringMatching(`-?[019]{1,8}\.[019]{0,8}(e-?[0-9])?`)
	rapid.Check(t, func(t *rapid.T) {
		x, y := number.Draw(t, "x"), number.Draw(t, "y")
		a, _ := ParseNumber(x)
		b, _ := ParseNumber(y)
		want := new(big.Rat).Sub(rat([]byte(x)), rat([]byte(y)))
		if got, f := sum(a, b, -1); f != nil || rat(got.Scalar).Cmp(want) != 0 || bytes.Compare(sortableNumber(a), sortableNumber(b)) != want.Sign() {
			t.Fatalf("wrong order or difference: %v, %v", got, f)
		}
	})
}

var conditions = map[bool][]*pb.Expression{
	true: {
		op("NE", at("z"), 1), op("LT", at("n"), 10), op("IN", at("l.1"), "1", 1), op("EQ", at("m"), obj{"x": 1}),
		op("CONTAINS", at("s"), "y"), op("CONTAINS", at("l"), 2), op("CONTAINS", at("o"), "e"), op("HAS_TYPE", at("s"), "SS"),
		op("BETWEEN", op("SIZE", at("l")), 3, 3), op("OR", op("EXISTS", at("z")), op("NOT", op("EXISTS", at("l.3")))),
	},
	false: {
		op("EQ", at("z"), at("z")), op("GE", at("n"), "9"), op("NE", at("n"), 9), op("BEGINS_WITH", at("n"), 9),
		op("GE", op("SIZE", at("n")), 0), op("AND", op("EXISTS", at("k")), op("EXISTS", at("m.0"))),
	},
}

func TestConditions(t *testing.T) {
	s := sampleStore(t, DefaultLimits)
	for _, e := range conditions[true] {
		must(t, s, edit("a", e))
	}
	for _, e := range conditions[false] {
		if f := refused(t, s, edit("a", e), codeCondition); !proto.Equal(decode(f.Item), sample().item()) {
			t.Errorf("%v: the failure lacks the item", e)
		}
	}
}

// updates maps a write to the attributes of the sample that it changes. A nil value is removed.
var updates = map[*pb.WriteItem]obj{
	edit("a", nil, act("SET", "n", at("m")), act("SET", "m", at("n"))):                    {"n": obj{"x": 1}, "m": 9},
	edit("a", nil, act("REMOVE", "l.0", nil), act("SET", "l.1", 7), act("SET", "l.9", 8)): {"l": []any{7, 2, 8}},
	edit("a", nil, act("ADD", "n", 1), act("ADD", "c", 2), act("REMOVE", "z", nil)):       {"n": 10, "c": 2},
	edit("a", nil, act("ADD", "s", []string{"a", "x"})):                                   {"s": []string{"a", "x", "y"}},
	edit("a", nil, act("DELETE", "s", []string{"x", "y"})):                                {"s": nil},
	edit("a", nil, act("SET", "m.a", op("MINUS", op("IF_NOT_EXISTS", at("z"), 1), 3))):    {"m": obj{"a": -2, "x": 1}},
	edit("a", nil, act("SET", "l", op("LIST_APPEND", []any{5}, at("l")))):                 {"l": []any{5, 0, 1, 2}},
}

func TestUpdates(t *testing.T) {
	for w, changed := range updates {
		want := sample()
		maps.Copy(want, changed)
		maps.DeleteFunc(want, func(_ string, v any) bool { return v == nil })
		out := must(t, sampleStore(t, DefaultLimits), w, &pb.GetItem{Table: "t", Key: w.Item})
		if got := decode(out.Items[0]); !proto.Equal(got, want.item()) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func TestWritesReturnWhatIsAsked(t *testing.T) {
	for returns, want := range map[pb.WriteItem_Return]obj{
		pb.WriteItem_RETURN_ALL_OLD:     sample(),
		pb.WriteItem_RETURN_UPDATED_OLD: {"l": []any{0, 2}},
		pb.WriteItem_RETURN_UPDATED_NEW: {"l": []any{6, 5}, "m": obj{"y": 7}},
	} {
		w := edit("a", nil, act("SET", "l.2", 5), act("SET", "m.y", 7), act("SET", "l.0", 6))
		w.Returns = returns
		if got := decode(must(t, sampleStore(t, DefaultLimits), w).Items[0]); !proto.Equal(got, want.item()) {
			t.Errorf("%v: got %v", returns, got)
		}
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	limits := DefaultLimits
	limits.Tables, limits.Indexes, limits.Tags, limits.TableItems, limits.Items, limits.Tokens = 2, 1, 0, 2, 3, 1
	s, large := sampleStore(t, limits), strings.Repeat("x", 300<<10)
	must(t, s, definition("u"), &pb.UpdateTable{Name: "u", Protected: new(true)}, transact("1", put("t", obj{"k": "b", "x": large})))
	var deep any = 1
	for range maxDepth - 1 {
		deep = []any{deep}
	}
	for want, r := range map[string]any{
		"ResourceInUse":       definition("t"),
		"ResourceNotFound":    del("v", "a"),
		"protected":           drop("u"),
		wrongKey:              del("t", 1),
		"Missing the key":     put("t", obj{}),
		"empty string":        put("t", obj{"k": ""}),
		"Index Key o":         edit("a", nil, act("SET", "o", 1)),
		"part of the key":     edit("a", nil, act("SET", "k", "b")),
		"invalid for update":  edit("a", nil, act("SET", "z.z", 1)),
		"does not exist":      edit("a", nil, act("SET", "n", at("z"))),
		"incorrect data type": edit("a", nil, act("ADD", "s", 1)),
		"Nesting":             edit("a", nil, act("SET", "m.x", deep)),
		"size to update":      edit("b", nil, act("SET", "y", at("x"))),
		"amount of work":      edit("b", op("NOT", op("IN", append([]any{1}, slices.Repeat([]any{at("x")}, 200)...)...))),
		"values in an item":   edit("a", nil, act("SET", "l", slices.Repeat([]any{1}, 20_000))),
		"multiple operations": transact("", del("t", "a"), del("t", "a")),
		"[None, Conditional":  transact("", del("t", "b"), edit("a", conditions[false][0])),
		"Idempotent":          transact("1", del("t", "a")),
		"1 transactions":      transact("2", del("t", "a")),
		"2 tables":            definition("v"),
		"1 indexes":           &pb.UpdateTable{Name: "t", CreateIndexes: byOwner("n", pb.Value_TYPE_N)},
		"0 tags":              &pb.UpdateTable{Name: "t", Tags: map[string]string{"a": ""}},
		"2 items in a table":  edit("c", nil),
		"3 items in all":      transact("", put("u", obj{"k": "a"}), put("u", obj{"k": "b"})),
		"missed key":          &pb.SearchItems{Table: "t", KeyCondition: op("EQ", at("o"), "me")},
		"outside query":       &pb.SearchItems{Table: "t", KeyCondition: op("EQ", at("k"), "a"), After: obj{"k": "b"}.item()},
	} {
		refused(t, s, r, want)
	}
}

func TestOnlyItsMirrorChangesACopy_M5(t *testing.T) {
	by := func(mirror string, x any) *pb.LeaseRequest {
		r := request(x)
		r.Mirror = mirror
		return r
	}
	s, copied, release := sampleStore(t, DefaultLimits), definition("copy"), &pb.UpdateTable{Name: "copy", Release: true}
	copied.Mirror = "m"
	must(t, s, by("m", copied), definition(OwnPrefix+"x"), by("m", transact("", put(OwnPrefix+"x", sample()), put("copy", sample()))))
	changes := []any{del("copy", "a"), transact("", put(OwnPrefix+"x", sample()), put("copy", sample())), release, drop("copy")}
	for _, change := range changes {
		if f := refused(t, s, change, "is a mirror's copy"); f.Copied.GetName() != "copy" || f.Copied.GetMirror() != "m" {
			t.Errorf("the refusal names %v", f.Copied)
		}
		refused(t, s, by("other", change), "no longer a copy")
	}
	if out := must(t, s, &pb.SearchItems{Table: "copy"}); len(out.Items) != 1 {
		t.Errorf("a client reads %d items", len(out.Items))
	}
	must(t, s, by("m", release))
	for _, change := range changes {
		refused(t, s, by("m", change), "no longer a copy")
		must(t, s, change)
	}
}

func TestTokenLastsTenMinutes(t *testing.T) {
	s := sampleStore(t, DefaultLimits)
	s.limits.Tokens = 1
	for i, nowMs := range []int64{0, tokenLifeMs - 1, tokenLifeMs, tokenLifeMs} {
		out, changes := s.Execute(request(transact("1", edit("a", nil, act("ADD", "n", 1)))), nowMs)
		if out.Failure != nil || (len(changes) > 0) != (i%2 == 0) {
			t.Errorf("call %d: %v, %v", i, out, changes)
		}
	}
}

func TestNewIndexOfAFullTableKeepsAllItems(t *testing.T) {
	const items = 20
	for excess := int64(-4096); excess < 4096; excess += 64 {
		s := NewStore(DefaultLimits)
		must(t, s, definition("t"))
		for i := range items {
			must(t, s, put("t", obj{"k": fmt.Sprint(i), "o": "me", "n": i}))
		}
		s.limits.TableBytes = s.used.bytes - excess
		out, _ := s.Execute(request(&pb.UpdateTable{Name: "t", CreateIndexes: byOwner("n", pb.Value_TYPE_N)}), 1)
		if s.used.items != items {
			t.Fatalf("%d bytes above the limit, %d of %d items remain after the response %v", excess, s.used.items, items, out.Failure)
		}
	}
}

func TestFullStoreTakesRenewalsAndDeletes(t *testing.T) {
	for _, perTable := range []bool{false, true} {
		s := sampleStore(t, DefaultLimits)
		grow := func(key string, n int) *pb.WriteItem { return edit(key, nil, act("SET", "x", strings.Repeat("x", n))) }
		must(t, s, grow("large", 4000))
		if perTable {
			s.limits.TableBytes = s.liveBytes()
		} else {
			s.limits.Bytes = s.liveBytes()
		}
		refused(t, s, grow("new", 1), "lease store")
		refused(t, s, grow("large", 5000), "lease store")
		refused(t, s, &pb.UpdateTable{Name: "t", CreateIndexes: byOwner("n", pb.Value_TYPE_N)}, codeLimit)
		must(t, s, grow("large", 4100))
		for n := 4100; n < 8000; n++ {
			s.Execute(request(grow("large", n)), 1) // uses up the reserve
		}
		refused(t, s, grow("large", 8000), "lease store")
		must(t, s, grow("a", 1000), del("t", "a"), del("t", "large"), grow("new", 1))
	}
}

func allPages(t rapid.TB, s *Store, q *pb.SearchItems) (items []*pb.Item) {
	for range 100 {
		out := must(t, s, q)
		for _, data := range out.Items {
			items = append(items, decode(data))
		}
		if q.After = out.LastKey; q.After == nil {
			return items
		}
	}
	t.Fatal("the pages do not end")
	return nil
}

func TestPageEndsAtOneMiBOrWithTheBudget(t *testing.T) {
	s := NewStore(DefaultLimits)
	must(t, s, definition("t"))
	for i := range 15 {
		must(t, s, put("t", obj{"k": strconv.Itoa(i), "x": strings.Repeat("x", 100<<10)}))
	}
	for work, want := range map[int]uint32{DefaultLimits.Work: 11, 250 << 10: 2} {
		s.limits.Work = work
		q := &pb.SearchItems{Table: "t", Projection: []*pb.Path{at("k")}}
		if first, all := must(t, s, q).Count, len(allPages(t, s, q)); first != want || all != 15 {
			t.Errorf("the first page has %d of %d items, want %d of 15", first, all, want)
		}
	}
}

func TestQueryEqualsFilteredScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		values, kinds := []any{-100, -12, -11, -10, 0, 9, 10, 11}, []string{"EQ", "LT", "LE", "GT", "GE", "BETWEEN"}
		if oneOf(t, false, true) {
			values, kinds = []any{"\x00", "a", "a\x00", "a\x00\x01", "a\x01", "a\xff", "b", "\xff"}, append(kinds, "BEGINS_WITH")
		}
		s, def, indexes, name := NewStore(DefaultLimits), definition("t"), byOwner("r", val(values[0]).Type), oneOf(t, "", "r")
		if name == "" {
			def.Key = indexes[0].Key
		}
		must(t, s, def)
		for i := range 40 {
			if i == 20 {
				must(t, s, &pb.UpdateTable{Name: "t", CreateIndexes: indexes})
			}
			must(t, s, put("t", obj{"k": strconv.Itoa(i % 25), "o": oneOf(t, "a", "b"), "r": oneOf(t, values...)}))
		}
		for _, kind := range kinds {
			e := op(kind, at("r"), oneOf(t, values...))
			if kind == "BETWEEN" {
				e.Arguments = append(e.Arguments, term(oneOf(t, values...)))
			}
			e = op("AND", e, op("EQ", at("o"), "a"))
			var want []*pb.Item
			for i := range uint32(3) {
				want = append(want, allPages(t, s, &pb.SearchItems{Table: "t", Filter: e, Segment: i, Segments: 3, Limit: 4})...)
			}
			slices.SortStableFunc(want, func(a, b *pb.Item) int { order, _ := Compare(Get(a, "r"), Get(b, "r")); return order })
			q := &pb.SearchItems{Table: "t", Index: name, KeyCondition: e, Limit: oneOf[uint32](t, 0, 1, 3), Backward: oneOf(t, false, true)}
			if q.Backward {
				slices.Reverse(want)
			}
			if got := allPages(t, s, q); !slices.EqualFunc(got, want, func(a, b *pb.Item) bool { return proto.Equal(a, b) }) {
				t.Fatalf("%v: got %v, want %v", e, got, want)
			}
		}
	})
}

func TestBytesCoverTheHeap(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for name, next := range map[string]func(string) any{
		"tables":      func(id string) any { return definition(id) },
		"tokens":      func(id string) any { return transact(id, del("t", id)) },
		"long keys":   func(id string) any { return put("t", obj{"k": id + strings.Repeat("\x00", 900), "o": id}) },
		"large items": func(id string) any { return put("t", obj{"k": id, "x": strings.Repeat("x", 32<<10)}) },
	} {
		s, before := sampleStore(t, DefaultLimits), heap()
		for i := range 900 {
			must(t, s, next(fmt.Sprintf("%36d", i)))
		}
		if used := heap() - before; used > s.liveBytes() {
			t.Errorf("%s use %d bytes, but count as %d", name, used, s.liveBytes())
		}
	}
}

func BenchmarkStore(b *testing.B) {
	s := sampleStore(b, DefaultLimits)
	for i := range 50_000 {
		o := obj{"k": strconv.Itoa(i), "o": "worker", "n": 1}
		for j := range 8 {
			o[fmt.Sprint("attribute", j)] = strings.Repeat("x", 24)
		}
		must(b, s, put("t", o))
	}
	b.Run("replay", func(b *testing.B) {
		changes, _ := s.Dump(&Cursor{}, 1<<30)
		for i := 0; b.Loop(); i++ {
			if err := s.Apply(changes[i%len(changes)]); err != nil {
				b.Fatal(err)
			}
		}
	})
	for name, requests := range map[string][]any{
		"renewal":      {edit("7", op("EQ", at("n"), 1), act("SET", "n", 1))},
		"scan of 1000": {&pb.SearchItems{Table: "t", Limit: 1000}},
		"add and delete an index": {
			&pb.UpdateTable{Name: "t", CreateIndexes: byOwner("n", pb.Value_TYPE_N)},
			&pb.UpdateTable{Name: "t", DeleteIndexes: []string{"n"}},
		},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				must(b, s, requests...)
			}
		})
	}
}

// liveBytes returns an upper estimate of the store's live memory.
func (s *Store) liveBytes() int64 { return s.used.bytes + tokenCost*int64(s.tokens.Len()) }
