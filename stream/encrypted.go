package stream

import (
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"slices"
)

// The header of an encrypted batch has FlagEncrypted and the number of the
// stream's data key. After the header come:
//
//	off size
//	 88  2*n  ordinals of the n records
//	       4  only if the batch is compressed: size of the unpacked records
//	      24  nonce, random
//	          records as in batch.go or compressed.go, encrypted
//	      16  tag
//
// Brokers never have the key. They can read the number of records, which they need
// for offsets, and the ordinals, which they need for retries (I22). They can read
// neither partition keys nor the sizes of single records. If the shard has limits,
// the gateway also sends those sizes to the leader, which does not store them.
//
// The AEAD authenticates the origins, the ordinals, the size, and all fields of the header from the version on except those
// that the leader stamps. Decrypt therefore detects a changed stream, shard, request or data key.
// Nothing authenticates the epoch, offset and arrival time.
const (
	encryptedNonce = 24
	encryptedTag   = 16
)

// EncryptedSize returns how many bytes encryption adds to a batch of count records.
func EncryptedSize(count int) int { return 2*count + encryptedNonce + encryptedTag }

// EncryptCopy returns an encrypted copy of a finished batch, which may be compressed. key is the number of the data key, not 0.
// The AEAD must accept random 24-byte nonces and produce 16-byte tags.
func (b Batch) EncryptCopy(aead cipher.AEAD, key uint32) Batch {
	out := append(make(Batch, 0, len(b)+EncryptedSize(b.Count())), b[:b.prefixLen()]...)
	out[13] |= FlagEncrypted
	binary.LittleEndian.PutUint32(out[52:], key)
	if !b.Compressed() { // a compressed batch has its ordinals already
		for ordinal := range b.Ordinals() {
			out = binary.LittleEndian.AppendUint16(out, ordinal)
		}
	}
	out = out[:len(out)+encryptedNonce]
	nonce := out[len(out)-encryptedNonce:]
	rand.Read(nonce) // never fails
	out = aead.Seal(out, nonce, b[b.prefixLen():], out.bound())
	FinishBatch(out, b.Count())
	return out
}

// Decrypt appends the decrypted batch to dst, which must not overlap b, and returns that batch. The
// result may be compressed, and is for reading only: CheckBatch and CheckUnstamped refuse it. Errors have Kind Corrupt: the
// batch is damaged, or the key is wrong.
func (b Batch) Decrypt(dst []byte, aead cipher.AEAD) (Batch, error) {
	const op = "stream.Decrypt"
	count := b.Count()
	from, begin, kept := b.prefixLen()+encryptedNonce, len(dst), b.headerLen()
	if b.Compressed() {
		kept = b.prefixLen()
	}
	dst = append(slices.Grow(dst, kept+len(b)-from-encryptedTag), b[:kept]...)
	out, err := aead.Open(dst, b[from-encryptedNonce:from], b[from:], b.bound())
	if err != nil {
		return nil, Errorf(Corrupt, op, "%d records of shard %s at offset %d: %w", count, b.Shard(), b.Base(), err)
	}
	plain := Batch(out[begin:len(out):len(out)])
	plain[13] &^= FlagEncrypted
	FinishBatch(plain, count)
	if plain.Compressed() {
		_, err = plain.packedRecords()
	} else {
		err = plain.walkRecords()
	}
	if err != nil {
		return nil, &Error{Kind: Corrupt, Op: op, Err: err}
	}
	return plain, nil
}

// bound returns the data that the AEAD authenticates in addition to the records.
func (b Batch) bound() []byte {
	return slices.Concat(b[12:28], b[48:b.prefixLen()]) // the leader stamps the bytes between
}

func (b Batch) Encrypted() bool { return b[13]&FlagEncrypted != 0 }

// DataKey returns the number of the stream's data key that encrypted the records,
// 0 if none did. A batch that Decrypt returned still has the number.
func (b Batch) DataKey() uint32 { return binary.LittleEndian.Uint32(b[52:]) }
