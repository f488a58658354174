package leasestore

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/google/btree"
	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
)

// val returns a string as S, an int as N, a []string as SS, a []any as L and an obj as M.
func val(x any) *pb.Value {
	v := new(pb.Value)
	switch x := x.(type) {
	case string:
		v.Type, v.Scalar = pb.Value_TYPE_S, []byte(x)
	case int:
		v.Type, v.Scalar = pb.Value_TYPE_N, []byte(strconv.Itoa(x))
	case []string:
		v.Type = pb.Value_TYPE_SS
		for _, m := range x {
			v.Members = append(v.Members, []byte(m))
		}
	case []any:
		v.Type = pb.Value_TYPE_L
		for _, element := range x {
			v.List = append(v.List, val(element))
		}
	case obj:
		return asMap(x.item())
	}
	return v
}

type obj map[string]any

func (o obj) item() *pb.Item {
	item := new(pb.Item)
	for _, name := range slices.Sorted(maps.Keys(o)) {
		item.Attributes = append(item.Attributes, &pb.Attribute{Name: name, Value: val(o[name])})
	}
	return item
}

// at returns a path such as "list.0.name".
func at(text string) *pb.Path {
	p := new(pb.Path)
	for name := range strings.SplitSeq(text, ".") {
		i, err := strconv.Atoi(name)
		if err == nil {
			name = ""
		}
		p.Steps = append(p.Steps, &pb.PathStep{Name: name, Index: uint32(i)})
	}
	return p
}

func term(x any) *pb.Expression {
	switch x := x.(type) {
	case nil:
		return nil
	case *pb.Expression:
		return x
	case *pb.Path:
		return &pb.Expression{Kind: pb.Expression_KIND_PATH, Path: x}
	}
	return &pb.Expression{Kind: pb.Expression_KIND_VALUE, Value: val(x)}
}

func op(kind string, arguments ...any) *pb.Expression {
	e := &pb.Expression{Kind: pb.Expression_Kind(pb.Expression_Kind_value["KIND_"+kind])}
	for _, x := range arguments {
		e.Arguments = append(e.Arguments, term(x))
	}
	return e
}

func act(action, path string, x any) *pb.ItemUpdate {
	return &pb.ItemUpdate{Action: pb.ItemUpdate_Action(pb.ItemUpdate_Action_value["ACTION_"+action]), Path: at(path), Operand: term(x)}
}

func put(table string, o obj) *pb.WriteItem {
	return &pb.WriteItem{Kind: pb.WriteItem_KIND_PUT, Table: table, Item: o.item()}
}

func del(table string, key any) *pb.WriteItem {
	return &pb.WriteItem{Kind: pb.WriteItem_KIND_DELETE, Table: table, Item: obj{"k": key}.item()}
}

func edit(key string, condition *pb.Expression, actions ...*pb.ItemUpdate) *pb.WriteItem {
	return &pb.WriteItem{Kind: pb.WriteItem_KIND_UPDATE, Table: "t", Item: obj{"k": key}.item(), Condition: condition, Updates: actions, OldOnFailure: true}
}

func transact(token string, writes ...*pb.WriteItem) *pb.WriteItems {
	return &pb.WriteItems{Transaction: true, Token: token, Writes: writes}
}

// byOwner returns an index by "o" and a range key, which is also the index's name.
func byOwner(name string, t pb.Value_Type) []*pb.TableIndex {
	return []*pb.TableIndex{{Name: name, Key: []*pb.KeyPart{{Name: "o", Type: pb.Value_TYPE_S}, {Name: name, Type: t}}}}
}

func definition(name string) *pb.Table {
	return &pb.Table{Name: name, Key: []*pb.KeyPart{{Name: "k", Type: pb.Value_TYPE_S}}, Indexes: byOwner("k", pb.Value_TYPE_S)}
}

type drop string

func request(x any) *pb.LeaseRequest {
	r := new(pb.LeaseRequest)
	switch x := x.(type) {
	case *pb.LeaseRequest:
		return x
	case *pb.Table:
		r.Call = &pb.LeaseRequest_CreateTable{CreateTable: x}
	case *pb.UpdateTable:
		r.Call = &pb.LeaseRequest_UpdateTable{UpdateTable: x}
	case drop:
		r.Call = &pb.LeaseRequest_DeleteTable{DeleteTable: string(x)}
	case *pb.GetItem:
		r.Call = &pb.LeaseRequest_Get{Get: x}
	case *pb.SearchItems:
		r.Call = &pb.LeaseRequest_Search{Search: x}
	case *pb.WriteItems:
		r.Call = &pb.LeaseRequest_Write{Write: x}
	case *pb.WriteItem:
		return request(&pb.WriteItems{Writes: []*pb.WriteItem{x}})
	}
	return r
}

// must executes requests that must succeed, and returns the last response.
func must(t rapid.TB, s *Store, requests ...any) (out *pb.LeaseResponse) {
	t.Helper()
	for _, r := range requests {
		if out, _ = s.Execute(request(r), 1); out.Failure != nil {
			t.Fatalf("%.300v: %v", r, out.Failure)
		}
	}
	return out
}

func refused(t rapid.TB, s *Store, r any, want string) *pb.LeaseFailure {
	t.Helper()
	before := state(s)
	out, changes := s.Execute(request(r), 1)
	if got := out.Failure.GetCode() + ": " + out.Failure.GetMessage(); !strings.Contains(got, want) || len(changes) > 0 || state(s) != before {
		t.Fatalf("%.300v: got %q, want %q and no effect", r, got, want)
	}
	return out.Failure
}

// state prints all that a store holds, without the help of Dump.
func state(s *Store) string {
	b := fmt.Appendln(nil, s.used)
	for _, name := range slices.Sorted(maps.Keys(s.tables)) {
		b = fmt.Appendln(b, s.tables[name].describe(), s.tables[name].used)
		for _, x := range s.tables[name].indexes {
			x.entries.Ascend(func(e entry) bool {
				b = fmt.Appendf(b, "%s %q %x %d\n", x.Name, e.key, xxhash.Sum64(e.row.data), e.row.writtenMs)
				return true
			})
		}
	}
	for _, tree := range []*btree.BTreeG[*token]{s.tokens, s.byAge} {
		tree.Ascend(func(t *token) bool {
			b = fmt.Appendf(b, "%x\n", *t)
			return true
		})
	}
	return string(b)
}

func sample() obj {
	return obj{"k": "a", "o": "me", "n": 9, "s": []string{"x", "y"}, "l": []any{0, 1, 2}, "m": obj{"x": 1}}
}

func sampleStore(t rapid.TB, limits Limits) *Store {
	s := NewStore(limits)
	must(t, s, definition("t"), put("t", sample()))
	return s
}
