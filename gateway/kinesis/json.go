package kinesis

import (
	"bytes"
	"slices"
	"unicode/utf16"
	"unicode/utf8"

	"shardstream/internal/jsonscan"
)

// jsonReader reads JSON strictly according to RFC 8259. It refuses invalid UTF-8 and
// unpaired surrogates.
type jsonReader struct {
	b []byte
	i int

	scratch []byte // holds the values of strings that had escapes
	blobs   int    // number of blobs so far
	escapes bool   // a blob had escapes
}

func (r *jsonReader) space() {
	for r.i < len(r.b) {
		switch r.b[r.i] {
		case ' ', '\t', '\n', '\r':
			r.i++
		default:
			return
		}
	}
}

// peek skips white space and returns the next byte, 0 at the end.
func (r *jsonReader) peek() byte {
	r.space()
	if r.i == len(r.b) {
		return 0
	}
	return r.b[r.i]
}

func (r *jsonReader) literal(s string) bool {
	if len(r.b)-r.i < len(s) || string(r.b[r.i:r.i+len(s)]) != s {
		return false
	}
	r.i += len(s)
	return true
}

func (r *jsonReader) next(t *token) bool {
	*t = token{}
	var ok bool
	switch c := r.peek(); c {
	case '{':
		t.kind = tokenMap
		r.i++
		return true
	case '[':
		t.kind = tokenList
		r.i++
		return true
	case '"':
		t.kind = tokenString
		t.text, ok = r.text()
		return ok
	case 't':
		t.kind, t.truth = tokenBool, true
		return r.literal("true")
	case 'f':
		t.kind = tokenBool
		return r.literal("false")
	case 'n':
		t.kind = tokenNull
		return r.literal("null")
	default:
		t.kind = tokenNumber
		t.num, ok = r.number()
		return ok
	}
}

func (r *jsonReader) more(t *token) (more, ok bool) {
	end := byte('}')
	if t.kind == tokenList {
		end = ']'
	}
	switch c := r.peek(); {
	case c == end:
		r.i++
		return false, true
	case !t.started:
		t.started = true
		return true, true
	case c == ',':
		r.i++
		return true, true
	}
	return false, false
}

func (r *jsonReader) key() ([]byte, bool) {
	key, ok := r.text()
	if !ok || r.peek() != ':' {
		return nil, false
	}
	r.i++
	return key, true
}

func (r *jsonReader) rest() bool {
	r.space()
	return r.i < len(r.b)
}

func (r *jsonReader) begin(t *token, kind tokenKind) bool {
	t.kind, t.started = kind, false
	r.space()
	if kind == tokenList {
		return r.accept('[')
	}
	return r.accept('{')
}

func (r *jsonReader) text() ([]byte, bool) {
	if r.peek() != '"' {
		return nil, false
	}
	start := r.i + 1
	ascii := true
	for i := start; i < len(r.b); i++ {
		switch c := r.b[i]; {
		case c == '"':
			r.i = i + 1
			s := r.b[start:i:i]
			return s, ascii || utf8.Valid(s)
		case c == '\\':
			return r.escaped(start)
		case c < ' ':
			return nil, false
		case c >= utf8.RuneSelf:
			ascii = false
		}
	}
	return nil, false
}

// escaped reads a string that contains escapes. Its text begins at start.
func (r *jsonReader) escaped(start int) ([]byte, bool) {
	from := len(r.scratch)
	out, n, ok := appendUnescaped(r.scratch, r.b[start:])
	r.scratch, r.i = out, start+n
	return slices.Clip(out[from:]), ok
}

// blob reads base64 text. It does not check the characters; Blob.AppendTo does.
//
// Some clients write "/" as "\/", but most never escape, and searching all data for backslashes takes time. So blob searches only
// the first blob of a body and short blobs. Once it has found an escape, it searches every blob. A missed escape is harmless:
// AppendTo fails at the backslash, and the caller falls back to Decode. The same happens if blob has taken an escaped quote for
// the end of the text.
func (r *jsonReader) blob() (Blob, bool) {
	if r.peek() != '"' {
		return Blob{}, false
	}
	start := r.i + 1
	n := bytes.IndexByte(r.b[start:], '"')
	if n < 0 {
		return Blob{}, false
	}
	text, ok := slices.Clip(r.b[start:start+n]), true
	r.i = start + n + 1
	const short = 256
	r.blobs++
	if (r.escapes || r.blobs == 1 || n < short) && bytes.IndexByte(text, '\\') >= 0 {
		r.escapes = true
		r.scratch = slices.Grow(r.scratch, n)
		text, ok = r.escaped(start)
	}
	if !ok || len(text)%4 != 0 {
		return Blob{}, false
	}
	return Blob{raw: text, size: decodedLen(text), text: true}, true
}

