package rows

import (
	"bytes"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"

	"shardstream/internal/columns"
)

// File is a Parquet file in memory.
type File struct {
	Rows    int64
	content bytes.Buffer
	writer  *parquet.GenericWriter[any]
	gauges  []gauge
}

// NewFile returns an empty file for the converter's rows. compression is NONE, SNAPPY or ZSTD.
func (c *Converter) NewFile(compression string) *File {
	var codec compress.Codec = &parquet.Uncompressed
	switch compression {
	case "SNAPPY":
		codec = &parquet.Snappy
	case "ZSTD":
		codec = &parquet.Zstd
	}
	f := new(File)
	for _, n := range c.measured {
		f.gauges = append(f.gauges, gauge{node: n})
	}
	f.writer = parquet.NewGenericWriter[any](&f.content, c.schema, parquet.Compression(codec),
		// Spark's vectorized reader fails on the library's default encodings.
		parquet.DataPageVersion(1), parquet.DefaultEncoding(&parquet.Plain),
		parquet.PageBufferSize(min(256<<10, 2<<20/len(c.row))), parquet.DataPageStatistics(false))
	return f
}

// Add copies a row into the file.
func (f *File) Add(r Row) error {
	for i, column := range f.writer.ColumnWriters() {
		if _, err := column.WriteRowValues(r.columns[i]); err != nil {
			return err
		}
	}
	for i := range f.gauges {
		g := &f.gauges[i]
		g.add(r.columns[g.first][0])
	}
	f.Rows++
	return nil
}

// Size estimates the bytes that the file has so far.
func (f *File) Size() int64 { return f.writer.Size() }

// Close returns the file's content.
func (f *File) Close() ([]byte, error) {
	err := f.writer.Close()
	return f.content.Bytes(), err
}

// group keeps its fields in the schema's order. parquet.Group sorts them by name.
type group struct {
	parquet.Group
	fields []parquet.Field
}

func (g *group) Fields() []parquet.Field { return g.fields }

func parquetField(f *columns.Field) parquet.Node {
	n := parquet.FieldID(parquetType(f), f.ID)
	if f.Required {
		return n
	}
	return parquet.Optional(n)
}

func parquetType(f *columns.Field) parquet.Node {
	switch f.Kind {
	case columns.Struct:
		g := &group{Group: make(parquet.Group)}
		for _, member := range f.Fields {
			g.Group[member.Name] = parquetField(member)
			g.fields = append(g.fields, parquet.Group{member.Name: g.Group[member.Name]}.Fields()...)
		}
		return g
	case columns.List:
		return parquet.List(parquetField(f.Fields[0]))
	case columns.Map:
		return parquet.Map(parquetField(f.Fields[0]), parquetField(f.Fields[1]))
	case columns.Timestamp:
		return parquet.TimestampAdjusted(parquet.Microsecond, true)
	case columns.Date:
		return parquet.Date()
	case columns.Time:
		return parquet.TimeAdjusted(parquet.Microsecond, false)
	case columns.UUID:
		return parquet.UUID()
	case columns.Binary:
		return parquet.Leaf(parquet.ByteArrayType)
	case columns.Int:
		return parquet.Leaf(parquet.Int32Type)
	case columns.Long:
		return parquet.Leaf(parquet.Int64Type)
	case columns.Double:
		return parquet.Leaf(parquet.DoubleType)
	case columns.Decimal:
		return parquet.Decimal(f.Scale, columns.Precision, parquet.FixedLenByteArrayType(16))
	case columns.Boolean:
		return parquet.Leaf(parquet.BooleanType)
	}
	return parquet.String()
}
