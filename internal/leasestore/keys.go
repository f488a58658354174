package leasestore

import (
	"cmp"

	pb "shardstream/proto/shardstream/v1"
)

// This file checks the keys in a request against a table's schema. A replay does not use it.

// These texts begin the failures for a key that does not fit the schema.
const (
	wrongKey      = "The provided key element does not match the schema"
	missingKey    = badParameter + "Missing the key "
	wrongKeyType  = badParameter + "Type mismatch for key "
	wrongIndexKey = badParameter + "Type mismatch for Index Key "
)

const (
	noMismatch    = pb.LeaseFailure_KEY_MISMATCH_NONE
	tableMismatch = pb.LeaseFailure_KEY_MISMATCH_TABLE
	indexMismatch = pb.LeaseFailure_KEY_MISMATCH_INDEX
)

// mismatch returns a failure that is about a key's attributes or types, and not about a key's value.
func mismatch(key pb.LeaseFailure_KeyMismatch, format string, args ...any) *pb.LeaseFailure {
	f := invalid(format, args...)
	f.KeyMismatch = key
	return f
}

// InBatch returns the failure of a write as BatchWriteItem reports it.
func InBatch(f *pb.LeaseFailure) *pb.LeaseFailure {
	if f.GetKeyMismatch() == tableMismatch {
		return mismatch(tableMismatch, wrongKey)
	}
	return f
}

var emptyKind = map[pb.Value_Type]string{pb.Value_TYPE_S: "string", pb.Value_TYPE_B: "binary"}

const emptyKey = "The AttributeValue for a key attribute cannot contain an empty %s value."

// checkKeyValue checks the length of a value for part i of a key. index is the name that a failure
// reports, or "".
func checkKeyValue(index string, key []*pb.KeyPart, i int, v *pb.Value) *pb.LeaseFailure {
	switch n, name := len(v.Scalar), key[i].Name; {
	case n > 0 && n <= maxKeyBytes[i]:
		return nil
	case n == 0 && index == "":
		return invalid(notValid+emptyKey+" Key: %s", emptyKind[v.Type], name)
	case n == 0:
		return invalid(notValid+"A value specified for a secondary index key is not supported. "+emptyKey+" IndexName: %s, IndexKey: %s", emptyKind[v.Type], index, name)
	case index != "":
		return invalid(badParameter+"Size limit exceeded for Index Key %s Actual Size: %d bytes Max Size: %d bytes IndexName: %s", name, n, maxKeyBytes[i], index)
	case i == 0:
		return invalid(badParameter + "Size of hashkey has exceeded the maximum size limit of2048 bytes")
	}
	return invalid(badParameter + "Aggregated size of all range keys has exceeded the size limit of 1024 bytes")
}

// key returns the sort key of a whole item, or of a key that must have no other attribute.
func (t *table) key(item *pb.Item, whole bool) (string, *pb.LeaseFailure) {
	for i, part := range t.def.Key {
		v := Get(item, part.Name)
		switch {
		case !whole && (v.GetType() != part.Type || len(item.Attributes) != len(t.def.Key)):
			return "", mismatch(tableMismatch, wrongKey)
		case v == nil:
			return "", mismatch(tableMismatch, missingKey+"%s in the item", part.Name)
		case v.Type != part.Type:
			return "", mismatch(tableMismatch, wrongKeyType+"%s expected: %s actual: %s", part.Name, typeName(part.Type), typeName(v.Type))
		}
		if f := checkKeyValue("", t.def.Key, i, v); f != nil {
			return "", f
		}
	}
	return sortKey(t.def.Key, item), nil
}

// checkIndexKeys checks the values that a write gives to the keys of indexes. written returns an
// attribute's new value, or nil.
func (t *table) checkIndexKeys(w *pb.WriteItem, written func(name string) *pb.Value) *pb.LeaseFailure {
	for _, x := range t.def.Indexes {
		for i, part := range x.Key {
			switch v := written(part.Name); {
			case v == nil:
			case v.Type != part.Type:
				return mismatch(indexMismatch, wrongIndexKey+"%s Expected: %s Actual: %s IndexName: %s", part.Name, typeName(part.Type), typeName(v.Type), x.Name)
			case len(v.Scalar) == 0 && w.Kind == pb.WriteItem_KIND_UPDATE:
				return invalid(notValid+"The update expression attempted to update a secondary index key to a value that is not supported. "+emptyKey, emptyKind[v.Type])
			default:
				if f := checkKeyValue(x.Name, x.Key, i, v); f != nil {
					return f
				}
			}
		}
	}
	return nil
}

// statedValue returns the value that a write gives to an attribute whatever the old item is, or nil.
func statedValue(w *pb.WriteItem, name string) *pb.Value {
	for _, u := range w.Updates {
		if u.Action == pb.ItemUpdate_ACTION_SET && u.Operand.Kind == pb.Expression_KIND_VALUE && u.Path.Steps[0].Name == name {
			return u.Operand.Value
		}
	}
	if w.Kind == pb.WriteItem_KIND_PUT {
		return Get(w.Item, name)
	}
	return nil
}

// checkStartKey checks the ExclusiveStartKey of a search in x.
func (t *table) checkStartKey(x *index, q *pb.SearchItems) (f *pb.LeaseFailure) {
	const badStart = "The provided starting key is invalid"
	fits := len(q.After.Attributes) == len(x.keyNames)
	if !fits && (q.KeyCondition != nil || x.Name != "") {
		return invalid(badStart)
	}
	for _, key := range [][]*pb.KeyPart{x.Key, t.def.Key} {
		for i, part := range key {
			v := Get(q.After, part.Name)
			if !fits || v.GetType() != part.Type {
				return invalid(badStart + ": " + wrongKey)
			}
			f = cmp.Or(f, checkKeyValue("", key, i, v))
		}
	}
	return f
}

// checkKeyPaths refuses a path that leads into a key attribute.
func (t *table) checkKeyPaths(paths []*pb.Path) *pb.LeaseFailure {
	kind := "Key"
	for _, x := range t.indexes {
		for _, p := range paths {
			if name := p.Steps[0].Name; len(p.Steps) > 1 && x.keyNames[name] {
				return invalid("Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: %s: %s", kind, name)
			}
		}
		kind = "IndexKey"
	}
	return nil
}