// appendUnescaped appends the value of the string whose text begins at b[0]. size is the
// length of the text with its closing quote.
func appendUnescaped(dst, b []byte) (out []byte, size int, ok bool) {
	from := len(dst)
	for i := 0; i < len(b); {
		switch c := b[i]; {
		case c == '"':
			return dst, i + 1, utf8.Valid(dst[from:])
		case c < ' ':
			return dst, 0, false
		case c != '\\':
			dst = append(dst, c)
			i++
		default:
			r, n := jsonscan.Unescape(b[i:])
			if n == 0 || utf16.IsSurrogate(r) {
				return dst, 0, false
			}
			dst = utf8.AppendRune(dst, r)
			i += n
		}
	}
	return dst, 0, false
}

func (r *jsonReader) digits() []byte {
	start := r.i
	for r.i < len(r.b) && '0' <= r.b[r.i] && r.b[r.i] <= '9' {
		r.i++
	}
	return r.b[start:r.i]
}

func (r *jsonReader) accept(c byte) bool {
	if r.i == len(r.b) || r.b[r.i] != c {
		return false
	}
	r.i++
	return true
}

func (r *jsonReader) number() (n number, ok bool) {
	negative := r.accept('-')
	whole := r.digits()
	hasLeadingZero := len(whole) > 1 && whole[0] == '0'
	if len(whole) == 0 || hasLeadingZero {
		return n, false
	}
	var fraction []byte
	if r.accept('.') {
		n.double = true
		fraction = r.digits()
		if len(fraction) == 0 {
			return n, false
		}
	}
	exponent := 0
	if r.accept('e') || r.accept('E') {
		n.double = true
		down := r.accept('-')
		if !down {
			r.accept('+')
		}
		digits := r.digits()
		if len(digits) == 0 {
			return n, false
		}
		for _, c := range digits {
			// A greater exponent makes no difference, because no body has that many digits.
			exponent = min(exponent*10+int(c-'0'), 1<<40)
		}
		if down {
			exponent = -exponent
		}
	}
	n.floor, n.nonzero = floorDecimal(negative, whole, fraction, exponent)
	n.millis, _ = floorDecimal(negative, whole, fraction, exponent+3)
	return n, true
}

// limit is one more than the greatest int64.
const limit = 1 << 63

// floorDecimal returns ±whole.fraction * 10^exponent, rounded down. If the result does
// not fit, floorDecimal returns the nearest int64.
func floorDecimal(negative bool, whole, fraction []byte, exponent int) (floor int64, nonzero bool) {
	point := len(whole) + exponent // digits before the point
	var n uint64
	rest := false // a digit after the point is not zero
	digits := 0
	for _, part := range [...][]byte{whole, fraction} {
		for _, c := range part {
			if digits < point {
				n = saturate(n, c)
			} else if c != '0' {
				rest = true
			}
			digits++
		}
	}
	// Append the zeros that the exponent adds. Stopping at 0 and at the limit keeps a huge exponent cheap.
	for ; digits < point && n != 0 && n < limit; digits++ {
		n = saturate(n, '0')
	}
	nonzero = n != 0 || rest
	switch {
	case !negative:
		return int64(min(n, limit-1)), nonzero
	case n >= limit:
		return -limit, nonzero
	case rest:
		return -int64(n) - 1, nonzero
	}
	return -int64(n), nonzero
}

// saturate returns n*10 plus the digit, at most 2^63.
func saturate(n uint64, digit byte) uint64 {
	if n > limit/10 {
		return limit
	}
	return min(n*10+uint64(digit-'0'), limit)
}
