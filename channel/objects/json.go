package objects

import (
	"encoding/binary"
	"math/bits"
	"unicode/utf8"
)

// maxDepth is the nesting limit of encoding/json.
const maxDepth = 10_000

// validJSON reports whether b is one JSON value in UTF-8. Each skip function returns the index after
// what it has skipped, or -1 if the text is invalid.
func validJSON(b []byte) bool {
	i := skipValue(b, skipSpace(b, 0), 0)
	return i >= 0 && skipSpace(b, i) == len(b)
}

// at returns b[i], or 0 if there is no such byte.
func at(b []byte, i int) byte {
	if uint(i) < uint(len(b)) {
		return b[i]
	}
	return 0
}

func skipSpace(b []byte, i int) int {
	for uint(i) < uint(len(b)) && b[i] <= ' ' && (b[i] == ' ' || b[i] == '\n' || b[i] == '\t' || b[i] == '\r') {
		i++
	}
	return i
}

func skipValue(b []byte, i, depth int) int {
	switch open := at(b, i); open {
	case '"':
		return skipString(b, i+1)
	case 't':
		return skipWord(b, i, "true")
	case 'f':
		return skipWord(b, i, "false")
	case 'n':
		return skipWord(b, i, "null")
	case '{', '[':
		if depth == maxDepth {
			return -1
		}
		return skipMembers(b, skipSpace(b, i+1), open+2, depth+1) // in ASCII, that is } or ]
	}
	return skipNumber(b, i)
}

func skipMembers(b []byte, i int, end byte, depth int) int {
	if at(b, i) == end {
		return i + 1
	}
	for {
		if end == '}' {
			if at(b, i) != '"' {
				return -1
			}
			if i = skipSpace(b, skipString(b, i+1)); at(b, i) != ':' {
				return -1
			}
			i = skipSpace(b, i+1)
		}
		switch i = skipSpace(b, skipValue(b, i, depth)); at(b, i) {
		case end:
			return i + 1
		case ',':
			i = skipSpace(b, i+1)
		default:
			return -1
		}
	}
}

func skipWord(b []byte, i int, word string) int {
	if end := i + len(word); end <= len(b) && string(b[i:end]) == word {
		return end
	}
	return -1
}

func skipNumber(b []byte, i int) int {
	if at(b, i) == '-' {
		i++
	}
	if at(b, i) == '0' {
		i++
	} else {
		i = skipDigits(b, i)
	}
	if at(b, i) == '.' {
		i = skipDigits(b, i+1)
	}
	if at(b, i)|0x20 == 'e' {
		if i++; at(b, i) == '+' || at(b, i) == '-' {
			i++
		}
		i = skipDigits(b, i)
	}
	return i
}

func skipDigits(b []byte, from int) int {
	i := from
	for at(b, i)-'0' < 10 {
		i++
	}
	if i == from {
		return -1
	}
	return i
}

// skipString begins after the opening quote.
func skipString(b []byte, i int) int {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	for {
		for ; i+8 <= len(b); i += 8 {
			// The lowest set bit marks the first quote, backslash, control character or non-ASCII byte.
			w := binary.LittleEndian.Uint64(b[i:])
			if special := (w | (w - ' '*ones) | ((w ^ '"'*ones) - ones) | ((w ^ '\\'*ones) - ones)) & highs; special != 0 {
				i += bits.TrailingZeros64(special) / 8
				break
			}
		}
		switch c := at(b, i); {
		case c == '"':
			return i + 1
		case c == '\\':
			if i = skipEscape(b, i+1); i < 0 {
				return -1
			}
		case c < ' ':
			return -1
		case c < utf8.RuneSelf:
			i++
		default:
			_, size := utf8.DecodeRune(b[i:])
			if size == 1 {
				return -1
			}
			i += size
		}
	}
}

func skipEscape(b []byte, i int) int {
	switch at(b, i) {
	case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		return i + 1
	case 'u':
		for n := range 4 {
			if c := at(b, i+1+n); c-'0' >= 10 && (c|0x20)-'a' >= 6 {
				return -1
			}
		}
		return i + 5
	}
	return -1
}
