// Package fieldnames encodes the names of the fields that a channel's records have and its schema lacks. The names come
// from records, so the metadata holds them as a batch that is encrypted like the stream.
package fieldnames

import (
	"context"
	"slices"

	"shardstream/metadata"
	"shardstream/stream"
)

// Max is how many names a channel keeps.
const Max = 20

// Cipher encrypts or decrypts a batch of a stream.
type Cipher func(context.Context, *metadata.View, *metadata.Stream, stream.Batch) (stream.Batch, error)

// Merge returns up to Max different names, the recent ones first.
func Merge(recent, older []string) (names []string) {
	for _, name := range slices.Concat(recent, older) {
		if len(names) < Max && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// Encode returns the value for Channel.UnknownNames.
func Encode(ctx context.Context, encrypt Cipher, m *metadata.View, v *metadata.Stream, names []string) (_ []byte, err error) {
	b := stream.NewBatch(nil, stream.ShardID{Stream: stream.StreamID(v.Id)}, [16]byte{}, [16]byte{}, 0)
	for i, name := range names {
		b = b.AppendRecord(stream.Record{PartitionKey: []byte("name"), Ordinal: uint16(i), Data: []byte(name)})
	}
	stream.FinishBatch(b, len(names))
	if len(v.DataKeys) > 0 {
		if b, err = encrypt(ctx, m, v, b); err != nil {
			return nil, err
		}
	}
	b.Stamp(1, 0, 0)
	return b, nil
}

// Decode returns the names in Channel.UnknownNames.
func Decode(ctx context.Context, decrypt Cipher, m *metadata.View, v *metadata.Stream, encoded []byte) (names []string, _ error) {
	if len(encoded) == 0 {
		return nil, nil
	}
	b, err := stream.CheckBatch(encoded)
	if err == nil && b.Encrypted() {
		b, err = decrypt(ctx, m, v, b)
	}
	if err != nil {
		return nil, err
	}
	for _, record := range b.Records() {
		names = append(names, string(record.Data))
	}
	return names, nil
}
