package metadata

import (
	"iter"

	iradix "github.com/hashicorp/go-immutable-radix"

	pb "shardstream/proto/shardstream/v1"
)

// View is the copy of the metadata that gateways and CLI commands build from
// the events of WatchMetadata. It indexes the shards by hash key. A View is
// immutable, so a gateway can serve a whole request from one View.
//
// Like a State, a View has its streams in a table by id, and their names in radix trees. So Apply
// copies only the parts that change, and Changes skips what two views share. The zero View is empty.
type View struct {
	Index   uint64
	Cluster *pb.ClusterInfo // nil if the watched broker has no cluster yet
	Brokers []*pb.Broker    // sorted by node id
	table   *table[Stream]
	names   [nameKinds]*iradix.Tree // name → id; a nil tree is empty
}

// Each kind of name has its own tree, so that a list of one kind does not visit the others.
const (
	visibleNames = iota // streams that clients can see
	ledgerNames
	hiddenNames // deleted streams that RemoveStream has renamed
	nameKinds
)

func nameKind(s *pb.Stream) int {
	switch {
	case IsLedger(s):
		return ledgerNames
	case isHidden(s):
		return hiddenNames
	}
	return visibleNames
}

// Stream returns the stream or ledger with this id, or nil.
func (m *View) Stream(id uint64) *Stream { return m.table.get(id) }

// StreamByName returns the stream or ledger with this name, or nil.
func (m *View) StreamByName(name string) *Stream {
	for _, tree := range m.names {
		if tree == nil {
			continue
		}
		if id, ok := tree.Get([]byte(name)); ok {
			return m.Stream(id.(uint64))
		}
	}
	return nil
}

// All iterates over all streams, ledgers and kept streams, in no particular order.
func (m *View) All(yield func(*Stream) bool) { m.table.all(yield) }

// StreamsAfter iterates over the streams that clients can see and whose names sort after name, in the
// order of their names.
func (m *View) StreamsAfter(name string) iter.Seq[*Stream] { return m.sorted(visibleNames, name) }

func (m *View) sorted(kind int, after string) iter.Seq[*Stream] {
	return func(yield func(*Stream) bool) {
		if m.names[kind] == nil {
			return
		}
		it := m.names[kind].Root().Iterator()
		if after != "" {
			it.SeekLowerBound([]byte(after))
		}
		for name, id, ok := it.Next(); ok; name, id, ok = it.Next() {
			if (after == "" || string(name) != after) && !yield(m.Stream(id.(uint64))) {
				return
			}
		}
	}
}

// StreamNames returns the sorted names of all streams that clients can see. Each call builds the list.
func (m *View) StreamNames() []string { return m.namesOf(visibleNames) }

// LedgerNames returns the sorted names of all ledgers. Each call builds the list.
func (m *View) LedgerNames() []string { return m.namesOf(ledgerNames) }

// AllNames returns the names of all streams, then those of all ledgers, and then those of the kept
// streams. A gateway's view has no kept streams.
func (m *View) AllNames() []string { return m.namesOf(visibleNames, ledgerNames, hiddenNames) }

func (m *View) namesOf(kinds ...int) (names []string) {
	for _, kind := range kinds {
		for v := range m.sorted(kind, "") {
			names = append(names, v.Name)
		}
	}
	return names
}

// Changes iterates over the streams that differ between old and m, in no particular order. It yields
// each stream as old has it and as m has it; one of the two is nil if that view lacks the id. If m
// comes from old through Apply, the cost depends on the size of the change.
func (m *View) Changes(old *View) iter.Seq2[*Stream, *Stream] { return m.table.changes(old.table) }

func (m *View) Broker(node string) *pb.Broker { return brokerIn(m.Brokers, node) }

// CrossesZones reports whether traffic between two processes is known to leave its zone. An empty zone is unknown.
func CrossesZones(from, to string) bool { return from != "" && to != "" && from != to }

// HasDataKeys reports whether any stream has a data key, even a retired key.
func (m *View) HasDataKeys() bool {
	for v := range m.All {
		if len(v.DataKeys) > 0 {
			return true
		}
	}
	return false
}
