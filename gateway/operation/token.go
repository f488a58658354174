package operation

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"sync/atomic"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	"shardstream/stream"
)

// A page token contains all state for the next page, so any gateway can serve
// that page. Tokens expire after kinesis.TokenLifetime.

// Each list operation seals its tokens with its own purpose, so other
// operations refuse them.
const (
	TokenQueues  = "ListQueues token"
	TokenShards  = "ListShards token"
	TokenStreams = "ListStreams token"

	TokenChannels  = "ListChannels token"
	TokenConsumers = "ListStreamConsumers token"
)

type datedToken struct {
	IssuedMs int64
	Content  json.RawMessage
}

func (c *Call) SealToken(m *metadata.View, purpose string, content any) (string, *kinesis.Error) {
	inner, err := json.Marshal(content)
	if err != nil {
		return "", c.Fail(err, Subject{})
	}
	plain, err := json.Marshal(datedToken{c.Clock.NowMs(), inner})
	if err != nil {
		return "", c.Fail(err, Subject{})
	}
	s, err := c.sealer.seal(m.Cluster.TokenKey, purpose, plain)
	if err != nil {
		return "", c.Fail(err, Subject{})
	}
	return s, nil
}

// OpenToken decodes a page token into content. It refuses invalid and expired
// tokens.
func (c *Call) OpenToken(m *metadata.View, purpose, text string, content any) *kinesis.Error {
	issued, failure := c.unsealToken(m, purpose, text, content)
	if failure == nil && c.Clock.Now().Sub(issued) > kinesis.TokenLifetime {
		return kinesis.ExpiredNextToken()
	}
	return failure
}

// unsealToken decodes a page token without checking its age.
func (c *Call) unsealToken(m *metadata.View, purpose, text string, content any) (issued time.Time, failure *kinesis.Error) {
	plain, ok, err := c.sealer.open(m.Cluster.TokenKey, purpose, text)
	if err != nil {
		return issued, c.Fail(err, Subject{})
	}
	var t datedToken
	if !ok || json.Unmarshal(plain, &t) != nil || json.Unmarshal(t.Content, content) != nil {
		return issued, kinesis.InvalidNextToken()
	}
	return time.UnixMilli(t.IssuedMs), nil
}

// Iterator is the content of a shard iterator. It identifies the stream by id,
// so it never reads a new stream that reuses a deleted stream's name. Error
// texts and authorization use Name.
type Iterator struct {
	Shard    stream.ShardID
	Offset   stream.Offset // the next record to read
	issuedMs int64
	Name     string
	// Mirrored is set for a mirrored shard. Release 1.0.0 does not set it, and may have taken the offset from a sequence number.
	Mirrored bool
}

// mirroredBit is a bit of the issue time. Release 1.0.0 accepts a time in the future, and then gets a broker's refusal.
const mirroredBit = 1 << 60

const iteratorPurpose = "shard iterator"

// iteratorFixed is the size in bytes of the fields before the name: stream id, shard number, offset
// and issue time.
const iteratorFixed = 8 + 4 + 8 + 8

func (i Iterator) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(i.Shard.Stream))
	dst = binary.BigEndian.AppendUint32(dst, i.Shard.Number)
	dst = binary.BigEndian.AppendUint64(dst, uint64(i.Offset))
	if i.Mirrored {
		i.issuedMs |= mirroredBit
	}
	dst = binary.BigEndian.AppendUint64(dst, uint64(i.issuedMs))
	return append(dst, i.Name...)
}

func parseIterator(b []byte) (i Iterator, ok bool) {
	if len(b) <= iteratorFixed {
		return i, false
	}
	return Iterator{
		Shard:    stream.ShardID{Stream: stream.StreamID(binary.BigEndian.Uint64(b)), Number: binary.BigEndian.Uint32(b[8:])},
		Offset:   stream.Offset(binary.BigEndian.Uint64(b[12:])),
		issuedMs: int64(binary.BigEndian.Uint64(b[20:]) &^ mirroredBit),
		Mirrored: binary.BigEndian.Uint64(b[20:])&mirroredBit != 0,
		Name:     string(b[iteratorFixed:]),
	}, true
}

// SealIterator returns the text of an iterator whose lifetime starts now.
func (c *Call) SealIterator(m *metadata.View, i Iterator) (string, *kinesis.Error) {
	i.issuedMs = c.Clock.NowMs()
	s, err := c.sealer.seal(m.Cluster.TokenKey, iteratorPurpose, i.append(make([]byte, 0, iteratorFixed+len(i.Name))))
	if err != nil {
		return "", c.Fail(err, Subject{Name: i.Name})
	}
	return s, nil
}

