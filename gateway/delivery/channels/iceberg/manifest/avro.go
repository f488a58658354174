package manifest

import (
	"bytes"
	"compress/flate"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"
)

const (
	// maxHeader limits a file's header, which has its Avro schema and the table's schema, in bytes.
	maxHeader = 2 << 20
	// firstPartitionID is the lowest field id of a partition field.
	firstPartitionID = 1000
)

var errTooLarge = errors.New("the Avro file is too large")

// encode returns an Avro file. schema has the field names of T. The file declares the schema declared, which
// may have other names and ids, because these are not part of an encoded record.
func encode[T any](schema, declared *avro.Schema, header map[string]string, records []T) ([]byte, error) {
	options := []ocf.WriterOpt{ocf.WithCodec(ocf.DeflateCodec(flate.BestSpeed))}
	for key, value := range header {
		options = append(options, ocf.WithMetadata(map[string][]byte{key: []byte(value)}))
	}
	var file bytes.Buffer
	w, err := ocf.NewWriter(&file, declared, options...)
	if err != nil {
		return nil, err
	}
	for i := range records {
		record, err := schema.Encode(&records[i])
		if err != nil {
			return nil, err
		}
		if _, err := w.Write(record); err != nil {
			return nil, err
		}
	}
	err = w.Close()
	return file.Bytes(), err
}

// decode returns the records of an Avro file, with the fields of schema. It fails if the decompressed records have
// more than limit bytes, because other writers can replace any file of a table (D8).
func decode[T any](schema *avro.Schema, file []byte, limit int64) ([]T, error) {
	options := []ocf.ReaderOpt{ocf.WithReaderSchemaFunc(func(r *ocf.Reader) (*avro.Schema, error) {
		written := r.Schema().Root()
		if err := project(written, schema.Root()); err != nil {
			return nil, err
		}
		return written.Schema()
	})}
	for _, codec := range []ocf.Codec{ocf.DeflateCodec(flate.BestSpeed), ocf.SnappyCodec(), ocf.MustZstdCodec(nil, nil)} {
		options = append(options, ocf.WithCodec(&limitedCodec{codec, limit}))
	}
	source := &io.LimitedReader{R: bytes.NewReader(file), N: maxHeader}
	r, err := ocf.NewReader(source, options...)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if int64(len(file)) > limit+maxHeader-source.N { // a file without compression passes no limitedCodec
		return nil, errTooLarge
	}
	source.N = int64(len(file))
	var records []T
	for {
		var record T
		if err := r.Decode(&record); err == io.EOF {
			return records, nil
		} else if err != nil {
			return nil, err
		}
		records = append(records, record)
	}
}

// limitedCodec limits the decompressed bytes of all blocks together.
type limitedCodec struct {
	ocf.Codec
	left int64
}

func (c *limitedCodec) Decompress(block []byte) ([]byte, error) {
	if c.left <= 0 {
		return nil, errTooLarge
	}
	data, err := c.Codec.(ocf.BoundedDecompressor).DecompressBounded(block, c.left)
	c.left -= int64(len(data))
	return data, err
}

// project turns a file's schema into a reader schema that has only the wanted fields, under their wanted names.
// It matches fields by their Iceberg ids, because engines differ in the names.
func project(written, wanted *avro.SchemaNode) error {
	written, wanted = innermost(written), innermost(wanted)
	var fields []avro.SchemaField
	for _, want := range wanted.Fields {
		i := slices.IndexFunc(written.Fields, func(f avro.SchemaField) bool { return fieldID(f) == fieldID(want) })
		if i < 0 && want.HasDefault {
			continue
		} else if i < 0 {
			return fmt.Errorf("the Avro file lacks the field %s", want.Name)
		}
		f := written.Fields[i]
		if f.Name != want.Name {
			f.Name, f.Aliases = want.Name, []string{f.Name}
		}
		if err := project(&f.Type, &want.Type); err != nil {
			return err
		}
		fields = append(fields, f)
	}
	written.Fields = fields
	return nil
}

// innermost returns the type inside of arrays and optional types.
func innermost(n *avro.SchemaNode) *avro.SchemaNode {
	if n.Items != nil {
		return innermost(n.Items)
	}
	if i := slices.IndexFunc(n.Branches, func(b avro.SchemaNode) bool { return b.Type != "null" }); i >= 0 {
		return innermost(&n.Branches[i])
	}
	return n
}

// fieldID returns a field's Iceberg id, or -1. All partition fields have one id here, because a channel writes only one.
func fieldID(f avro.SchemaField) int64 {
	if id, ok := f.Props["field-id"].(int64); ok {
		return min(id, firstPartitionID)
	}
	return -1
}
