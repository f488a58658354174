package stream

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
)

// A record batch is the unit of storage, replication, checksum and index. The
// gateway builds it and the leader stamps it. The journal, the segments, the
// followers and the readers then have the same bytes. Integers are little-endian.
//
//	off size
//	  0    4  magic "SSB1"
//	  4    4  length of the whole batch, header included, bytes
//	  8    4  CRC32C of bytes 12..length
//	 12    1  version (1)
//	 13    1  flags: 1 = records are encrypted (encrypted.go); 2 = S2, 4 = zstd (compressed.go);
//	          8 = origins, or 16 = a promoted second extends the header (origin.go);
//	          32 = the records of several requests are merged (merged.go)
//	 14    2  attempt of the SDK (amz-sdk-request), 0 if it sent none
//	 16    8  stream id
//	 24    4  shard number
//	 28    4  epoch                       stamped by the leader
//	 32    8  base offset                 stamped by the leader
//	 40    8  arrival time, Unix ms       stamped by the leader
//	 48    4  number of records
//	 52    4  number of the data key within the stream, 0 if not encrypted
//	 56   16  request id of the gateway
//	 72   16  invocation id: the SDK's (amz-sdk-invocation-id) combined with a
//	          hash of the request's body, 0 if the SDK sent none
//	 88       records
//
// and each record:
//
//	0    4  length of the data, bytes
//	4    2  length of the partition key, bytes
//	6    2  ordinal of the record in its request, from 0
//	8    1  flags: 1 = routed by an explicit hash key
//	9       partition key, then data
//
// All records of a batch share the arrival time, so they expire together.
const (
	BatchMagic       = 0x31425353 // "SSB1", little-endian
	BatchVersion     = 1
	BatchHeaderSize  = 88
	RecordHeaderSize = 9

	// MaxBatchSize is the largest size of a batch in bytes. It leaves room for a PutRecords of 10 MiB
	// and its headers. Readers refuse a greater length before they allocate memory.
	MaxBatchSize = 12 << 20

	// FlagExplicitHash marks a record routed by an explicit hash key.
	FlagExplicitHash = 1

	// FlagEncrypted marks a batch whose records are encrypted.
	FlagEncrypted = 1

	// FlagOrigins marks a batch of a mirrored shard.
	FlagOrigins = 8

	// FlagPromotedSecond marks a batch that clients have put into a promoted shard.
	FlagPromotedSecond = 16

	// FlagMerged marks a batch with the records of several requests.
	FlagMerged = 32

	// KnownFlags has the flags of a batch that this release can read.
	KnownFlags = FlagEncrypted | uint32(S2|Zstd) | FlagOrigins | FlagPromotedSecond | FlagMerged
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch is an encoded record batch. Its accessors check nothing, so bytes from a disk or the network
// must first pass CheckBatch or CheckUnstamped.
type Batch []byte

// NewBatch appends an unstamped batch header to dst. The caller adds the records
// with AppendRecord and then calls FinishBatch. dst should have length 0.
func NewBatch(dst []byte, shard ShardID, request, invocation [16]byte, attempt uint16) Batch {
	var h [BatchHeaderSize]byte
	binary.LittleEndian.PutUint32(h[0:], BatchMagic)
	h[12] = BatchVersion
	binary.LittleEndian.PutUint16(h[14:], attempt)
	binary.LittleEndian.PutUint64(h[16:], uint64(shard.Stream))
	binary.LittleEndian.PutUint32(h[24:], shard.Number)
	copy(h[56:], request[:])
	copy(h[72:], invocation[:])
	return append(dst, h[:]...)
}

// AppendRecordHeader appends a record's header and partition key. The caller must
// then append exactly dataLen bytes of data.
func (b Batch) AppendRecordHeader(key []byte, ordinal uint16, explicitHash bool, dataLen int) Batch {
	var h [RecordHeaderSize]byte
	binary.LittleEndian.PutUint32(h[0:], uint32(dataLen))
	binary.LittleEndian.PutUint16(h[4:], uint16(len(key)))
	binary.LittleEndian.PutUint16(h[6:], ordinal)
	if explicitHash {
		h[8] = FlagExplicitHash
	}
	return append(append(b, h[:]...), key...)
}

func (b Batch) AppendRecord(r Record) Batch {
	return append(b.AppendRecordHeader(r.PartitionKey, r.Ordinal, r.ExplicitHash, len(r.Data)), r.Data...)
}

// FinishBatch writes the length and the number of records into the header.
// Stamp adds the checksum.
func FinishBatch(b Batch, count int) {
	binary.LittleEndian.PutUint32(b[4:], uint32(len(b)))
	binary.LittleEndian.PutUint32(b[48:], uint32(count))
}

// Stamp writes the fields that the leader assigns, and the checksum.
func (b Batch) Stamp(epoch Epoch, base Offset, arrivalMs int64) {
	binary.LittleEndian.PutUint32(b[28:], uint32(epoch))
	binary.LittleEndian.PutUint64(b[32:], uint64(base))
	binary.LittleEndian.PutUint64(b[40:], uint64(arrivalMs))
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
}

// Len returns the length in the header: the size of the whole batch in bytes.
func (b Batch) Len() int { return int(binary.LittleEndian.Uint32(b[4:])) }

func (b Batch) CRC() uint32 { return binary.LittleEndian.Uint32(b[8:]) }

// Flags returns the header's flags, which say in what form the batch has its records.
func (b Batch) Flags() byte { return b[13] }

// Attempt returns the SDK's attempt number, 0 if the SDK sent none.
func (b Batch) Attempt() uint16 { return binary.LittleEndian.Uint16(b[14:]) }

func (b Batch) Shard() ShardID {
	return ShardID{StreamID(binary.LittleEndian.Uint64(b[16:])), binary.LittleEndian.Uint32(b[24:])}
}

// Epoch returns the epoch of the leader that stamped the batch.
func (b Batch) Epoch() Epoch { return Epoch(binary.LittleEndian.Uint32(b[28:])) }

// Base returns the offset of the first record.
func (b Batch) Base() Offset { return Offset(binary.LittleEndian.Uint64(b[32:])) }

// End returns the offset after the last record.
func (b Batch) End() Offset { return b.Base() + Offset(b.Count()) }

// Arrival returns the arrival time that all records share, in Unix milliseconds.
func (b Batch) Arrival() int64 { return int64(binary.LittleEndian.Uint64(b[40:])) }

func (b Batch) Count() int { return int(binary.LittleEndian.Uint32(b[48:])) }

// RequestID returns the gateway's id of the request that contained the records.
func (b Batch) RequestID() [16]byte { return [16]byte(b[56:72]) }

// InvocationID returns the id that all attempts of an SDK's call share. It is zero
// if the SDK sent no id.
func (b Batch) InvocationID() [16]byte { return [16]byte(b[72:88]) }

// Digest identifies a sequence of batches that have passed CheckBatch. It hashes their headers, which
// have each batch's shard, epoch and offsets (I4), and the checksum of its records.
func Digest[B ~[]byte](batches []B) []byte {
	h := sha256.New()
	for _, b := range batches {
		h.Write(b[:BatchHeaderSize])
	}
	return h.Sum(nil)[:16]
}

// Record is one record of a batch. Its slices point into the batch.
type Record struct {
	PartitionKey []byte
	Data         []byte
	Ordinal      uint16 // position in its request, from 0
	ExplicitHash bool   // routed by an explicit hash key
}

// Records returns the records in order, with their offsets. It panics if the batch is encrypted or compressed,
// because an empty result would silently lose the records.
func (b Batch) Records() func(yield func(Offset, Record) bool) {
	if !b.isPlain() {
		panic("stream: Records called on an encrypted or compressed batch")
	}
	return func(yield func(Offset, Record) bool) {
		rest, offset := b[b.headerLen():], b.Base()
		for range b.Count() {
			r, n, ok := nextRecord(rest)
			if !ok || !yield(offset, r) {
				return
			}
			rest = rest[n:]
			offset++
		}
	}
}

// Excerpt returns a copy of a plain batch's records from an offset on, as many as fit into limit bytes. It returns
// nil if the copy would have none.
//
// The copy has the fixed header, the origins of the chosen records if the batch has origins, and those records. It omits the
// table of sections, which describes only the whole batch.
func (b Batch) Excerpt(from Offset, limit int) Batch {
	switch from = max(from, b.Base()); {
	case from >= b.End():
		return nil
	case from == b.Base() && len(b) <= limit:
		return slices.Clone(b)
	}
	fixed, each := b.fixedLen(), 0
	if b.HasOrigins() {
		each = OriginSize
	}
	start, size, count := b.headerLen(), 0, 0
	for o, r := range b.Records() {
		if n := RecordHeaderSize + len(r.PartitionKey) + len(r.Data); o < from {
			start += n
		} else if fixed+(count+1)*each+size+n <= limit {
			size, count = size+n, count+1
		} else {
			break
		}
	}
	if count == 0 {
		return nil
	}
	origins := b[fixed+int(from-b.Base())*each:][:count*each]
	part := slices.Concat(b[:fixed], origins, b[start:start+size])
	part[13] &^= FlagMerged
	FinishBatch(part, count)
	part.Stamp(b.Epoch(), from, b.Arrival())
	return part
}

func nextRecord(b []byte) (r Record, size int, ok bool) {
	if len(b) < RecordHeaderSize {
		return r, 0, false
	}
	data, key := int(binary.LittleEndian.Uint32(b)), int(binary.LittleEndian.Uint16(b[4:]))
	size = RecordHeaderSize + key + data
	if size > len(b) || b[8]&^FlagExplicitHash != 0 {
		return r, 0, false
	}
	return Record{
		PartitionKey: b[RecordHeaderSize : RecordHeaderSize+key : RecordHeaderSize+key],
		Data:         b[RecordHeaderSize+key : size : size],
		Ordinal:      binary.LittleEndian.Uint16(b[6:]),
		ExplicitHash: b[8]&FlagExplicitHash != 0,
	}, size, true
}

// PeekBatch returns the length of the batch at the start of b, which may exceed
// len(b). It checks only the magic, the version and the range of the length.
// Errors have Kind Corrupt.
func PeekBatch(b []byte) (length int, err error) {
	const op = "stream.PeekBatch"
	if len(b) < BatchHeaderSize {
		return 0, Errorf(Corrupt, op, "%d bytes are too few for a header", len(b))
	}
	if m := binary.LittleEndian.Uint32(b); m != BatchMagic {
		return 0, Errorf(Corrupt, op, "magic %#x", m)
	}
	if b[12] != BatchVersion {
		return 0, Errorf(Corrupt, op, "version %d", b[12])
	}
	n := Batch(b).Len()
	if n < BatchHeaderSize || n > MaxBatchSize {
		return 0, Errorf(Corrupt, op, "length %d", n)
	}
	return n, nil
}

// CheckBatch verifies the batch at the start of b and returns it without the bytes
// that follow. Errors have Kind Corrupt. The caller must not serve, replicate or
// keep a batch that fails (I14).
func CheckBatch(b []byte) (Batch, error) {
	const op = "stream.CheckBatch"
	n, err := PeekBatch(b)
	if err != nil {
		return nil, err
	}
	if n > len(b) {
		return nil, Errorf(Corrupt, op, "length %d, but only %d bytes", n, len(b))
	}
	batch := Batch(b[:n:n])
	if sum := crc32.Checksum(batch[12:], castagnoli); sum != batch.CRC() {
		return nil, Errorf(Corrupt, op, "checksum %08x, stored %08x", sum, batch.CRC())
	}
	if err := batch.checkRecords(); err != nil {
		return nil, &Error{Kind: Corrupt, Op: op, Err: err}
	}
	return batch, nil
}

// CheckUnstamped verifies a batch that a leader received from a gateway. The batch
// has no checksum yet, and must fill b. Errors have Kind Invalid.
func CheckUnstamped(b []byte) (Batch, error) {
	const op = "stream.CheckUnstamped"
	n, err := PeekBatch(b)
	if err == nil && n != len(b) {
		err = fmt.Errorf("length %d, but %d bytes", n, len(b))
	}
	if err == nil {
		err = Batch(b).checkRecords()
	}
	if err != nil {
		return nil, &Error{Kind: Invalid, Op: op, Err: err}
	}
	return Batch(b), nil
}

// checkRecords verifies the flags, and that the records fill the batch exactly. A
// correct checksum does not prove either.
func (b Batch) checkRecords() error {
	if uint32(b[13])&^KnownFlags != 0 || b.Codec() == S2|Zstd || b.Encrypted() != (b.DataKey() != 0) {
		return fmt.Errorf("flags %#x with data key %d", b[13], b.DataKey())
	}
	if b.HasOrigins() && b.HasPromotedSecond() {
		return fmt.Errorf("flags %#x with both origins and a renewed second", b[13])
	}
	if b.Merged() {
		if err := b.checkSections(); err != nil {
			return err
		}
	}
	// Only plain records can be walked here. For an encrypted batch, the sizes must be plausible. A compressed batch that is not
	// encrypted also has a list of the records' sizes, which must add up.
	switch count, rest := b.Count(), len(b)-b.prefixLen(); {
	case b.isPlain() && rest >= 0:
		return b.walkRecords()
	case count == 0, rest < 0, b.Encrypted() && rest < encryptedNonce+encryptedTag:
		return fmt.Errorf("%d records in a batch of %d bytes", count, len(b))
	case b.DataBytes() < 0 || b.UncompressedLen() > MaxBatchSize:
		return fmt.Errorf("%d records of %d bytes", count, b.RecordBytes())
	case b.Encrypted():
		return nil
	}
	_, err := b.packedRecords()
	return err
}

func (b Batch) walkRecords() error {
	count, rest := b.Count(), b[b.headerLen():]
	if count == 0 {
		return fmt.Errorf("no records")
	}
	for i := range count {
		_, n, ok := nextRecord(rest)
		if !ok {
			return fmt.Errorf("record %d of %d does not fit", i, count)
		}
		rest = rest[n:]
	}
	if len(rest) != 0 {
		return fmt.Errorf("%d bytes after the last record", len(rest))
	}
	return nil
}