// unsealIterator decodes an iterator without checking its age. Like AWS, it
// accepts surrounding double quotes, which the AWS CLI tutorial produces.
func (c *Call) unsealIterator(m *metadata.View, text string) (Iterator, *kinesis.Error) {
	if len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' {
		text = text[1 : len(text)-1]
	}
	plain, ok, err := c.sealer.open(m.Cluster.TokenKey, iteratorPurpose, text)
	if err != nil {
		return Iterator{}, c.Fail(err, Subject{})
	}
	i, parsed := parseIterator(plain)
	if !ok || !parsed {
		return Iterator{}, kinesis.InvalidIterator()
	}
	return i, nil
}

// OpenIterator decodes an iterator and refuses it if it has expired. An issue
// time in the future is valid, because another gateway's clock may be ahead.
func (c *Call) OpenIterator(m *metadata.View, text string) (Iterator, *kinesis.Error) {
	i, failure := c.unsealIterator(m, text)
	if failure != nil {
		return Iterator{}, failure
	}
	now := c.Clock.Now()
	if issued := time.UnixMilli(i.issuedMs); now.Sub(issued) > kinesis.TokenLifetime {
		return Iterator{}, kinesis.ExpiredIterator(issued, now)
	}
	return i, nil
}

// The gateway seals iterators and page tokens with AES-256-GCM and the
// cluster's token key. Every gateway can open them, and clients cannot forge
// them.
//
//	off size
//	  0    8  00 00 00 00 00 00 00 01, the prefix of AWS's iterators
//	  8   12  random nonce
//	 20    n  ciphertext, padded so that 12 + n + 16 is a multiple of 16
//	      16  tag
//
// Clients get these bytes in base64. The plaintext starts with its length
// (uint16). The tag also covers the purpose, so a page token is not a valid
// iterator.
const (
	sealHeader   = 8
	sealOverhead = 12 + 16
	sealAlign    = 16
)

var sealMark = [sealHeader]byte{7: 1}

// sealer seals and opens tokens. It caches the cipher of the latest token key.
type sealer struct {
	cached atomic.Pointer[keyedAEAD]
}

type keyedAEAD struct {
	key  []byte
	aead cipher.AEAD
}

func (s *sealer) aead(key []byte) (cipher.AEAD, error) {
	if k := s.cached.Load(); k != nil && bytes.Equal(k.key, key) {
		return k.aead, nil
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, stream.Errorf(stream.Internal, "gateway.seal", "token key: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, stream.Errorf(stream.Internal, "gateway.seal", "%w", err)
	}
	s.cached.Store(&keyedAEAD{bytes.Clone(key), aead})
	return aead, nil
}

// seal returns the sealed form of plain, which must be at most 65,535 bytes
// long.
func (s *sealer) seal(key []byte, purpose string, plain []byte) (string, error) {
	aead, err := s.aead(key)
	if err != nil {
		return "", err
	}
	size := 2 + len(plain)
	if rest := (size + sealOverhead) % sealAlign; rest != 0 {
		size += sealAlign - rest
	}
	padded := make([]byte, size)
	binary.BigEndian.PutUint16(padded, uint16(len(plain)))
	copy(padded[2:], plain)
	sealed := make([]byte, sealHeader, sealHeader+size+sealOverhead)
	copy(sealed, sealMark[:])
	return base64.StdEncoding.EncodeToString(aead.Seal(sealed, nil, padded, []byte(purpose))), nil
}

// open returns the plaintext of text. ok is false unless text was sealed with
// this key and purpose. open returns an error only if the key is unusable.
func (s *sealer) open(key []byte, purpose, text string) (plain []byte, ok bool, err error) {
	aead, err := s.aead(key)
	if err != nil {
		return nil, false, err
	}
	sealed, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(sealed) < sealHeader+sealOverhead || !bytes.Equal(sealed[:sealHeader], sealMark[:]) {
		return nil, false, nil
	}
	padded, err := aead.Open(nil, nil, sealed[sealHeader:], []byte(purpose))
	if err != nil || len(padded) < 2 {
		return nil, false, nil
	}
	n := int(binary.BigEndian.Uint16(padded))
	if n > len(padded)-2 {
		return nil, false, nil
	}
	return padded[2 : 2+n], true, nil
}

// streamToken holds the fields of a ListShards token that identify the stream.
// Authorization and call rates need them.
type streamToken struct {
	Stream uint64 // stream id
	Name   string
}
