package block

import (
	"bytes"
	"crypto/rand"
	"slices"
	"testing"

	"shardstream/stream"
)

func batches(n int, data []byte) (all []stream.Batch) {
	for i := range n {
		b := stream.NewBatch(nil, stream.ShardID{Stream: 7, Number: 3}, [16]byte{}, [16]byte{}, 0)
		b = b.AppendRecord(stream.Record{PartitionKey: []byte(rand.Text()), Data: data})
		stream.FinishBatch(b, 1)
		b.Stamp(1, stream.Offset(10+i), int64(1000+i))
		all = append(all, b)
	}
	return all
}

func TestBlockReturnsItsBatches(t *testing.T) {
	want := batches(1000, []byte("request completed"))
	want = want[:Fit(want)]
	file, ok := Append([]byte("before"), want, 77)
	b, err := Check(append(file[len("before"):], "after"...))
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	got, err := b.Decompress(nil, make([]byte, b.DecompressSpace()))
	if err != nil || !slices.EqualFunc(got, want, func(x, y stream.Batch) bool { return bytes.Equal(x, y) }) {
		t.Fatalf("%d batches, want %d: %v", len(got), len(want), err)
	}
	last := want[len(want)-1]
	if b.Shard() != last.Shard() || b.Base() != 10 || b.End() != last.End() || b.FirstMs() != 1000 || b.LastMs() != last.Arrival() {
		t.Errorf("the header is %x", b[:HeaderSize])
	}
	if b.BytesBefore() != 77 || b.BatchBytes() > MaxBatchBytes || b.BatchBytes()+len(last) <= MaxBatchBytes {
		t.Errorf("the block has %d bytes of batches", b.BatchBytes())
	}
}

func TestCheckFindsEachFlippedBit(t *testing.T) {
	b, _ := Append(nil, batches(10, []byte("request completed")), 0)
	for bit := range 8 * len(b) {
		flipped := slices.Clone(b)
		flipped[bit/8] ^= 1 << (bit % 8)
		if _, err := Check(flipped); err == nil {
			t.Fatalf("bit %d", bit)
		}
	}
}

func TestWhatStaysPlain(t *testing.T) {
	noise := make([]byte, 4000)
	rand.Read(noise)
	if out, ok := Append(nil, batches(1, noise), 0); ok || len(out) > 0 {
		t.Error("random data is in a block")
	}
	encrypted := batches(1, nil)
	encrypted[0][13] |= stream.FlagEncrypted
	if Fit(encrypted) > 0 || Fit(batches(1, make([]byte, MaxBatchBytes))) > 0 {
		t.Error("an encrypted or a large batch fits into a block")
	}
}
