// Package usage adds up the bytes that tenants write to streams and read from them.
//
// Each gateway reports its new bytes to every broker, and each broker keeps its own totals in memory. So the totals outlast
// the restart of any gateway, and reach back to the start of the longest-running broker.
package usage

import (
	pb "shardstream/proto/shardstream/v1"
)

// DeletedStreams stands for the streams that Table.Compact has merged. It is no valid name.
const DeletedStreams = "(deleted)"

// minCompacted is the number of rows up to which deleted streams keep their own.
const minCompacted = 2000

// Key names a row. Tenant is empty for bytes that belong to no tenant.
type Key struct{ Tenant, Stream string }

// Bytes counts the data and partition keys of records.
type Bytes struct{ Written, Read uint64 }

// Table has the bytes of each tenant and stream. Its zero value is empty. It is not safe for concurrent use.
type Table struct {
	rows      map[Key]Bytes
	compacted int // the number of rows after the last compaction
}

// IsEmpty reports whether the table has no rows.
func (t *Table) IsEmpty() bool { return len(t.rows) == 0 }

// Add adds bytes to a row.
func (t *Table) Add(k Key, b Bytes) {
	if t.rows == nil {
		t.rows = make(map[Key]Bytes)
	}
	sum := t.rows[k]
	t.rows[k] = Bytes{Written: sum.Written + b.Written, Read: sum.Read + b.Read}
}

// AddRows adds the rows of another table.
func (t *Table) AddRows(rows []*pb.UsageRow) {
	for _, r := range rows {
		t.Add(Key{Tenant: r.Tenant, Stream: r.Stream}, Bytes{Written: r.WrittenBytes, Read: r.ReadBytes})
	}
}

// Rows returns the rows in no particular order.
func (t *Table) Rows() []*pb.UsageRow {
	rows := make([]*pb.UsageRow, 0, len(t.rows))
	for k, b := range t.rows {
		rows = append(rows, &pb.UsageRow{Tenant: k.Tenant, Stream: k.Stream, WrittenBytes: b.Written, ReadBytes: b.Read})
	}
	return rows
}

// Compact bounds a table whose streams come and go. Whenever the table has doubled, it merges each tenant's deleted streams
// into one row.
func (t *Table) Compact(exists func(stream string) bool) {
	if len(t.rows) < max(minCompacted, 2*t.compacted) {
		return
	}
	old := t.rows
	t.rows = nil
	for k, b := range old {
		if !exists(k.Stream) {
			k.Stream = DeletedStreams
		}
		t.Add(k, b)
	}
	t.compacted = len(t.rows)
}
