package recordfilter

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"
	"unicode"
	"unicode/utf8"

	"shardstream/internal/jsonscan"
)

// A needle finds a text in any case. It also finds characters that JSON has written as escapes: Python
// does that for all beyond ASCII, and Go, PHP and .NET for some punctuation.
type needle struct {
	lower   []byte
	isASCII bool
	// escapable is set if the text has an ASCII character that JSON encoders may escape.
	escapable bool
}

func newNeedle(text string) *needle {
	lower := appendLower(nil, []byte(text))
	return &needle{
		lower: lower, isASCII: !slices.ContainsFunc(lower, func(b byte) bool { return b >= utf8.RuneSelf }),
		escapable: bytes.ContainsAny(lower, "\"\\/\n\r\t&'+<=>`"),
	}
}

// isIn reports whether data contains the text. It reuses the memory of scratch.
func (n *needle) isIn(data []byte, scratch *[]byte) bool {
	if n.isWrittenIn(data, scratch) {
		return true
	}
	mayBeEscaped := n.escapable && bytes.IndexByte(data, '\\') >= 0
	return mayBeEscaped && n.isWrittenIn(unescape(data), scratch)
}

// unescape returns a copy of data in which JSON's escapes are decoded.
func unescape(data []byte) []byte {
	plain := make([]byte, 0, len(data))
	for {
		at := bytes.IndexByte(data, '\\')
		if at < 0 {
			return append(plain, data...)
		}
		plain, data = append(plain, data[:at]...), data[at:]
		if r, size := jsonscan.Unescape(data); size > 0 && utf8.ValidRune(r) {
			plain, data = utf8.AppendRune(plain, r), data[size:]
		} else {
			plain, data = append(plain, data[0]), data[1:]
		}
	}
}

// isWrittenIn is like isIn, but does not decode the escapes of ASCII characters. The general method converts data to lower case
// in scratch, and searches that. For an ASCII text, skimASCII first searches as much as it can without that copy.
func (n *needle) isWrittenIn(data []byte, scratch *[]byte) bool {
	if n.isASCII {
		var found bool
		found, data = skimASCII(data, n.lower)
		if found || len(data) < len(n.lower) {
			return found
		}
		*scratch = appendLowerASCII((*scratch)[:0], data)
	} else {
		*scratch = appendLower((*scratch)[:0], data)
	}
	return bytes.Contains(*scratch, n.lower)
}

// skimASCII compares a text only at places that have its first and its last byte. It returns the rest
// of the data that it has not searched: the last few places, or more if those two bytes are too common.
//
// Each failed comparison costs up to len(text). allowance ends the skim when those costs reach the size of the data, which keeps
// the whole search linear.
func skimASCII(data, text []byte) (found bool, rest []byte) {
	last := len(text) - 1
	for allowance := len(data); len(data) >= last+8 && allowance > 0; allowance -= len(text) {
		at, ok := findPair(data, data[last:], text[0], text[last])
		if !ok {
			return false, data[at:]
		}
		if bytes.EqualFold(data[at:at+len(text)], text) {
			return true, nil
		}
		data = data[at+1:]
	}
	return false, data
}

// findPair returns the first index at which xs has x and ys has y, apart from the bit for the case of
// letters. It tests eight indexes at a time. If ok is false, at is the first index that it has not
// tested. xs must be at least as long as ys.
func findPair(xs, ys []byte, x, y byte) (at int, ok bool) {
	const caseBits = 0x20 * eachByte
	wantX, wantY := uint64(x)*eachByte, uint64(y)*eachByte
	xs = xs[:len(ys)]
	for at = skipToPair(xs, ys, wantX, wantY); at <= len(ys)-8; at += 8 {
		// A byte of differs is 0 where both bytes match. The next line is the usual test for a zero byte in a word: its lowest
		// set bit is in the first such byte.
		differs := ((binary.LittleEndian.Uint64(xs[at:at+8]) ^ wantX) | (binary.LittleEndian.Uint64(ys[at:at+8]) ^ wantY)) &^ caseBits
		if zeros := (differs - eachByte) &^ differs & topBits; zeros != 0 {
			return at + bits.TrailingZeros64(zeros)/8, true
		}
	}
	return at, false
}

const (
	eachByte = 0x0101010101010101
	topBits  = 0x80 * eachByte
)

// lowerWord converts the ASCII letters among eight bytes to lower case. With the top bits cleared, the additions carry into no
// other byte. They set a byte's top bit in fromA if the byte is at least 'A', and in afterZ if it is above 'Z'. For an ASCII byte
// with only the first, the shift turns that bit (0x80) into the bit of lower case (0x20).
func lowerWord(w uint64) uint64 {
	low := w &^ topBits
	fromA, afterZ := low+(0x80-'A')*eachByte, low+(0x80-'Z'-1)*eachByte
	return w | (fromA&^afterZ&^w&topBits)>>2
}

func appendLowerASCII(dst, data []byte) []byte {
	from := len(dst)
	dst = slices.Grow(dst, len(data))[:from+len(data)]
	out := dst[from:]
	i := 0
	for ; i+8 <= len(data); i += 8 {
		binary.LittleEndian.PutUint64(out[i:i+8], lowerWord(binary.LittleEndian.Uint64(data[i:i+8])))
	}
	for ; i < len(data); i++ {
		out[i] = byte(lowerWord(uint64(data[i])))
	}
	return dst
}

// appendLower converts all letters, and decodes the escapes of characters beyond ASCII. It keeps
// invalid UTF-8.
func appendLower(dst, data []byte) []byte {
	for len(data) > 0 {
		plain := 0
		for plain < len(data) && data[plain] < utf8.RuneSelf && data[plain] != '\\' {
			plain++
		}
		dst, data = appendLowerASCII(dst, data[:plain]), data[plain:]
		if len(data) == 0 {
			break
		}
		r, size := nextRune(data)
		if size == 1 {
			dst = append(dst, data[0])
		} else {
			dst = utf8.AppendRune(dst, unicode.ToLower(unicode.ToUpper(r))) // Σ has two lower cases
		}
		data = data[size:]
	}
	return dst
}

func nextRune(data []byte) (r rune, size int) {
	if data[0] == '\\' {
		r, size = jsonscan.Unescape(data)
		if r >= utf8.RuneSelf && utf8.ValidRune(r) {
			return r, size
		}
	}
	return utf8.DecodeRune(data)
}
