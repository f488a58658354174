package leasestore

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// This file has the operations on DynamoDB's values: their sizes, their order, and the parts that a path selects.

// memberType maps the type of a set to the type of its members.
var memberType = map[pb.Value_Type]pb.Value_Type{pb.Value_TYPE_SS: pb.Value_TYPE_S, pb.Value_TYPE_NS: pb.Value_TYPE_N, pb.Value_TYPE_BS: pb.Value_TYPE_B}

func isScalar(t pb.Value_Type) bool {
	return t == pb.Value_TYPE_S || t == pb.Value_TYPE_N || t == pb.Value_TYPE_B
}

func isSet(t pb.Value_Type) bool {
	return t == pb.Value_TYPE_SS || t == pb.Value_TYPE_NS || t == pb.Value_TYPE_BS
}

func typeName(t pb.Value_Type) string { return strings.TrimPrefix(t.String(), "TYPE_") }

func asMap(item *pb.Item) *pb.Value { return &pb.Value{Type: pb.Value_TYPE_M, Map: item} }

// position returns the index at which an item has an attribute, or would have it.
func position(item *pb.Item, name string) (int, bool) {
	return slices.BinarySearchFunc(item.GetAttributes(), name, func(a *pb.Attribute, name string) int {
		return strings.Compare(a.GetName(), name)
	})
}

// Get returns an attribute's value, or nil.
func Get(item *pb.Item, name string) *pb.Value {
	if i, ok := position(item, name); ok {
		return item.Attributes[i].GetValue()
	}
	return nil
}

// Size returns the bytes that DynamoDB counts for an item.
func Size(item *pb.Item) (size int) {
	for _, a := range item.GetAttributes() {
		size += len(a.GetName()) + valueSize(a.GetValue())
	}
	return size
}

func valueSize(v *pb.Value) (size int) {
	switch v.GetType() {
	case pb.Value_TYPE_S, pb.Value_TYPE_B:
		return len(v.Scalar)
	case pb.Value_TYPE_N:
		return numberSize(v.Scalar)
	case pb.Value_TYPE_SS, pb.Value_TYPE_BS:
		for _, m := range v.Members {
			size += len(m)
		}
	case pb.Value_TYPE_NS:
		for _, m := range v.Members {
			size += numberSize(m)
		}
	case pb.Value_TYPE_L:
		size = 3
		for _, element := range v.List {
			size += 1 + valueSize(element)
		}
	case pb.Value_TYPE_M:
		return 3 + len(v.Map.GetAttributes()) + Size(v.Map)
	default:
		return 1
	}
	return size
}

// weight returns the work of decoding, copying or comparing a value.
func weight(v *pb.Value) int {
	w := valueWork + len(v.GetScalar())
	for _, m := range v.GetMembers() {
		w += valueWork + len(m)
	}
	for _, element := range v.GetList() {
		w += weight(element)
	}
	for _, a := range v.GetMap().GetAttributes() {
		w += len(a.Name) + weight(a.Value)
	}
	return w
}

// Compare orders two strings, two numbers or two binaries. For other values, ok is false.
func Compare(a, b *pb.Value) (order int, ok bool) {
	if a.GetType() != b.GetType() || !isScalar(a.GetType()) {
		return 0, false
	}
	return bytes.Compare(sortable(a), sortable(b)), true
}

// sortable returns bytes whose order is that of a scalar.
func sortable(v *pb.Value) []byte {
	if v.Type == pb.Value_TYPE_N {
		return sortableNumber(v.Scalar)
	}
	return v.Scalar
}

// equal reports whether both values exist and are equal.
func equal(a, b *pb.Value) bool {
	return a != nil && b != nil && a.Type == b.Type && a.Truth == b.Truth && bytes.Equal(a.Scalar, b.Scalar) &&
		slices.EqualFunc(a.Members, b.Members, bytes.Equal) && slices.EqualFunc(a.List, b.List, equal) &&
		slices.EqualFunc(a.Map.GetAttributes(), b.Map.GetAttributes(), func(a, b *pb.Attribute) bool {
			return a.Name == b.Name && equal(a.Value, b.Value)
		})
}

func hasMember(set *pb.Value, member []byte) bool {
	_, ok := slices.BinarySearchFunc(set.Members, member, bytes.Compare)
	return ok
}

// resolve returns the value at a path, or nil.
func resolve(v *pb.Value, steps []*pb.PathStep) *pb.Value {
	for _, step := range steps {
		switch {
		case step.Name != "":
			v = Get(v.GetMap(), step.Name)
		case int(step.Index) < len(v.GetList()):
			v = v.List[step.Index]
		default:
			return nil
		}
	}
	return v
}

func compareSteps(a, b *pb.PathStep) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(a.Index, b.Index))
}

func comparePaths(a, b *pb.Path) int { return slices.CompareFunc(a.Steps, b.Steps, compareSteps) }

func sortedPaths(paths []*pb.Path) []*pb.Path {
	return slices.SortedFunc(slices.Values(paths), comparePaths)
}

// project returns the parts of v at the paths, or nil. The paths are sorted, and their first depth
// steps lead to v.
func project(v *pb.Value, paths []*pb.Path, depth int) *pb.Value {
	if v == nil || (len(paths) > 0 && len(paths[0].Steps) == depth) {
		return v
	}
	var attributes []*pb.Attribute
	var list []*pb.Value
	for len(paths) > 0 {
		step, n := paths[0].Steps[depth], 1
		for n < len(paths) && compareSteps(paths[n].Steps[depth], step) == 0 {
			n++
		}
		switch part := project(resolve(v, []*pb.PathStep{step}), paths[:n], depth+1); {
		case part == nil:
		case step.Name == "":
			list = append(list, part)
		default:
			attributes = append(attributes, &pb.Attribute{Name: step.Name, Value: part})
		}
		paths = paths[n:]
	}
	switch {
	case list != nil:
		return &pb.Value{Type: pb.Value_TYPE_L, List: list}
	case attributes != nil:
		return asMap(&pb.Item{Attributes: attributes})
	}
	return nil
}
