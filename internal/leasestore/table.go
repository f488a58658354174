package leasestore

import (
	"slices"

	"github.com/google/btree"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

const treeDegree = 16

// row is a stored item. Responses and changes share data, so nobody may modify its bytes.
type row struct {
	data      []byte
	keys      []string // one for each of table.indexes; "" if the item is not in that index
	writtenMs int64
	size      int // as DynamoDB counts it
	weight    int // the work of reading it
}

// usage returns what a row counts against the store's limits. r may be nil.
func (r *row) usage() usage {
	if r == nil {
		return usage{}
	}
	n := len(r.data)
	for _, key := range r.keys {
		n += len(key)
	}
	// The allocator rounds sizes up by at most a quarter.
	return usage{1, int64(max(minItemCost, n+n/4+rowOverhead+entryOverhead*len(r.keys)))}
}

type entry struct {
	key string
	row *row
}

// index orders a table's rows by the primary key or by a secondary key.
type index struct {
	*pb.TableIndex
	entries  *btree.BTreeG[entry]
	keyNames names // of the index and of the table
	shown    names // the attributes that the index has, unless All is set
	size     int   // the sum of sizeOf
}

// sizeOf returns the size of a row in the index at position i. r may be nil.
func (x *index) sizeOf(i int, r *row) int {
	switch {
	case r == nil || r.keys[i] == "":
		return 0
	case x.All:
		return r.size
	}
	return x.shown.size(r.data)
}

// table is a DynamoDB table in memory. Its indexes are B-trees that point to shared rows. The primary index has every row, and a
// secondary index has those with a valid key for it.
type table struct {
	def      *pb.Table // never modified
	identity *pb.Table // for LeaseChange.Table
	indexes  []*index  // the first is the primary index, which has no name
	used     usage     // includes the definition
}

// definitionCost estimates the memory of a table without its items.
func definitionCost(def *pb.Table) int64 {
	texts := len(def.Tags) + len(def.Settings)
	for _, x := range def.Indexes {
		texts += len(x.Included)
	}
	// The factor 3 is an allowance, not an exact count. A table can keep two definitions alive: if redefine reuses the indexes,
	// they still point into the definition from which they were built.
	return int64(3*proto.Size(def) + entryOverhead*texts + indexOverhead*(1+len(def.Indexes)))
}

// redefine returns a table that has a new definition and the items of old, which may be nil. It leaves old unchanged.
//
// If the definitions have equal indexes, the result shares the B-trees of old, so the caller must keep only one of the two.
// Otherwise redefine builds new indexes. It stops once they exceed maxBytes, and the caller must discard that incomplete table.
func redefine(old *table, def *pb.Table, maxBytes int64) *table {
	if old != nil && slices.EqualFunc(old.def.Indexes, def.Indexes, func(a, b *pb.TableIndex) bool { return proto.Equal(a, b) }) {
		t := *old
		t.def = def
		t.used.bytes += definitionCost(def) - definitionCost(old.def)
		return &t
	}
	t := &table{def: def, identity: &pb.Table{Name: def.Name, Key: def.Key, CreatedMs: def.CreatedMs}}
	t.used.bytes = definitionCost(def)
	allKeys := names{}
	for _, d := range append([]*pb.TableIndex{{Key: def.Key, All: true}}, def.Indexes...) {
		x := &index{TableIndex: d, keyNames: names{}, shown: names{}}
		// A free list would keep memory that no item pays for.
		x.entries = btree.NewWithFreeListG(treeDegree, func(a, b entry) bool { return a.key < b.key }, btree.NewFreeListG[entry](0))
		for _, part := range slices.Concat(def.Key, d.Key) {
			x.keyNames[part.Name] = true
			x.shown[part.Name] = true
			allKeys[part.Name] = true
		}
		for _, name := range d.Included {
			x.shown[name] = true
		}
		t.indexes = append(t.indexes, x)
	}
	if old != nil {
		old.indexes[0].entries.Ascend(func(e entry) bool {
			r := *e.row
			r.keys = t.keys(e.key, allKeys.scalars(r.data))
			t.replace(nil, &r)
			return t.used.bytes <= maxBytes
		})
	}
	return t
}

// is reports whether def describes this table, and not another table of the same name.
func (t *table) is(def *pb.Table) bool {
	return t != nil && t.def.CreatedMs == def.CreatedMs &&
		slices.EqualFunc(t.def.Key, def.Key, func(a, b *pb.KeyPart) bool { return a.Name == b.Name && a.Type == b.Type })
}

func (t *table) describe() *pb.Table {
	def := proto.CloneOf(t.def)
	def.Items, def.Bytes = uint64(t.used.items), uint64(t.indexes[0].size)
	for i, x := range t.indexes[1:] {
		def.Indexes[i].Items, def.Indexes[i].Bytes = uint64(x.entries.Len()), uint64(x.size)
	}
	return def
}

// keys returns an item's sort key in each index. That of a secondary index ends with the primary key, so it is unique.
func (t *table) keys(primary string, item *pb.Item) []string {
	keys := make([]string, len(t.indexes))
	keys[0] = primary
	for i, x := range t.def.Indexes {
		if key := sortKey(x.Key, item); key != "" {
			keys[i+1] = key + primary
		}
	}
	return keys
}

func (t *table) newRow(key string, item *pb.Item, data []byte, nowMs int64) *row {
	return &row{data: data, keys: t.keys(key, item), writtenMs: nowMs, size: Size(item), weight: weight(asMap(item))}
}

func (t *table) find(key string) *row {
	e, _ := t.indexes[0].entries.Get(entry{key: key})
	return e.row
}

// replace stores next instead of old, and returns the growth. Both may be nil. It may overwrite old.
func (t *table) replace(old, next *row) usage {
	growth := next.usage().minus(old.usage())
	t.used = t.used.plus(growth)
	for i, x := range t.indexes {
		x.size += x.sizeOf(i, next) - x.sizeOf(i, old)
	}
	// If no key changes, as when a lease is renewed, overwrite the row that the trees point to, and leave the trees alone.
	if old != nil && next != nil && slices.Equal(old.keys, next.keys) {
		next.keys = old.keys // The trees share these strings.
		*old = *next
		return growth
	}
	for i, x := range t.indexes {
		if old != nil {
			x.entries.Delete(entry{key: old.keys[i]}) // does nothing for the key "", which no entry has
		}
		if next != nil && next.keys[i] != "" {
			x.entries.ReplaceOrInsert(entry{next.keys[i], next})
		}
	}
	return growth
}
