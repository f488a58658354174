package leasestore

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
)

func oneOf[T any](t *rapid.T, choices ...T) T { return rapid.SampledFrom(choices).Draw(t, "choice") }

func replay(t rapid.TB, s *Store, entries ...[]*pb.LeaseChange) *Store {
	for _, changes := range entries {
		var e pb.LeaseEntry
		data, err := proto.Marshal(&pb.LeaseEntry{Changes: changes})
		if err := errors.Join(err, proto.Unmarshal(data, &e)); err != nil {
			t.Fatal(err)
		}
		for _, change := range e.Changes {
			if err := s.Apply(change); err != nil {
				t.Fatalf("%v: %v", change, err)
			}
		}
	}
	return s
}

func anyChange(t *rapid.T) any {
	name, key := oneOf(t, "t", "u"), oneOf[any](t, "a", "b", "c", 1, 2)
	def := definition(name)
	def.Key[0].Type, def.Indexes = val(key).Type, nil
	w := put(name, obj{"k": key, "o": oneOf[any](t, "x", "y", "", 1), "n": 1, "at": oneOf(t, 1, 1000)})
	return oneOf[any](t, w, def, w, del(name, key), drop(name),
		transact(oneOf(t, "1", "2", "3"), w, edit("d", nil, act("ADD", "n", 1))),
		&pb.UpdateTable{Name: name, CreateIndexes: byOwner("n", pb.Value_TYPE_N)},
		&pb.UpdateTable{Name: name, DeleteIndexes: []string{"n"}},
		expireBy(name, oneOf(t, true, false)),
		&pb.UpdateTable{Name: name, Tags: map[string]string{"tag": fmt.Sprint(key)}})
}

func TestReplayEqualsMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var ledger [][]*pb.LeaseChange
		var cursor Cursor
		var nowMs int64
		s, started, trimmed := NewStore(DefaultLimits), 0, 0
		for range 80 {
			nowMs += oneOf[int64](t, 0, 1, -1, tokenLifeMs/4)
			_, changes := s.Execute(request(anyChange(t)), nowMs)
			if oneOf(t, false, false, true) {
				expired, _ := s.Expire(nowMs)
				changes = append(changes, expired...)
			}
			ledger = append(ledger, changes)
			if oneOf(t, false, true) {
				continue
			}
			if cursor == (Cursor{}) {
				started = len(ledger)
			}
			changes, done := s.Dump(&cursor, oneOf(t, 0, 150))
			if ledger = append(ledger, changes); done {
				cursor, trimmed = Cursor{}, started
			}
			from := trimmed - rapid.IntRange(0, trimmed).Draw(t, "untrimmed")
			if got, want := state(replay(t, NewStore(Limits{}), ledger[from:]...)), state(s); got != want {
				t.Fatalf("replay:\n%s\nmemory:\n%s", got, want)
			}
		}

		// With missing entries, the store is consistent, and every item can be deleted.
		ledger = slices.DeleteFunc(ledger, func([]*pb.LeaseChange) bool { return oneOf(t, false, true) })
		s = replay(t, NewStore(DefaultLimits), ledger...)
		if dump, _ := s.Dump(new(Cursor), math.MaxInt); state(replay(t, NewStore(Limits{}), dump)) != state(s) {
			t.Fatal("the dump of a recovered store differs from it")
		}
		for name := range s.tables {
			for _, key := range allPages(t, s, &pb.SearchItems{Table: name, Projection: []*pb.Path{at("k")}}) {
				must(t, s, &pb.WriteItem{Kind: pb.WriteItem_KIND_DELETE, Table: name, Item: key})
			}
			if left := must(t, s, drop(name)).Tables[0]; left.Items+left.Bytes != 0 {
				t.Fatalf("items are left: %v", left)
			}
		}
		if s.used != (usage{}) {
			t.Fatalf("an empty store uses %v", s.used)
		}
	})
}

func TestItemSurvivesTheLossOfItsDefinition(t *testing.T) {
	_, changes := sampleStore(t, DefaultLimits).Execute(request(edit("a", nil)), 2)
	must(t, replay(t, NewStore(DefaultLimits), changes), edit("a", op("EQ", at("n"), 9)))

	// The deletion of a previous table with another key is lost too.
	s, previous := NewStore(DefaultLimits), definition("t")
	previous.Key[0].Name = "other"
	must(t, s, previous)
	must(t, replay(t, s, changes), edit("a", op("EQ", at("n"), 9)))
}

// FuzzStore reads its input as a request and as a change.
func FuzzStore(f *testing.F) {
	seed := func(m proto.Message) {
		data, _ := proto.Marshal(m)
		f.Add(data)
	}
	paths := []*pb.Path{at("l.1"), at("m.x"), at("m")}
	for w := range updates {
		seed(request(w))
	}
	for _, e := range conditions[true] {
		seed(request(transact("1", edit("a", e), put("t", obj{"k": "b"}), del("t", "c"))))
		seed(request(&pb.SearchItems{Table: "t", Filter: e, Projection: paths, Segments: 1, Limit: 1}))
	}
	query := op("AND", op("EQ", at("o"), "me"), op("LE", at("k"), "c"))
	seed(request(&pb.SearchItems{Table: "t", Index: "k", KeyCondition: query, Backward: true, After: obj{"k": "b", "o": "me"}.item()}))
	seed(request(&pb.GetItem{Table: "t", Key: obj{"k": "a"}.item(), Projection: paths}))
	seed(request(&pb.UpdateTable{Name: "t", CreateIndexes: byOwner("n", pb.Value_TYPE_N), DeleteIndexes: []string{"k"}}))
	seed(request(definition("u")))
	dump, _ := sampleStore(f, DefaultLimits).Dump(new(Cursor), math.MaxInt)
	for _, change := range dump {
		seed(change)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		s := sampleStore(t, DefaultLimits)
		if r := new(pb.LeaseRequest); proto.Unmarshal(data, r) == nil {
			out, changes := s.Execute(r, 2)
			if _, err := proto.Marshal(out); err != nil {
				t.Fatal(err)
			}
			if state(replay(t, sampleStore(t, DefaultLimits), changes)) != state(s) {
				t.Fatalf("the replay of %v differs", r)
			}
		}
		if change := new(pb.LeaseChange); proto.Unmarshal(data, change) == nil {
			_ = s.Apply(change)
		}
		s.Execute(request(&pb.UpdateTable{Name: "t", CreateIndexes: byOwner("l", pb.Value_TYPE_S)}), 3)
		s.Execute(request(&pb.SearchItems{Table: "t", Projection: paths}), 3)
	})
}
