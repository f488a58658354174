// Package leasestore holds the tables in which Kinesis consumers keep leases and checkpoints, with DynamoDB's semantics and error
// texts. It has no I/O, clock or goroutine.
//
// A Store lives in memory. Store.Execute serves a request and returns its changes, which the caller appends to the ledger, a
// replicated changelog. After a failover, Store.Apply replays the ledger. To compact the ledger, the caller appends the whole
// state again with Store.Dump.
//
// One store serves all clients, so each call has a budget of work, an estimate of its CPU time in bytes (see Limits.Work). A
// token is the idempotency token of a transaction.
//
// Comments cite two invariants. L1: calls are linearizable, and transactions are atomic. L3: the store's memory, the size of its
// changelog and the work of one call are bounded.
package leasestore

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/google/btree"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// Store holds all tables. It is not safe for concurrent use.
type Store struct {
	limits Limits
	tables map[string]*table
	used   usage                 // by the tables
	tokens *btree.BTreeG[*token] // by name
	byAge  *btree.BTreeG[*token]
	sweep  Cursor // where Expire continues
}

// NewStore returns a store without tables.
func NewStore(limits Limits) *Store {
	return &Store{
		limits: limits,
		tables: map[string]*table{},
		tokens: btree.NewG(treeDegree, func(a, b *token) bool { return a.name < b.name }),
		byAge: btree.NewG(treeDegree, func(a, b *token) bool {
			return cmp.Or(cmp.Compare(a.writtenMs, b.writtenMs), cmp.Compare(a.name, b.name)) < 0
		}),
	}
}

// Execute serves a request and returns the changes that it has applied. The caller must put them
// into one ledger entry. A refused request changes nothing. Both results stay valid, but share memory
// with the store and the request, so the caller must not modify them.
func (s *Store) Execute(request *pb.LeaseRequest, nowMs int64) (*pb.LeaseResponse, []*pb.LeaseChange) {
	var changes []*pb.LeaseChange
	f := s.checkCopies(request)
	if f != nil {
		return &pb.LeaseResponse{Failure: f}, nil
	}
	c, out := &call{work: s.limits.Work}, new(pb.LeaseResponse)
	switch r := request.GetCall().(type) {
	case *pb.LeaseRequest_CreateTable:
		changes, f = s.createTable(r.CreateTable, nowMs, out)
	case *pb.LeaseRequest_UpdateTable:
		changes, f = s.updateTable(r.UpdateTable, out)
	case *pb.LeaseRequest_DeleteTable:
		changes, f = s.deleteTable(r.DeleteTable, request.IgnoreProtection, out)
	case *pb.LeaseRequest_DescribeTable:
		f = s.describeTable(r.DescribeTable, out)
	case *pb.LeaseRequest_ListTables:
		for _, name := range slices.Sorted(maps.Keys(s.tables)) {
			t := s.tables[name]
			// Whole definitions could exceed the size of a message.
			out.Tables = append(out.Tables, &pb.Table{
				Name: name, Key: t.def.Key, CreatedMs: t.def.CreatedMs, Items: uint64(t.used.items), Bytes: uint64(t.indexes[0].size),
			})
		}
	case *pb.LeaseRequest_Get:
		f = s.get(c, r.Get, out)
	case *pb.LeaseRequest_Search:
		f = s.search(c, r.Search, out)
	case *pb.LeaseRequest_Write:
		changes, f = s.write(c, r.Write, nowMs, out)
	default:
		f = malformed("request")
	}
	// DynamoDB's operations on backups have their own error for a missing table.
	if request.GetBackups() && f.GetCode() == codeNotFound {
		f = fail("TableNotFoundException", "Table not found: %s", cmp.Or(request.GetDescribeTable(), request.GetUpdateTable().GetName()))
	}
	if f != nil {
		return &pb.LeaseResponse{Failure: f}, nil
	}
	return out, changes
}

// checkCopies protects the tables that a mirror copies from another site. Only that mirror may change such a table, and a mirror
// may change no table that belongs to clients (M5). Shardstream's own tables are exempt, because mirrors keep their state there.
func (s *Store) checkCopies(request *pb.LeaseRequest) *pb.LeaseFailure {
	check := func(name string) *pb.LeaseFailure {
		switch t := s.tables[name]; {
		case t == nil || t.def.Mirror == request.GetMirror() || strings.HasPrefix(name, OwnPrefix):
			return nil
		case request.GetMirror() != "":
			return invalid("The table %s is no longer a copy of this mirror", name)
		default:
			f := invalid("The table %s is a mirror's copy, and is read-only until an operator runs 'shardstream mirror release' or 'mirror promote'", name)
			f.Copied = &pb.Table{Name: name, Mirror: t.def.Mirror}
			return f
		}
	}
	for _, w := range request.GetWrite().GetWrites() {
		if f := check(w.GetTable()); f != nil {
			return f
		}
	}
	return check(cmp.Or(request.GetUpdateTable().GetName(), request.GetDeleteTable()))
}

func notFound() *pb.LeaseFailure { return fail(codeNotFound, "Requested resource not found") }

func tableNotFound(name string) *pb.LeaseFailure {
	return fail(codeNotFound, "Requested resource not found: Table: %s not found", name)
}

func indexNotFound(index, table string) *pb.LeaseFailure {
	return fail(codeNotFound, "Requested resource not found: Index %s for table %s", index, table)
}

func (s *Store) describeTable(name string, out *pb.LeaseResponse) *pb.LeaseFailure {
	t := s.tables[name]
	if t == nil {
		return tableNotFound(name)
	}
	out.Tables = []*pb.Table{t.describe()}
	return nil
}

