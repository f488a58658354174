package stream

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"testing"
)

func TestBatchKeepsItsPromotedSecondInEachForm_M6(t *testing.T) {
	const second, count = 1_900_000_000, 3
	block, _ := aes.NewCipher(make([]byte, 32))
	aead, _ := cipher.NewGCMWithNonceSize(block, encryptedNonce)
	data := bytes.Repeat([]byte("record "), 100)
	fill := func(b Batch) Batch {
		b = b.WithPromotedSecond(second)
		for i := range count {
			b = b.AppendRecord(Record{PartitionKey: []byte("k"), Data: data, Ordinal: uint16(i)})
		}
		return b
	}
	plain := fill(NewBatch(nil, ShardID{1, 2}, [16]byte{}, [16]byte{}, 0))
	FinishBatch(plain, count)
	compressed := plain.Compress(nil, S2)
	for name, b := range map[string]Batch{
		"plain":                    plain,
		"compressed":               compressed,
		"encrypted":                plain.EncryptCopy(aead, 1),
		"compressed and encrypted": compressed.EncryptCopy(aead, 1),
	} {
		b.Stamp(1, 10, 5000)
		_, err := CheckBatch(b)
		if want := (Origin{Counter: 12, Second: 5, ArrivalMs: 5000, Created: second}); err != nil || b.Origin(11) != want {
			t.Fatalf("%s: origin %+v, %v", name, b.Origin(11), err)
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
		rest := b.Excerpt(11, len(b))
		if rest.Count() != 2 || rest.PromotedSecond() != second {
			t.Fatalf("%s: the excerpt has %d records of the second %d", name, rest.Count(), rest.PromotedSecond())
		}
		for _, r := range rest.Records() {
			if !bytes.Equal(r.Data, data) {
				t.Errorf("%s: got %q", name, r.Data)
			}
		}
	}
}

func TestPromotedSecondFlagNeedsItsBytes(t *testing.T) {
	short := NewBatch(nil, ShardID{1, 2}, [16]byte{}, [16]byte{}, 0)
	short[13] = FlagPromotedSecond
	both := NewMirroredBatch(ShardID{1, 2}, [16]byte{}, 0, []Origin{{}}, 0).AppendRecord(Record{})
	both[13] |= FlagPromotedSecond
	for _, b := range []Batch{short, both} {
		FinishBatch(b, 1)
		if _, err := CheckUnstamped(b); err == nil {
			t.Errorf("a batch of %d bytes with the flags %#x passes", len(b), b.Flags())
		}
	}
}
