package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"

	"shardstream/internal/columns"
)

// These limits keep a manifest's entries small.
const (
	maxMetrics = 32 // columns
	maxBound   = 16 // bytes
)

// Metric describes the values of a top-level column in one file.
type Metric struct {
	Column int // the id
	Nulls  int64
	// The bounds are in Iceberg's binary form of single values. nil means unknown.
	Lower, Upper []byte
}

// Metrics describes the partition column, and then the first other top-level columns of primitive types.
func (f *File) Metrics() (metrics []Metric) {
	for _, g := range f.gauges {
		m := Metric{Column: g.ID, Nulls: g.nulls}
		// Iceberg's Java library orders UUIDs differently than the specification does.
		if g.nulls < f.Rows && g.Kind != columns.UUID {
			m.Lower, m.Upper = g.bound(g.least, false), g.bound(g.most, true)
		}
		metrics = append(metrics, m)
	}
	return metrics
}

// gauge collects a Metric.
type gauge struct {
	*node
	nulls       int64
	least, most parquet.Value // null before the first value
}

func (g *gauge) add(v parquet.Value) {
	if v.IsNull() {
		g.nulls++
		return
	}
	if v.Kind() == parquet.ByteArray && len(v.ByteArray()) > maxBound {
		v = parquet.ByteArrayValue(v.ByteArray()[:maxBound+1]) // one more byte shows that the value is longer
	}
	if g.least.IsNull() || g.compare(v, g.least) < 0 {
		g.least = v.Clone()
	}
	if g.most.IsNull() || g.compare(v, g.most) > 0 {
		g.most = v.Clone()
	}
}

func (g *gauge) compare(a, b parquet.Value) int {
	switch a.Kind() {
	case parquet.Boolean, parquet.Int32:
		return cmp.Compare(a.Int32(), b.Int32())
	case parquet.Int64:
		return cmp.Compare(a.Int64(), b.Int64())
	case parquet.Double: // in Iceberg, -0 is less than 0
		return cmp.Or(cmp.Compare(a.Double(), b.Double()), cmp.Compare(math.Copysign(1, a.Double()), math.Copysign(1, b.Double())))
	}
	x, y := a.ByteArray(), b.ByteArray()
	if g.Kind == columns.Decimal && x[0] != y[0] {
		return cmp.Compare(int8(x[0]), int8(y[0]))
	}
	return bytes.Compare(x, y)
}

func (g *gauge) bound(v parquet.Value, upper bool) []byte {
	switch v.Kind() {
	case parquet.Boolean:
		return []byte{byte(v.Int32())}
	case parquet.Int32:
		return binary.LittleEndian.AppendUint32(nil, uint32(v.Int32()))
	case parquet.Int64:
		return binary.LittleEndian.AppendUint64(nil, uint64(v.Int64()))
	case parquet.Double:
		return binary.LittleEndian.AppendUint64(nil, math.Float64bits(v.Double()))
	}
	b := append([]byte{}, v.ByteArray()...)
	switch {
	case g.Kind == columns.Decimal: // omit the bytes that only repeat the sign
		for len(b) > 1 && int8(b[0]) == int8(b[1])>>7 {
			b = b[1:]
		}
		return b
	case len(b) <= maxBound:
		return b
	case g.Kind == columns.Binary:
		return shortBinary(b[:maxBound], upper)
	}
	end := maxBound
	for !utf8.RuneStart(b[end]) {
		end--
	}
	return shortString(b[:end], upper)
}

// shortBinary returns a bound of all values that begin with prefix, or nil if there is none.
func shortBinary(prefix []byte, upper bool) []byte {
	if !upper {
		return prefix
	}
	for i, b := range slices.Backward(prefix) {
		if b < math.MaxUint8 {
			return append(prefix[:i], b+1)
		}
	}
	return nil
}

// shortString is like shortBinary, and returns valid UTF-8.
func shortString(prefix []byte, upper bool) []byte {
	if !upper {
		return prefix
	}
	for len(prefix) > 0 {
		last, size := utf8.DecodeLastRune(prefix)
		prefix = prefix[:len(prefix)-size]
		if utf8.ValidRune(last + 1) {
			return utf8.AppendRune(prefix, last+1)
		}
	}
	return nil
}
