// Package token seals and opens shard iterators and page tokens. They contain all state for the next request, so any
// gateway can serve that request. Both expire after kinesis.TokenLifetime.
package token

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/binary"
	"log/slog"
	"sync/atomic"
	"time"

	"shardstream/gateway/kinesis"
)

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

// Clock tells the cluster's time.
type Clock interface {
	Now() time.Time
	NowMs() int64
}

// Sealer seals and opens tokens. It caches the cipher of the latest token key, and is safe for concurrent use.
type Sealer struct {
	clock  Clock
	log    *slog.Logger
	cached atomic.Pointer[keyedAEAD]
}

// NewSealer returns a Sealer that dates its tokens with clock.
func NewSealer(clock Clock, log *slog.Logger) *Sealer { return &Sealer{clock: clock, log: log} }

type keyedAEAD struct {
	key  []byte
	aead cipher.AEAD
}

// aead returns the cipher of a token key. A key that is unusable is not the client's fault.
func (s *Sealer) aead(key []byte) (cipher.AEAD, *kinesis.Error) {
	if k := s.cached.Load(); k != nil && bytes.Equal(k.key, key) {
		return k.aead, nil
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		s.log.Error("cannot seal or open a token", "error", err)
		return nil, kinesis.InternalFailure()
	}
	aead, _ := cipher.NewGCMWithRandomNonce(block) // fails only for another cipher than AES
	s.cached.Store(&keyedAEAD{bytes.Clone(key), aead})
	return aead, nil
}

// seal returns the sealed form of plain, which must be at most 65,535 bytes
// long.
func (s *Sealer) seal(key []byte, purpose string, plain []byte) (string, *kinesis.Error) {
	aead, failure := s.aead(key)
	if failure != nil {
		return "", failure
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

// open returns the plaintext of text, or nil unless text was sealed with
// this key and purpose. open fails only if the key is unusable.
func (s *Sealer) open(key []byte, purpose, text string) ([]byte, *kinesis.Error) {
	aead, failure := s.aead(key)
	if failure != nil {
		return nil, failure
	}
	sealed, err := base64.StdEncoding.DecodeString(text)
	if err != nil || !bytes.HasPrefix(sealed, sealMark[:]) {
		return nil, nil
	}
	padded, err := aead.Open(nil, nil, sealed[sealHeader:], []byte(purpose))
	if err != nil || len(padded) < 2 {
		return nil, nil
	}
	n := int(binary.BigEndian.Uint16(padded))
	if n > len(padded)-2 {
		return nil, nil
	}
	return padded[2 : 2+n], nil
}
