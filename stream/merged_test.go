package stream

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
)

// sectionBatch returns the batch of request n, which has n records.
func sectionBatch(n byte) Batch {
	b := NewBatch(nil, ShardID{1, 2}, id(n), id(100+n), uint16(n%2)).WithPromotedSecond(1_900_000_000)
	for i := range n {
		b = b.AppendRecord(Record{PartitionKey: []byte{n, i}, Data: bytes.Repeat([]byte{n}, 500), Ordinal: uint16(10*n + i)})
	}
	FinishBatch(b, int(n))
	return b
}

func keysOf(b Batch) (keys []byte) {
	for _, r := range b.Records() {
		keys = append(keys, r.PartitionKey...)
	}
	return keys
}

func TestMergedBatchKeepsItsSectionsInEachForm_I22(t *testing.T) {
	aead := wideGCM(t, 7)
	sections := []Batch{sectionBatch(2), sectionBatch(1), sectionBatch(3)}
	plain := Merge(nil, sections)
	compressed := plain.Compress(nil, S2)
	for name, b := range map[string]Batch{
		"plain": plain, "compressed": compressed, "encrypted": plain.EncryptCopy(aead, 1), "both": compressed.EncryptCopy(aead, 1),
	} {
		b.Stamp(1, 10, 5000)
		_, err := CheckBatch(b)
		if err != nil || b.Sections() != len(sections) || b.PromotedSecond() != 1_900_000_000 {
			t.Fatalf("%s: %d sections, %v", name, b.Sections(), err)
		}
		for i, want := range sections {
			if got := b.Section(i); got != want.Section(0) {
				t.Errorf("%s: section %d is %+v", name, i, got)
			}
		}
		if got := slices.Collect(b.Ordinals()); !slices.Equal(got, []uint16{20, 21, 10, 30, 31, 32}) {
			t.Errorf("%s: ordinals %v", name, got)
		}
		if b.Encrypted() {
			b, err = b.Decrypt(nil, aead)
		}
		if err == nil && b.Compressed() {
			b, err = b.Decompress(nil)
		}
		if err != nil {
			t.Fatal(name, err)
		}
		if got := keysOf(b); !bytes.Equal(got, []byte{2, 0, 2, 1, 1, 0, 3, 0, 3, 1, 3, 2}) {
			t.Errorf("%s: keys %v", name, got)
		}
		if rest := b.Excerpt(14, len(b)); rest.Merged() || !bytes.Equal(keysOf(rest), []byte{3, 1, 3, 2}) {
			t.Errorf("%s: the excerpt has the keys %v", name, keysOf(rest))
		}
	}
}

func TestMergedBatchNeedsAMatchingTable(t *testing.T) {
	const table = BatchHeaderSize + PromotedSecondSize
	for name, change := range map[string]func(Batch) Batch{
		"no table":          func(b Batch) Batch { return b[:table+2] },
		"no sections":       func(b Batch) Batch { b[table] = 0; return b },
		"too many sections": func(b Batch) Batch { binary.LittleEndian.PutUint32(b[table:], 1<<32-1); return b },
		"too many records":  func(b Batch) Batch { b[table+sectionCountSize+34]++; return b },
		"an empty section": func(b Batch) Batch {
			b[table+sectionCountSize+34], b[table+sectionCountSize+sectionSize+34] = 0, 3
			return b
		},
	} {
		b := change(Merge(nil, []Batch{sectionBatch(1), sectionBatch(2)}))
		FinishBatch(b, 3)
		if _, err := CheckUnstamped(b); err == nil {
			t.Errorf("a batch with %s passes", name)
		}
	}
}
