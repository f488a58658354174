package leasestore

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// The store keeps each item in its protobuf encoding, and this file reads that encoding directly. Each field has a tag of one
// byte. All fields here except the type then have a length and their content:
//
//	Item       one field for each attribute, sorted by name
//	Attribute  the name, and then the value
//	Value      the type, as a tag and one byte; for a string, number or binary, then the scalar, unless it is empty
//
// The file also builds sort keys, the strings by which an index orders its items. They are never persisted:
//
//	hash of the hash key (4 bytes) | hash key | 00 01 | range key | 00 01
//
// The hash spreads the items evenly over the segments of a parallel scan. Within a key, a zero byte becomes 00 ff. So the end
// mark 00 01 sorts before any continuation, and a key sorts before the longer keys that begin with it.

// encode returns the stored form of an item. It gets only checked items, so it can't fail. Likewise, decode and the methods of
// names get only data that Decode accepts.
func encode(item *pb.Item) []byte {
	data, _ := proto.Marshal(item)
	return data
}

func decode(data []byte) *pb.Item {
	item, _ := Decode(data)
	return item
}

var errEncoding = errors.New("an item of the lease store is malformed")

// Decode decodes an item that a store has encoded. The result refers to data. Unlike proto.Unmarshal,
// Decode allocates nothing for each scalar, which would dominate the time of a failover's replay.
func Decode(data []byte) (*pb.Item, error) {
	n := 0
	for rest := data; len(rest) > 0; n++ {
		_, rest = cutField(rest)
	}
	item, attributes, values := &pb.Item{Attributes: make([]*pb.Attribute, n)}, make([]pb.Attribute, n), make([]pb.Value, n)
	for i := range n {
		var attribute []byte
		attribute, data = cutField(data)
		name, rest := cutField(attribute)
		value, rest := cutField(rest)
		a, v := &attributes[i], &values[i]
		if len(value) == 0 || len(rest) > 0 || (!decodeScalar(value, v) && proto.Unmarshal(value, v) != nil) {
			return nil, errEncoding
		}
		item.Attributes[i], a.Name, a.Value = a, string(name), v
	}
	return item, nil
}

// decodeScalar sets v, and reports whether data has a scalar that is not empty.
func decodeScalar(data []byte, v *pb.Value) bool {
	// A value starts with the tag and the number of its type.
	if len(data) <= 2 || !isScalar(pb.Value_Type(data[1])) {
		return false
	}
	scalar, rest := cutField(data[2:])
	v.Type, v.Scalar = pb.Value_Type(data[1]), slices.Clip(scalar)
	return len(scalar) > 0 && len(rest) == 0
}

// cutField splits off the first field of a message, and returns the field's content. The field must have a tag of one byte, which
// cutField ignores, and then a length. Otherwise both results are nil.
func cutField(data []byte) (content, rest []byte) {
	content, n := protowire.ConsumeBytes(data[min(1, len(data)):])
	if n < 0 {
		return nil, nil
	}
	return content, data[1+n:]
}

// names is a set of attribute names.
type names map[string]bool

// pick returns the named attributes of an encoded item, without decoding any.
func (n names) pick(data []byte) (picked []byte) {
	for len(data) > 0 {
		attribute, rest := cutField(data)
		if name, _ := cutField(attribute); n[string(name)] {
			picked = append(picked, data[:len(data)-len(rest)]...)
		}
		data = rest
	}
	return picked
}

// scalars decodes the named attributes that can be keys. It skips lists, maps and sets, so that
// they can't slow the build of an index.
func (n names) scalars(data []byte) *pb.Item {
	item := new(pb.Item)
	for len(data) > 0 {
		var attribute []byte
		attribute, data = cutField(data)
		name, rest := cutField(attribute)
		if !n[string(name)] {
			continue
		}
		value, _ := cutField(rest)
		if v := new(pb.Value); decodeScalar(value, v) {
			item.Attributes = append(item.Attributes, &pb.Attribute{Name: string(name), Value: v})
		}
	}
	return item
}

// size returns the Size of the named attributes. For the same reason as in scalars, lists, maps and
// sets count with their encoded length.
func (n names) size(data []byte) (size int) {
	for data = n.pick(data); len(data) > 0; {
		var attribute []byte
		attribute, data = cutField(data)
		name, rest := cutField(attribute)
		value, _ := cutField(rest)
		if v := new(pb.Value); decodeScalar(value, v) {
			size += len(name) + valueSize(v)
		} else {
			size += len(name) + len(value)
		}
	}
	return size
}

// hashes is the number of hash values. The top bit is free, so a sort key never begins with 0xff, and always has a successor. The
// end of the last segment, hashes itself, also fits in four bytes.
const hashes = 1 << 31

func hashPrefix(hash uint64) string { return string(binary.BigEndian.AppendUint32(nil, uint32(hash))) }

// escaped returns a scalar's sortable bytes in a form that never contains the end mark of a part.
func escaped(v *pb.Value) string { return strings.ReplaceAll(string(sortable(v)), "\x00", "\x00\xff") }

func sortPart(v *pb.Value) string { return escaped(v) + "\x00\x01" }

// partition returns the prefix of all sort keys with the hash key v.
func partition(v *pb.Value) string { return hashPrefix(xxhash.Sum64(v.Scalar)%hashes) + sortPart(v) }

// successor returns the first string after all strings that start with prefix.
func successor(prefix string) string {
	b := []byte(prefix)
	for b[len(b)-1] == 0xff {
		b = b[:len(b)-1]
	}
	b[len(b)-1]++
	return string(b)
}

// sortKey returns an item's place in an index, or "" if the item has no valid key for the index.
func sortKey(schema []*pb.KeyPart, item *pb.Item) (key string) {
	for i, part := range schema {
		switch v := Get(item, part.Name); {
		case v.GetType() != part.Type || len(v.Scalar) == 0 || len(v.Scalar) > maxKeyBytes[i]:
			return ""
		case i == 0:
			key = partition(v)
		default:
			key += sortPart(v)
		}
	}
	return key
}
