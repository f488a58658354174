package stream

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// buildMirrored returns an unstamped batch whose origins differ in each field.
func buildMirrored(base Offset, records []Record) (Batch, []Origin) {
	var origins []Origin
	for i := range int64(len(records)) {
		origins = append(origins, Origin{Counter: 1<<62 + uint64(i)*1000, Second: 1<<33 + i, ArrivalMs: 1<<43 + i})
	}
	b := NewMirroredBatch(ShardID{1, 2}, id(1), base, origins, 0)
	for _, r := range records {
		b = b.AppendRecord(r)
	}
	FinishBatch(b, len(records))
	return b, origins
}

func originsOf(b Batch) (all []Origin) {
	for i := range Offset(b.Count()) {
		all = append(all, b.Origin(b.Base()+i))
	}
	return all
}

func TestOriginOfAnOwnRecord(t *testing.T) {
	b := build(ShardID{1, 2}, make([]Record, 3))
	b.Stamp(1, 40, 7999)
	if o := b.Origin(41); o.ArrivalMs != 7999 || o.Sequence(2, 5) != RecordSequence(2, 5, 41, 7) {
		t.Errorf("got %+v", o)
	}
}

func TestOriginsCompareAsTheirNumbers(t *testing.T) {
	for i := range 32 {
		o := Origin{Counter: uint64(i & 1), Second: int64(i >> 1 & 1)}
		n := SequenceNumber{Counter: uint64(i >> 2 & 1), Arrival: int64(i >> 3 & 1), Behind: i >= 16}
		if got, want := o.Sequence(0, 0).Compare(n), strings.Compare(o.Sequence(0, 0).String(), n.String()); got != want {
			t.Errorf("%+v with %+v: got %d, want %d", o, n, got, want)
		}
	}
}

func TestExcerptKeepsRecordsWithTheirOrigins(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		records, mirrored := rapid.SliceOfN(anyRecord(), 1, 6).Draw(t, "records"), rapid.Bool().Draw(t, "mirrored")
		b, each := build(ShardID{1, 2}, records), 0
		if mirrored {
			b, _ = buildMirrored(10, records)
			each = OriginSize
		}
		b.Stamp(1, 10, 3)
		from, limit := Offset(rapid.IntRange(9, 16).Draw(t, "from")), rapid.IntRange(0, len(b)+1).Draw(t, "limit")
		first, want, size := int(max(from, 10)-10), 0, BatchHeaderSize
		for _, r := range records[min(first, len(records)):] {
			if size += each + RecordHeaderSize + len(r.PartitionKey) + len(r.Data); size <= limit {
				want++
			}
		}
		part := b.Excerpt(from, limit)
		if part == nil && want == 0 {
			return
		}
		if _, err := CheckBatch(part); err != nil || part.Count() != want || part.Base() != max(from, 10) {
			t.Fatalf("%d bytes, want %d records: %v", len(part), want, err)
		}
		for o, r := range part.Records() {
			if !bytes.Equal(r.Data, records[o-10].Data) || part.Origin(o) != b.Origin(o) {
				t.Fatalf("offset %d has %q with %+v", o, r.Data, part.Origin(o))
			}
		}
	})
}

func TestChangedOriginsAreRefused(t *testing.T) {
	aead := wideGCM(t, 7)
	plain, _ := buildMirrored(0, []Record{{Data: make([]byte, 1000)}})
	for _, b := range []Batch{plain, plain.Compress(nil, S2)} {
		encrypted := b.EncryptCopy(aead, 1)
		for _, form := range []Batch{slices.Clone(b), slices.Clone(encrypted)} {
			FinishBatch(form, 1000) // the origins alone would exceed the batch
			if _, err := CheckUnstamped(form); err == nil {
				t.Errorf("flags %#x: a batch without room for its origins passes", form.Flags())
			}
		}
		encrypted[BatchHeaderSize+OriginSize-1] ^= 1
		if _, err := encrypted.Decrypt(nil, aead); KindOf(err) != Corrupt {
			t.Errorf("flags %#x: a changed origin decrypts: %v", encrypted.Flags(), err)
		}
	}
}
