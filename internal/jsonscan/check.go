// Package jsonscan checks and walks the JSON of users' records in place. It accepts what encoding/json accepts, unless
// Rules demand more. docs/reference/formats.md says what each reader takes for JSON.
//
// The walk checks no syntax and does not recurse, so any input is harmless. Its results have a meaning only for valid
// text. A caller can check before the walk, or only after a promising walk.
package jsonscan

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"unicode/utf8"
)

// maxDepth is the nesting limit of encoding/json.
const maxDepth = 10_000

// Rules are a reader's demands beyond the syntax.
type Rules struct {
	UTF8  bool // strings must be valid UTF-8
	Depth int  // the most levels of arrays and objects; 0 means maxDepth
}

// Valid reports whether b is one JSON value, as json.Valid does.
func Valid(b []byte) bool { return Rules{}.Valid(b) }

// Valid reports whether b is one JSON value within the rules. This check is the largest cost of a delivery, so it is a state
// machine that makes no call for short strings and for other simple values.
//
// At the label value, a value must begin at b[i]. The loop after the switch consumes what follows a value: closing brackets, or a
// comma. At the label member, the next item of the open array or object begins, which in an object is a key and a colon.
//
// Each skip function returns the index after what it has skipped, or -1 if the text is invalid. The -1 needs no check of its own:
// at and is find no byte there, so the next step fails.
func (r Rules) Valid(b []byte) bool {
	var end byte                 // closes the innermost array or object; 0 outside of all
	outer := make([]byte, 0, 32) // the values of end at the outer levels
	i, depth := 0, cmp.Or(r.Depth, maxDepth)

value:
	switch c := at(b, i); {
	case c == '"':
		i++
		if i+8 <= len(b) {
			i += plainBytes(b[i : i+8])
		}
		if is(b, i, '"') {
			i++
		} else {
			i = r.skipString(b, i)
		}
	case c-'0' < 10 || c == '-':
		if c == '-' {
			i++
		}
		if is(b, i, '0') {
			i++
		} else {
			i = skipDigits(b, i)
		}
		if is(b, i, '.') {
			i = skipDigits(b, i+1)
		}
		if at(b, i)|0x20 == 'e' {
			i++
			if is(b, i, '+') || is(b, i, '-') {
				i++
			}
			i = skipDigits(b, i)
		}
	case c == '{' || c == '[':
		if len(outer) == depth {
			return false
		}
		i = skipSpace(b, i+1)
		if !is(b, i, c+2) { // in ASCII, that is } or ]
			outer, end = append(outer, end), c+2
			goto member
		}
		i++
	case c == 't' && i+4 <= len(b) && string(b[i:i+4]) == "true", c == 'n' && i+4 <= len(b) && string(b[i:i+4]) == "null":
		i += 4
	case c == 'f' && i+5 <= len(b) && string(b[i:i+5]) == "false":
		i += 5
	case isSpace(c):
		i++
		goto value
	default:
		return false
	}
	for ; end != 0 && uint(i) < uint(len(b)); i++ {
		switch c := b[i]; {
		case c == ',':
			i++
			goto member
		case c == end:
			end, outer = outer[len(outer)-1], outer[:len(outer)-1]
		case !isSpace(c):
			return false
		}
	}
	return end == 0 && skipSpace(b, i) == len(b)

member:
	if end == ']' {
		goto value
	}
	if i+16 <= len(b) { // a short key without spaces around it
		w := (*[16]byte)(b[i:])
		if n := plainBytes(w[1:9]); w[0] == '"' && w[n+1] == '"' && w[n+2] == ':' {
			i += n + 3
			goto value
		}
	}
	i = skipSpace(b, i)
	if !is(b, i, '"') {
		return false
	}
	i = skipSpace(b, r.skipString(b, i+1))
	if !is(b, i, ':') {
		return false
	}
	i++
	goto value
}

// at returns b[i], or 0 if there is no such byte.
func at(b []byte, i int) byte {
	if uint(i) < uint(len(b)) {
		return b[i]
	}
	return 0
}

func is(b []byte, i int, c byte) bool { return uint(i) < uint(len(b)) && b[i] == c }

func isSpace(c byte) bool { return c <= ' ' && (c == ' ' || c == '\n' || c == '\t' || c == '\r') }

func skipSpace(b []byte, i int) int {
	for uint(i) < uint(len(b)) && isSpace(b[i]) {
		i++
	}
	return i
}

func skipDigits(b []byte, from int) int {
	i := from
	for uint(i) < uint(len(b)) && b[i]-'0' < 10 {
		i++
	}
	if i == from {
		return -1
	}
	return i
}

// plainBytes returns how many of eight bytes come before the first quote, backslash, control character or non-ASCII byte.
//
// It tests all eight in one word, by making the high bit of each such byte 1. A non-ASCII byte has that bit already. A control
// character gets it when a space is subtracted. A quote or a backslash becomes 0 through the XOR, and gets the bit when 1 is
// subtracted. A borrow can mark a later byte wrongly, but only the first mark counts.
func plainBytes(b []byte) int {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	w := binary.LittleEndian.Uint64(b)
	return bits.TrailingZeros64((w|(w-' '*ones)|((w^'"'*ones)-ones)|((w^'\\'*ones)-ones))&highs) / 8
}

// skipString begins inside a string.
func (r Rules) skipString(b []byte, i int) int {
	for {
		for ; i+8 <= len(b); i += 8 {
			if n := plainBytes(b[i : i+8]); n < 8 {
				i += n
				break
			}
		}
		switch c := at(b, i); {
		case c == '"':
			return i + 1
		case c == '\\':
			_, size := Unescape(b[i:])
			if size == 0 {
				return -1
			}
			i += size
		case c < ' ':
			return -1
		case c < utf8.RuneSelf:
			i++
		default:
			_, size := utf8.DecodeRune(b[i:])
			if size == 1 && r.UTF8 {
				return -1
			}
			i += size
		}
	}
}
