package kinesis

import (
	"bytes"
	"encoding/binary"
	"math"
	"unicode/utf8"

	"github.com/x448/float16"
)

// These are CBOR's major types, shifted into place, followed by some complete initial bytes.
const (
	cborUint   = 0 << 5
	cborNegint = 1 << 5
	cborBytes  = 2 << 5
	cborText   = 3 << 5
	cborArray  = 4 << 5
	cborMap    = 5 << 5
	cborTag    = 6 << 5
	cborSimple = 7 << 5

	cborBreak     = 0xff
	cborFalse     = 0xf4
	cborTrue      = 0xf5
	cborNull      = 0xf6
	cborUndefined = 0xf7
	cborTagTime   = 0xc1
)

// cborReader reads the part of CBOR (RFC 8949) that Kinesis uses: integers, floats,
// booleans, null, undefined, and strings, arrays and maps of definite or indefinite
// length. Map keys must be text. Tag 1 on an integer makes it a time in milliseconds.
// Tags 2 and 3 on a byte string make it a big number. The reader ignores other tags.
type cborReader struct {
	b []byte
	i int
}

// head reads the head of a data item. Its first byte has the major type, and five bits of additional information. Below 24,
// those are the argument itself. 24 to 27 announce an argument of 1, 2, 4 or 8 bytes, and 31 an indefinite length.
func (r *cborReader) head() (major, info byte, arg uint64, ok bool) {
	if r.i == len(r.b) {
		return 0, 0, 0, false
	}
	c := r.b[r.i]
	r.i++
	major, info = c&0xe0, c&0x1f
	rest := r.b[r.i:]
	switch {
	case info < 24:
		return major, info, uint64(info), true
	case info == 24 && len(rest) >= 1:
		r.i++
		return major, info, uint64(rest[0]), true
	case info == 25 && len(rest) >= 2:
		r.i += 2
		return major, info, uint64(binary.BigEndian.Uint16(rest)), true
	case info == 26 && len(rest) >= 4:
		r.i += 4
		return major, info, uint64(binary.BigEndian.Uint32(rest)), true
	case info == 27 && len(rest) >= 8:
		r.i += 8
		return major, info, binary.BigEndian.Uint64(rest), true
	case info == 31:
		// An item of indefinite length. A break is an error here: callers check for it
		// before they call head.
		return major, info, 0, major >= cborBytes && major <= cborMap
	}
	return 0, 0, 0, false
}

func (r *cborReader) next(t *token) bool {
	*t = token{}
	tag, tags := uint64(0), 0
	for {
		major, info, arg, ok := r.head()
		if !ok {
			return false
		}
		if major == cborTag {
			// If there are several tags, the last tag applies.
			tags++
			if tags > maxDepth {
				t.tooDeep = true
				return false
			}
			tag = arg
			continue
		}
		return r.item(t, major, info, arg, tag)
	}
}

func (r *cborReader) item(t *token, major, info byte, arg, tag uint64) (ok bool) {
	switch major {
	case cborUint, cborNegint:
		t.kind = tokenNumber
		if tag == 1 {
			t.kind = tokenTime
		}
		t.num = integerNumber(major == cborNegint, arg)
	case cborBytes, cborText:
		if t.text, ok = r.stringBody(major, info, arg); !ok {
			return false
		}
		t.kind = tokenString
		if major == cborBytes {
			t.kind = tokenBytes
			if tag == 2 || tag == 3 {
				t.kind, t.num = tokenNumber, bigNumber(tag == 3, t.text)
				t.text = nil
			}
		} else if !utf8.Valid(t.text) {
			return false
		}
	case cborArray, cborMap:
		t.kind = tokenList
		if major == cborMap {
			t.kind = tokenMap
		}
		t.indefinite, t.left = info == 31, arg
	default:
		return r.simple(t, info, arg)
	}
	return true
}

// simple reads a boolean, a null, or a float of 16, 32 or 64 bits.
func (r *cborReader) simple(t *token, info byte, arg uint64) bool {
	switch info {
	case cborFalse & 0x1f, cborTrue & 0x1f:
		t.kind, t.truth = tokenBool, info == cborTrue&0x1f
	case cborNull & 0x1f, cborUndefined & 0x1f:
		t.kind = tokenNull
	case 25:
		t.kind, t.num = tokenNumber, floatNumber(float64(float16.Frombits(uint16(arg)).Float32()))
	case 26:
		t.kind, t.num = tokenNumber, floatNumber(float64(math.Float32frombits(uint32(arg))))
	case 27:
		t.kind, t.num = tokenNumber, floatNumber(math.Float64frombits(arg))
	default:
		return false
	}
	return true
}

