package kms

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"fmt"
)

// KeySize is the size of data keys, and of the keys that wrap them, in bytes.
const KeySize = 32

// These are XAES-256-GCM's sizes in bytes.
const (
	nonceSize = 24
	tagSize   = 16
)

// xaes is XAES-256-GCM (c2sp.org/XAES-256-GCM). It derives a new AES-256-GCM key from its
// key and the first half of each nonce. With random nonces, plain AES-GCM is safe for
// 2^32 messages per key, which a busy stream writes in a few days. XAES-256-GCM is safe
// for 2^80.
type xaes struct {
	block cipher.Block
	k1    [aes.BlockSize]byte // CMAC's first subkey
}

// NewXAES returns the AEAD for a key of KeySize bytes. It is safe for concurrent use.
func NewXAES(key []byte) (cipher.AEAD, error) {
	if len(key) != KeySize {
		return nil, fmt.Errorf("the key has %d bytes, want %d", len(key), KeySize)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	x := &xaes{block: block}
	block.Encrypt(x.k1[:], x.k1[:])
	// Double k1 in GF(2^128).
	carry := byte(0)
	for i := len(x.k1) - 1; i >= 0; i-- {
		x.k1[i], carry = x.k1[i]<<1|carry, x.k1[i]>>7
	}
	x.k1[len(x.k1)-1] ^= carry * 0x87
	return x, nil
}

// derive returns the AES-256-GCM cipher for the first 12 bytes of nonce. The caller passes the last
// 12 bytes to that cipher.
func (x *xaes) derive(nonce []byte) cipher.AEAD {
	if len(nonce) != nonceSize {
		panic("kms: wrong nonce size")
	}
	// As the specification defines, half i of the key is the CMAC of the block 0x00, i+1, 'X', 0x00, nonce[:12].
	key := make([]byte, KeySize)
	for i := range 2 {
		half := key[i*aes.BlockSize:][:aes.BlockSize]
		copy(half, []byte{0, byte(i + 1), 'X', 0})
		copy(half[4:], nonce[:12])
		subtle.XORBytes(half, half, x.k1[:])
		x.block.Encrypt(half, half)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err) // impossible, because the size is correct
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic(err)
	}
	return aead
}

func (*xaes) NonceSize() int { return nonceSize }
func (*xaes) Overhead() int  { return tagSize }

func (x *xaes) Seal(dst, nonce, plaintext, additionalData []byte) []byte {
	return x.derive(nonce).Seal(dst, nonce[12:], plaintext, additionalData)
}

func (x *xaes) Open(dst, nonce, ciphertext, additionalData []byte) ([]byte, error) {
	return x.derive(nonce).Open(dst, nonce[12:], ciphertext, additionalData)
}
