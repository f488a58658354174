package stream

import (
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
)

// The header of an encrypted batch has FlagEncrypted and the number of the
// stream's data key. After the header come:
//
//	off size
//	 88  2*n  ordinals of the n records
//	      24  nonce, random
//	          records as in batch.go, encrypted
//	      16  tag
//
// Brokers never have the key. They can read the number of records, which they need
// for offsets, and the ordinals, which they need for retries (I22). They can read
// neither partition keys nor the sizes of single records. If the shard has limits,
// the gateway also sends those sizes to the leader, which does not store them.
//
// The AEAD authenticates the ordinals, and all fields of the header from the version on except those
// that the leader stamps. Decrypt therefore detects a changed stream, shard, request or data key.
// Nothing authenticates the epoch, offset and arrival time.
const (
	encryptedNonce = 24
	encryptedTag   = 16
)

// EncryptedSize returns how many bytes encryption adds to a batch of count records.
func EncryptedSize(count int) int { return 2*count + encryptedNonce + encryptedTag }

// NewEncryptedBatch appends to dst the header of a batch of count records, and room
// for their ordinals and the nonce. key is the number of the data key, not 0. The
// caller adds the records with AppendRecord and then calls Encrypt. dst should have
// length 0.
func NewEncryptedBatch(dst []byte, shard ShardID, request, invocation [16]byte, attempt uint16, key uint32, count int) Batch {
	b := NewBatch(dst, shard, request, invocation, attempt)
	b[13] = FlagEncrypted
	binary.LittleEndian.PutUint32(b[52:], key)
	n := 2*count + encryptedNonce
	return slices.Grow(b, n)[:len(b)+n]
}

// Encrypt encrypts the count records of a batch that NewEncryptedBatch began, and completes its
// header. The AEAD must accept random 24-byte nonces and produce 16-byte tags. Encrypt works in
// place if b has capacity for the tag.
func (b Batch) Encrypt(aead cipher.AEAD, count int) Batch {
	from := BatchHeaderSize + 2*count + encryptedNonce
	rest := b[from:]
	for i := range count {
		r, n, ok := nextRecord(rest)
		if !ok {
			panic(fmt.Sprintf("stream: Encrypt found only %d of %d records", i, count))
		}
		binary.LittleEndian.PutUint16(b[BatchHeaderSize+2*i:], r.Ordinal)
		rest = rest[n:]
	}
	binary.LittleEndian.PutUint32(b[48:], uint32(count))
	nonce := b[from-encryptedNonce : from]
	rand.Read(nonce) // never fails
	b = aead.Seal(b[:from], nonce, b[from:], b.bound())
	binary.LittleEndian.PutUint32(b[4:], uint32(len(b)))
	return b
}

// Decrypt appends the decrypted batch to dst, which must not overlap b, and returns that batch. The
// result is for reading only: CheckBatch and CheckUnstamped refuse it. Errors have Kind Corrupt: the
// batch is damaged, or the key is wrong.
func (b Batch) Decrypt(dst []byte, aead cipher.AEAD) (Batch, error) {
	const op = "stream.Decrypt"
	count := b.Count()
	from := BatchHeaderSize + 2*count + encryptedNonce
	begin := len(dst)
	dst = append(slices.Grow(dst, BatchHeaderSize+b.RecordBytes()), b[:BatchHeaderSize]...)
	out, err := aead.Open(dst, b[from-encryptedNonce:from], b[from:], b.bound())
	if err != nil {
		return nil, Errorf(Corrupt, op, "%d records of shard %s at offset %d: %w", count, b.Shard(), b.Base(), err)
	}
	plain := Batch(out[begin:len(out):len(out)])
	plain[13] &^= FlagEncrypted
	FinishBatch(plain, count)
	if err := plain.walkRecords(); err != nil {
		return nil, &Error{Kind: Corrupt, Op: op, Err: err}
	}
	return plain, nil
}

// bound returns the data that the AEAD authenticates in addition to the records.
func (b Batch) bound() []byte {
	ordinals := b[BatchHeaderSize : BatchHeaderSize+2*b.Count()]
	data := make([]byte, 0, BatchHeaderSize-12-20+len(ordinals))
	data = append(data, b[12:28]...) // version to shard number
	data = append(data, b[48:BatchHeaderSize]...)
	return append(data, ordinals...)
}

func (b Batch) Encrypted() bool { return b[13]&FlagEncrypted != 0 }

// DataKey returns the number of the stream's data key that encrypted the records,
// 0 if none did. A batch that Decrypt returned still has the number.
func (b Batch) DataKey() uint32 { return binary.LittleEndian.Uint32(b[52:]) }

// RecordBytes returns the size of the unencrypted records in bytes, with their
// headers.
func (b Batch) RecordBytes() int {
	n := len(b) - BatchHeaderSize
	if b.Encrypted() {
		n -= EncryptedSize(b.Count())
	}
	return n
}

// Ordinals returns the records' positions in their request. It also works on an
// encrypted batch.
func (b Batch) Ordinals() func(yield func(uint16) bool) {
	return func(yield func(uint16) bool) {
		if !b.Encrypted() {
			// Records would be slower, and each replica does this for each batch.
			for at := BatchHeaderSize; at+RecordHeaderSize <= len(b) && yield(binary.LittleEndian.Uint16(b[at+6:])); {
				at += RecordHeaderSize + int(binary.LittleEndian.Uint32(b[at:])) + int(binary.LittleEndian.Uint16(b[at+4:]))
			}
			return
		}
		for i := range b.Count() {
			if !yield(binary.LittleEndian.Uint16(b[BatchHeaderSize+2*i:])) {
				return
			}
		}
	}
}
