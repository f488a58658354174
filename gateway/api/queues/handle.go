package queues

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"hash"

	"shardstream/gateway/api/operation"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A handle is the base64 of a receipt and a tag:
//
//	off size
//	  0    8  grant
//	  8    4  shard
//	 12    8  offset
//	 20   16  the beginning of an HMAC-SHA256 with the cluster's token key
//
// The tag also covers the queue's id and whether the record is a dead letter (Q7, Q12). Handles are
// not sealed like iterators, because a busy queue would use up GCM's 2^32 random nonces in a day.
const (
	receiptSize = 20
	handleSize  = receiptSize + 16
)

// signer converts between the receipts and the handles of one call.
type signer struct {
	mac     hash.Hash
	purpose []byte
	buf     [receiptSize + sha256.Size]byte
}

func newSigner(q operation.Queue, dead bool) *signer {
	purpose := "record of "
	if dead {
		purpose = "dead letter of "
	}
	return &signer{mac: hmac.New(sha256.New, q.Metadata.Cluster.TokenKey), purpose: []byte(purpose + q.ID)}
}

// sign returns the bytes of a handle. They are valid until the next call.
func (s *signer) sign(r *pb.Receipt) []byte {
	b := binary.BigEndian.AppendUint64(s.buf[:0], r.Grant)
	b = binary.BigEndian.AppendUint32(b, r.Shard)
	b = binary.BigEndian.AppendUint64(b, r.Offset)
	s.mac.Reset()
	s.mac.Write(s.purpose)
	s.mac.Write(b)
	return s.mac.Sum(b)[:handleSize]
}

func (s *signer) handle(r *pb.Receipt) string { return base64.StdEncoding.EncodeToString(s.sign(r)) }

// receipt returns nil if the handle is not valid.
func (s *signer) receipt(handle string) *pb.Receipt {
	b, err := base64.StdEncoding.DecodeString(handle)
	if err != nil || len(b) != handleSize {
		return nil
	}
	r := &pb.Receipt{Grant: binary.BigEndian.Uint64(b), Shard: binary.BigEndian.Uint32(b[8:]), Offset: binary.BigEndian.Uint64(b[12:])}
	if !hmac.Equal(b, s.sign(r)) {
		return nil
	}
	return r
}

// recordID returns the RecordId of the record at offset o of a batch. A record has the same id in all queues. The batch's epoch
// separates records that have the same offset after a recovery.
func recordID(cluster string, batch stream.Batch, o stream.Offset) string {
	b := append(make([]byte, 0, 64), cluster...)
	b = binary.BigEndian.AppendUint64(b, uint64(batch.Shard().Stream))
	b = binary.BigEndian.AppendUint32(b, batch.Shard().Number)
	b = binary.BigEndian.AppendUint32(b, uint32(batch.Epoch()))
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(b, uint64(o)))
	return hex.EncodeToString(sum[:16])
}