// stringBody reads the rest of a byte or text string after its head. It joins the chunks
// of a string of indefinite length.
func (r *cborReader) stringBody(major, info byte, size uint64) ([]byte, bool) {
	if info != 31 {
		if size > uint64(len(r.b)-r.i) {
			return nil, false
		}
		s := r.b[r.i : r.i+int(size) : r.i+int(size)]
		r.i += int(size)
		return s, true
	}
	s := []byte{}
	for r.i < len(r.b) {
		if r.b[r.i] == cborBreak {
			r.i++
			return s, true
		}
		chunkMajor, chunkInfo, size, ok := r.head()
		if !ok || chunkMajor != major || chunkInfo == 31 {
			return nil, false
		}
		chunk, ok := r.stringBody(major, chunkInfo, size)
		if !ok || (major == cborText && !utf8.Valid(chunk)) {
			return nil, false
		}
		s = append(s, chunk...)
	}
	return nil, false
}

// more reports whether the array or map t has another element.
func (r *cborReader) more(t *token) (more, ok bool) {
	if t.indefinite {
		if r.i == len(r.b) {
			return false, false
		}
		if r.b[r.i] == cborBreak {
			r.i++
			return false, true
		}
		return true, true
	}
	if t.left == 0 {
		return false, true
	}
	t.left--
	return true, true
}

func (r *cborReader) begin(t *token, kind tokenKind) bool {
	major, info, arg, ok := r.head()
	t.indefinite, t.left = info == 31, arg
	if kind == tokenList {
		return ok && major == cborArray
	}
	return ok && major == cborMap
}

func (r *cborReader) key() ([]byte, bool) { return r.text() }

func (r *cborReader) text() ([]byte, bool) {
	text, ok := r.string(cborText)
	return text, ok && utf8.Valid(text)
}

func (r *cborReader) blob() (Blob, bool) {
	data, ok := r.string(cborBytes)
	return Blob{raw: data, size: len(data)}, ok
}

// string reads an untagged string whose major type is want.
func (r *cborReader) string(want byte) ([]byte, bool) {
	// Most names and keys have fewer than 24 bytes, and so a head of one byte.
	if r.i < len(r.b) {
		if size := int(r.b[r.i] - want); size < 24 && size < len(r.b)-r.i {
			r.i += 1 + size
			return r.b[r.i-size : r.i : r.i], true
		}
	}
	major, info, size, ok := r.head()
	if !ok || major != want {
		return nil, false
	}
	return r.stringBody(major, info, size)
}

func (r *cborReader) rest() bool { return r.i < len(r.b) }

// integerNumber returns n, or -1-n if negative is set.
func integerNumber(negative bool, n uint64) number {
	v := int64(min(n, limit-1))
	if negative {
		return number{floor: -1 - v}
	}
	return number{floor: v}
}

// bigNumber returns the big-endian number n in b, or -1-n if negative is set.
func bigNumber(negative bool, b []byte) number {
	b = bytes.TrimLeft(b, "\x00")
	n := uint64(math.MaxUint64)
	if len(b) <= 8 {
		n = 0
		for _, c := range b {
			n = n<<8 | uint64(c)
		}
	}
	return integerNumber(negative, n)
}

func floatNumber(f float64) number {
	return number{floor: floorFloat(f), double: true, nonzero: f != 0}
}

func floorFloat(f float64) int64 {
	f = math.Floor(f)
	switch {
	case f != f:
		return 0
	case f >= limit:
		return math.MaxInt64
	case f < -limit:
		return math.MinInt64
	}
	return int64(f)
}

// appendCBORHead appends the head of a data item in its shortest form.
func appendCBORHead(dst []byte, major byte, n uint64) []byte {
	switch {
	case n < 24:
		return append(dst, major|byte(n))
	case n <= math.MaxUint8:
		return append(dst, major|24, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(dst, major|25), uint16(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(dst, major|26), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, major|27), n)
}

func appendCBORInt(dst []byte, n int64) []byte {
	if n < 0 {
		return appendCBORHead(dst, cborNegint, uint64(-1-n))
	}
	return appendCBORHead(dst, cborUint, uint64(n))
}

func appendCBORString[T string | []byte](dst []byte, s T) []byte {
	return append(appendCBORHead(dst, cborText, uint64(len(s))), s...)
}

func appendCBORBytes(dst, b []byte) []byte {
	return append(appendCBORHead(dst, cborBytes, uint64(len(b))), b...)
}

// appendCBORTime appends tag 1 and the milliseconds in eight bytes, as AWS does.
func appendCBORTime(dst []byte, ms Timestamp) []byte {
	if ms < 0 {
		return binary.BigEndian.AppendUint64(append(dst, cborTagTime, cborNegint|27), uint64(-1-ms))
	}
	return binary.BigEndian.AppendUint64(append(dst, cborTagTime, cborUint|27), uint64(ms))
}
