package stream

import (
	"crypto/md5"
	"encoding/binary"
	"math/bits"
)

// HashKey is a 128-bit unsigned integer. Each open shard of a stream has a range of
// them.
type HashKey struct{ Hi, Lo uint64 }

// MaxHashKey is 2^128-1, the end of the last shard's range.
var MaxHashKey = HashKey{^uint64(0), ^uint64(0)}

// HashRange is the range of hash keys from Start to End, both inclusive.
type HashRange struct{ Start, End HashKey }

// HashPartitionKey returns the hash key by which Kinesis routes a partition key: its
// MD5 as a big-endian integer.
func HashPartitionKey(key []byte) HashKey {
	sum := md5.Sum(key)
	return HashKey{binary.BigEndian.Uint64(sum[:8]), binary.BigEndian.Uint64(sum[8:])}
}

// Compare returns -1 if k < o, 0 if k == o, and +1 if k > o.
func (k HashKey) Compare(o HashKey) int {
	switch {
	case k.Hi < o.Hi || (k.Hi == o.Hi && k.Lo < o.Lo):
		return -1
	case k == o:
		return 0
	}
	return 1
}

func (k HashKey) Less(o HashKey) bool { return k.Compare(o) < 0 }

// Add returns k+o modulo 2^128.
func (k HashKey) Add(o HashKey) HashKey {
	lo, carry := bits.Add64(k.Lo, o.Lo, 0)
	hi, _ := bits.Add64(k.Hi, o.Hi, carry)
	return HashKey{hi, lo}
}

// Sub returns k-o modulo 2^128.
func (k HashKey) Sub(o HashKey) HashKey {
	lo, borrow := bits.Sub64(k.Lo, o.Lo, 0)
	hi, _ := bits.Sub64(k.Hi, o.Hi, borrow)
	return HashKey{hi, lo}
}

// Next returns k+1 modulo 2^128.
func (k HashKey) Next() HashKey { return k.Add(HashKey{0, 1}) }

// Prev returns k-1 modulo 2^128.
func (k HashKey) Prev() HashKey { return k.Sub(HashKey{0, 1}) }

// mul64 returns k*m modulo 2^128.
func (k HashKey) mul64(m uint64) HashKey {
	hi, lo := bits.Mul64(k.Lo, m)
	return HashKey{hi + k.Hi*m, lo}
}

// divmod64 returns the quotient and remainder of k/d. d must not be 0.
func (k HashKey) divmod64(d uint64) (HashKey, uint64) {
	hi, r := k.Hi/d, k.Hi%d
	lo, r := bits.Div64(r, k.Lo, d)
	return HashKey{hi, lo}, r
}

// String returns the decimal form without leading zeros.
func (k HashKey) String() string { return string(k.AppendDecimal(nil)) }

// AppendDecimal appends the decimal form to dst.
func (k HashKey) AppendDecimal(dst []byte) []byte {
	var buf [39]byte
	i := len(buf)
	for {
		var r uint64
		k, r = k.divmod64(10)
		i--
		buf[i] = byte('0' + r)
		if k == (HashKey{}) {
			return append(dst, buf[i:]...)
		}
	}
}

// ParseHashKey parses a decimal hash key. It refuses an empty string, a non-digit,
// a leading zero (except in "0"), and a value of 2^128 or more.
func ParseHashKey[T string | []byte](s T) (k HashKey, ok bool) {
	hasLeadingZero := len(s) > 1 && s[0] == '0'
	if len(s) == 0 || len(s) > 39 || hasLeadingZero {
		return HashKey{}, false
	}
	for i := range len(s) {
		c := s[i]
		if c < '0' || c > '9' {
			return HashKey{}, false
		}
		// k*10 overflows when k > 2^128/10.
		if q, _ := MaxHashKey.divmod64(10); q.Less(k) {
			return HashKey{}, false
		}
		k = k.mul64(10)
		next := k.Add(HashKey{0, uint64(c - '0')})
		if next.Less(k) {
			return HashKey{}, false
		}
		k = next
	}
	return k, true
}

func (r HashRange) Contains(k HashKey) bool { return !k.Less(r.Start) && !r.End.Less(k) }

// UniformRanges returns the hash ranges of a new stream with n shards. n must be at least 1. With w
// = floor(2^128/n), shard i has [i*w, (i+1)*w-1], and the last shard ends at 2^128-1.
func UniformRanges(n int) []HashRange {
	// 2^128 does not fit in a HashKey, so divide 2^128-1. If the remainder is n-1,
	// floor(2^128/n) is one more than the quotient.
	w, r := MaxHashKey.divmod64(uint64(n))
	if r == uint64(n)-1 {
		w = w.Next() // for n = 1 this wraps to 0, and no boundary uses it
	}
	ranges := make([]HashRange, n)
	for i := range ranges {
		ranges[i] = HashRange{w.mul64(uint64(i)), w.mul64(uint64(i + 1)).Prev()}
	}
	ranges[n-1].End = MaxHashKey
	return ranges
}