func (s *Store) createTable(def *pb.Table, nowMs int64, out *pb.LeaseResponse) ([]*pb.LeaseChange, *pb.LeaseFailure) {
	switch {
	case def == nil:
		return nil, malformed("table")
	case s.tables[def.Name] != nil:
		return nil, fail("ResourceInUseException", "Table already exists: %s", def.Name)
	case len(s.tables) >= s.limits.Tables && !strings.HasPrefix(def.Name, OwnPrefix):
		return nil, exceeded(codeLimit, "%d tables", s.limits.Tables)
	}
	def = proto.CloneOf(def)
	def.CreatedMs, def.Items, def.Bytes = nowMs, 0, 0
	return s.define(def, out)
}

func (s *Store) updateTable(u *pb.UpdateTable, out *pb.LeaseResponse) ([]*pb.LeaseChange, *pb.LeaseFailure) {
	t := s.tables[u.GetName()]
	if t == nil {
		return nil, tableNotFound(u.GetName())
	}
	def := proto.CloneOf(t.def)
	find := func(name string) int {
		return slices.IndexFunc(def.Indexes, func(x *pb.TableIndex) bool { return x.Name == name })
	}
	for _, name := range u.DeleteIndexes {
		i := find(name)
		if i < 0 {
			return nil, indexNotFound(name, u.Name)
		}
		def.Indexes = slices.Delete(def.Indexes, i, i+1)
	}
	for _, x := range u.CreateIndexes {
		if find(x.GetName()) >= 0 {
			return nil, invalid("Attempting to create an index which already exists")
		}
	}
	for _, name := range u.RemoveTags {
		delete(def.Tags, name)
	}
	lacksIndex := func(setting string) bool { return indexOf(setting) != "" && find(indexOf(setting)) < 0 }
	maps.DeleteFunc(def.Settings, func(key, _ string) bool { return lacksIndex(key) })
	proto.Merge(def, &pb.Table{Indexes: u.CreateIndexes, Tags: u.Tags, Settings: u.Settings})
	for _, key := range slices.Sorted(maps.Keys(u.Settings)) {
		if lacksIndex(key) {
			return nil, indexNotFound(indexOf(key), u.Name)
		}
	}
	if u.TimeToLive != nil {
		if f := setTimeToLive(def, u.TimeToLive); f != nil {
			return nil, f
		}
	}
	if u.Protected != nil {
		def.Protected = *u.Protected
	}
	if u.Release {
		def.Mirror = ""
	}
	return s.define(def, out)
}

// indexOf returns the name of the index that a setting belongs to, or "". The key of such a setting ends with a slash and that
// name.
func indexOf(setting string) string {
	_, index, _ := strings.Cut(setting, "/")
	return index
}

// define stores a new or changed definition if the limits allow it.
func (s *Store) define(def *pb.Table, out *pb.LeaseResponse) ([]*pb.LeaseChange, *pb.LeaseFailure) {
	switch {
	case len(def.Indexes) > s.limits.Indexes:
		return nil, exceeded(codeLimit, "%d indexes of a table", s.limits.Indexes)
	case len(def.Tags) > s.limits.Tags:
		return nil, exceeded(codeLimit, "%d tags of a table", s.limits.Tags)
	case proto.Size(def) > maxDefinitionBytes:
		return nil, exceeded(codeLimit, "%d bytes in a table's definition", maxDefinitionBytes)
	}
	if f := checkDefinition(def); f != nil {
		return nil, f
	}
	var before usage
	old := s.tables[def.Name]
	if old != nil {
		before = old.used
	}
	// A change of the indexes rebuilds the table. The rebuild stops early, and leaves t incomplete, only at a size that admit
	// refuses: above the table's limit, and with a growth that is too large for the reserve.
	t := redefine(old, def, max(before.bytes, s.limits.TableBytes)+smallGrowth)
	growth := t.used.minus(before)
	if f := s.admit(def.Name, before, growth, growth, growth.bytes <= smallGrowth); f != nil {
		f.Code = codeLimit
		return nil, f
	}
	s.putTable(t)
	out.Tables = []*pb.Table{t.describe()}
	return []*pb.LeaseChange{tableChange(t)}, nil
}

// admit checks a change against the limits. table is what the table of that name holds, growth is how much it grows, and total is
// how much the whole store grows. useReserve allows the reserve for small growth (see smallGrowth).
func (s *Store) admit(name string, table, growth, total usage, useReserve bool) *pb.LeaseFailure {
	if strings.HasPrefix(name, OwnPrefix) {
		total = usage{}
	}
	return cmp.Or(
		table.admit(growth, usage{s.limits.TableItems, s.limits.TableBytes}, useReserve, "in a table"),
		s.used.admit(total, usage{s.limits.Items, s.limits.Bytes}, useReserve, "in all tables"))
}

func (s *Store) deleteTable(name string, ignoreProtection bool, out *pb.LeaseResponse) ([]*pb.LeaseChange, *pb.LeaseFailure) {
	if f := s.describeTable(name, out); f != nil {
		return nil, f
	}
	if s.tables[name].def.Protected && !ignoreProtection {
		return nil, invalid("Resource cannot be deleted as it is currently protected against deletion. Disable deletion protection first.")
	}
	s.dropTable(name)
	return []*pb.LeaseChange{{Change: &pb.LeaseChange_DeleteTable{DeleteTable: name}}}, nil
}

func (s *Store) putTable(t *table) {
	s.dropTable(t.def.Name)
	s.tables[t.def.Name] = t
	s.used = s.used.plus(t.used)
}

func (s *Store) dropTable(name string) {
	if t := s.tables[name]; t != nil {
		s.used = s.used.minus(t.used)
		delete(s.tables, name)
	}
}
