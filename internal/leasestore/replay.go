package leasestore

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

func tableChange(t *table) *pb.LeaseChange {
	return &pb.LeaseChange{Change: &pb.LeaseChange_PutTable{PutTable: t.def}}
}

func itemChange(t *table, r *row) *pb.LeaseChange {
	return &pb.LeaseChange{Table: t.identity, WrittenMs: r.writtenMs, Change: &pb.LeaseChange_PutItem{PutItem: r.data}}
}

func deletion(t *table, key *pb.Item) *pb.LeaseChange {
	return &pb.LeaseChange{Table: t.identity, Change: &pb.LeaseChange_DeleteItem{DeleteItem: key}}
}

func tokenChange(t *token) *pb.LeaseChange {
	return &pb.LeaseChange{Digest: t.digest, WrittenMs: t.writtenMs, Change: &pb.LeaseChange_PutToken{PutToken: t.name}}
}

// Apply replays a change, and may keep parts of it. It accepts every change from Execute or Dump in
// every state. It fails without effect for a change that is malformed or of an unknown kind.
func (s *Store) Apply(change *pb.LeaseChange) error {
	switch c := change.GetChange().(type) {
	case *pb.LeaseChange_PutTable:
		if f := checkDefinition(c.PutTable); f != nil {
			return errors.New(f.Message)
		}
		old := s.tables[c.PutTable.Name]
		if !old.is(c.PutTable) {
			old = nil
		}
		s.putTable(redefine(old, c.PutTable, math.MaxInt64))
	case *pb.LeaseChange_DeleteTable:
		s.dropTable(c.DeleteTable)
	case *pb.LeaseChange_PutItem:
		item, err := Decode(c.PutItem)
		if err != nil {
			return err
		}
		return s.applyItem(change, item, true)
	case *pb.LeaseChange_DeleteItem:
		return s.applyItem(change, c.DeleteItem, false)
	case *pb.LeaseChange_PutToken:
		s.putToken(&token{c.PutToken, change.Digest, change.WrittenMs})
	case *pb.LeaseChange_DeleteToken:
		s.dropToken(c.DeleteToken)
	default:
		return errors.New("this version does not know a change of the lease store")
	}
	return nil
}

func (s *Store) applyItem(change *pb.LeaseChange, item *pb.Item, put bool) error {
	c := call{work: math.MaxInt}
	if f := cmp.Or(checkDefinition(change.Table), c.checkItem(item, 0)); f != nil {
		return errors.New(f.Message)
	}
	key := sortKey(change.Table.Key, item)
	if key == "" {
		return errors.New("an item of the lease store has no valid key")
	}
	t := s.tables[change.Table.Name]
	// A replay can start in the middle of the ledger, or miss lost entries. So each change names its table's identity, which is
	// enough to create the table. That also drops any other table of the same name.
	if !t.is(change.Table) {
		t = redefine(nil, change.Table, math.MaxInt64)
		s.putTable(t)
	}
	var next *row
	if put {
		next = t.newRow(key, item, change.GetPutItem(), change.WrittenMs)
	}
	s.used = s.used.plus(t.replace(t.find(key), next))
	return nil
}

// Cursor is the progress of a dump or a sweep. The zero value is the start.
type Cursor struct {
	token string // the next token is at or after this name
	table string // the last table whose definition is dumped; "" while tokens are dumped
	key   string // the next item of that table is at or after this key
}

// Dump returns the next changes that write the store again, and advances c. They fit a LeaseEntry of
// maxBytes, unless there is only one. The caller must append the changes of Dump and Execute in the
// order of the calls.
//
// A dump has the tokens first, and then each table by name, with its definition before its items. Calls of Execute may come
// between its steps: whatever they change behind the cursor is in the ledger through their own changes.
func (s *Store) Dump(c *Cursor, maxBytes int) (changes []*pb.LeaseChange, done bool) {
	fits := true
	emit := func(change *pb.LeaseChange, next Cursor) bool {
		maxBytes -= 1 + protowire.SizeBytes(proto.Size(change))
		fits = maxBytes >= 0 || len(changes) == 0
		if fits {
			changes, *c = append(changes, change), next
		}
		return fits
	}
	if c.table == "" {
		s.tokens.AscendGreaterOrEqual(&token{name: c.token}, func(t *token) bool {
			return emit(tokenChange(t), Cursor{token: t.name + "\x00"})
		})
	}
	for _, name := range slices.Sorted(maps.Keys(s.tables)) {
		t := s.tables[name]
		if fits && name > c.table {
			emit(tableChange(t), Cursor{table: name})
		}
		if fits && name == c.table {
			t.indexes[0].entries.AscendGreaterOrEqual(entry{key: c.key}, func(e entry) bool {
				return emit(itemChange(t, e.row), Cursor{table: name, key: e.key + "\x00"})
			})
		}
	}
	return changes, fits
}
