package kinesis

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// This file decodes a JSON or CBOR body into an input, by the shape that describes its type. Its errors are those of AWS.

// maxDepth limits the nesting of a body, and so the depth of recursion. The API's
// deepest input has seven levels.
const maxDepth = 64

// maxElements limits how many elements of a list or map Decode keeps. It is one more than the longest
// valid list, so that Validate refuses a list that was cut. Decode only checks the types of the rest.
// Otherwise a list of nulls would need 20 times the memory of its body.
const maxElements = 10001

type tokenKind uint8

const (
	tokenNull tokenKind = iota
	tokenBool
	tokenNumber
	tokenString
	tokenBytes // CBOR only
	tokenTime  // CBOR only: tag 1 with an integer
	tokenList
	tokenMap
)

// token is a scalar, or the beginning of a list or map.
type token struct {
	kind  tokenKind
	truth bool
	text  []byte // a string's or blob's value; may point into the body
	num   number // for a time, num.floor has the milliseconds

	// These fields track the position in a list or map.
	started, indefinite bool
	left                uint64

	tooDeep bool // the value is malformed because its nesting exceeds maxDepth
}

// number holds a number in the forms that the API needs. Values out of range saturate.
type number struct {
	floor   int64 // the number, rounded down
	millis  int64 // 1000 times the number, rounded down; only in JSON
	double  bool  // the number is a CBOR float, or has a fraction or an exponent in JSON
	nonzero bool  // matters only for a double
}

// reader reads a body token by token. If the body is malformed, its methods return false
// for ok. The caller must then stop.
type reader interface {
	// next reads a scalar, or the beginning of a list or map.
	next(t *token) (ok bool)
	// more reports whether a list or map that next began has another element.
	more(t *token) (more, ok bool)
	// key reads the key before a map's element.
	key() (key []byte, ok bool)
	// rest reports whether anything follows the value.
	rest() bool
}

func newReader(f Format, body []byte) reader {
	if f == CBOR {
		return &cborReader{b: body}
	}
	return &jsonReader{b: body}
}

// nextToken calls r.next. A call through the interface would move t to the heap, and a hostile body
// has millions of tokens.
func nextToken(r reader, t *token) bool {
	if c, ok := r.(*cborReader); ok {
		return c.next(t)
	}
	return r.(*jsonReader).next(t)
}

// hasMore calls r.more, and keeps t on the stack as nextToken does.
func hasMore(r reader, t *token) (more, ok bool) {
	if c, ok := r.(*cborReader); ok {
		return c.more(t)
	}
	return r.(*jsonReader).more(t)
}

// CheckSyntax returns an error unless the body is exactly one object. AWS checks this
// before the signature, and types only after it.
func CheckSyntax(f Format, body []byte) *Error {
	r := newReader(f, body)
	var t token
	if !nextToken(r, &t) || t.kind != tokenMap || !skip(r, &t, 1) || r.rest() {
		if t.tooDeep {
			return bodyTooDeep()
		}
		return MalformedBody()
	}
	return nil
}

// skip reads the rest of a value after its first token.
func skip(r reader, t *token, depth int) bool {
	if t.kind != tokenList && t.kind != tokenMap {
		return true
	}
	if depth > maxDepth {
		t.tooDeep = true
		return false
	}
	var e token
	for {
		more, ok := hasMore(r, t)
		if !ok || !more {
			return ok
		}
		if t.kind == tokenMap {
			if _, ok := r.key(); !ok {
				return false
			}
		}
		if !nextToken(r, &e) || !skip(r, &e, depth+1) {
			t.tooDeep = e.tooDeep
			return false
		}
	}
}

func decode(s *shape, f Format, body []byte, v reflect.Value) *Error {
	// A syntax error anywhere in the body takes precedence over a type error.
	if err := CheckSyntax(f, body); err != nil {
		return err
	}
	_, err := decodeElement(s, newReader(f, body), v)
	return err
}

// hasElement is hasMore for the functions below. They ignore a reader's failures, because CheckSyntax has accepted the body.
func hasElement(r reader, t *token) bool {
	more, _ := hasMore(r, t)
	return more
}

// class returns the Java class that AWS's errors name for the type of a scalar.
func (t *token) class() string {
	switch t.kind {
	case tokenBool:
		return "java.lang.Boolean"
	case tokenNumber:
		return "com.amazon.coral.value.json.numbers.TruncatingBigNumber"
	case tokenBytes:
		return classOfBytes
	case tokenTime:
		return classOfTimes
	}
	return "java.lang.String"
}

func (t *token) cannotBe(what string) *Error {
	return typeError("class " + t.class() + " can not be converted to " + what)
}

// decodeValue decodes the value that begins with t into v. t must not be a null, and v must be zero.
func decodeValue(s *shape, r reader, t *token, v reflect.Value) *Error {
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	if t.kind == tokenList && s.kind != kindList {
		return typeError("Start of list found where not expected")
	}
	if t.kind == tokenMap && s.kind != kindMap && s.kind != kindStructure {
		return typeError("Start of structure or map found where not expected.")
	}
	switch s.kind {
	case kindList:
		return decodeList(s, r, t, v)
	case kindMap:
		return decodeMap(s, r, t, v)
	case kindStructure:
		return decodeStructure(s, r, t, v)
	case kindBlob:
		data, err := t.blob(r)
		v.SetBytes(data)
		return err
	case kindString:
		if t.kind != tokenString {
			return t.cannotBe("an String")
		}
		v.SetString(string(t.text))
	case kindInteger, kindLong:
		if t.kind != tokenNumber {
			if s.kind == kindLong {
				return t.cannotBe("an Long")
			}
			return t.cannotBe("an Integer")
		}
		n := t.num.floor
		if s.kind == kindInteger {
			n = min(max(n, -1<<31), 1<<31-1)
		}
		v.SetInt(n)
	case kindBoolean:
		truth, err := t.boolean()
		v.SetBool(truth)
		return err
	case kindTimestamp:
		ms, err := t.timestamp(r)
		v.SetInt(ms)
		return err
	default:
		panic(fmt.Sprintf("kinesis: kind %d of %s", s.kind, s.name))
	}
	return nil
}

// decodeElement decodes the next element of a list or map into v, which must be zero. If
// the element is null, v stays zero.
func decodeElement(s *shape, r reader, v reflect.Value) (null bool, err *Error) {
	var t token
	nextToken(r, &t)
	if t.kind == tokenNull {
		return true, nil
	}
	return false, decodeValue(s, r, &t, v)
}

func decodeStructure(s *shape, r reader, t *token, v reflect.Value) *Error {
	if t.kind != tokenMap {
		return typeError("Expected null")
	}
	for hasElement(r, t) {
		name, _ := r.key()
		m := s.lookup(name)
		if m == nil {
			var e token
			nextToken(r, &e)
			skip(r, &e, 1)
			continue
		}
		field := v.Field(m.field)
		field.SetZero() // if a member occurs twice, the last value counts, even a null
		if _, err := decodeElement(m.shape, r, field); err != nil {
			return err
		}
	}
	return nil
}

func decodeList(s *shape, r reader, t *token, v reflect.Value) *Error {
	if t.kind != tokenList {
		return typeError("Expected list or null")
	}
	// Do not preallocate, because a CBOR body can declare any length.
	v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	for hasElement(r, t) {
		if v.Len() <= maxElements { // all elements after maxElements share one place
			v.Grow(1)
			v.SetLen(v.Len() + 1)
		}
		last := v.Index(v.Len() - 1)
		last.SetZero()
		if _, err := decodeElement(s.elem, r, last); err != nil {
			v.SetZero()
			return err
		}
	}
	v.SetLen(min(v.Len(), maxElements))
	return nil
}

func decodeMap(s *shape, r reader, t *token, v reflect.Value) *Error {
	if t.kind != tokenMap {
		return typeError("Expected map or null")
	}
	m := map[string]string{}
	for hasElement(r, t) {
		name, _ := r.key()
		key := string(name)
		var value string
		null, err := decodeElement(s.elem, r, reflect.ValueOf(&value).Elem())
		if err != nil {
			return err
		}
		if null {
			delete(m, key)
		} else if _, there := m[key]; there || len(m) < maxElements {
			m[key] = value
		}
	}
	v.Set(reflect.ValueOf(m))
	return nil
}

// boolean returns the value of a boolean, or of a string or number that AWS accepts as a boolean.
func (t *token) boolean() (bool, *Error) {
	switch {
	case t.kind == tokenBool:
		return t.truth, nil
	case t.kind == tokenNumber && t.num.double:
		return t.num.nonzero, nil
	case t.kind == tokenString:
		upper := strings.ToUpper(string(t.text))
		switch upper {
		case "TRUE", "YES", "1":
			return true, nil
		case "FALSE", "NO", "0":
			return false, nil
		}
		return false, typeError("'" + shown(upper) + "' can not be converted to an Boolean")
	}
	return false, t.cannotBe("an Boolean")
}

// timestamp returns a time in Unix milliseconds. JSON has a number of seconds, CBOR a
// tagged number of milliseconds.
func (t *token) timestamp(r reader) (int64, *Error) {
	if t.kind == tokenTime {
		return t.num.floor, nil
	}
	if _, json := r.(*jsonReader); json && t.kind == tokenNumber {
		return t.num.millis, nil
	}
	return 0, t.cannotBe("milliseconds since epoch")
}

// blob returns a copy of a blob's data. JSON has base64 text, CBOR bytes.
func (t *token) blob(r reader) ([]byte, *Error) {
	if t.kind == tokenBytes {
		return append([]byte{}, t.text...), nil
	}
	if _, json := r.(*jsonReader); json && t.kind == tokenString {
		return decodeBlob(t.text)
	}
	return nil, t.cannotBe("a Blob")
}

// decodeBlob decodes base64 text. Its errors are AWS's.
func decodeBlob(text []byte) ([]byte, *Error) {
	if len(text)%4 == 0 {
		data := make([]byte, len(text)/4*3)
		// The decoder ignores line breaks, which AWS refuses. The result is then too
		// short.
		if n, err := vectorBase64.Decode(data, text); err == nil && n == decodedLen(text) {
			return data[:n], nil
		}
	}
	return nil, blobError(text)
}

// decodedLen returns the number of bytes that base64 text encodes. The length of the
// text must be a multiple of 4.
func decodedLen(text []byte) int {
	n := len(text) / 4 * 3
	if n > 0 && text[len(text)-1] == '=' {
		n--
		if text[len(text)-2] == '=' {
			n--
		}
	}
	return n
}

// blobError returns AWS's error for invalid base64 text.
func blobError(text []byte) *Error {
	fail := func(why string) *Error {
		return typeError("'" + shown(text) + "' can not be converted to a Blob: " + why)
	}
	// AWS counts UTF-16 code units, as Java does.
	length := 0
	for _, r := range string(text) {
		length += utf16.RuneLen(r)
	}
	if length%4 != 0 {
		return fail(fmt.Sprintf("Base64 encoded length is expected a multiple of 4 bytes but found: %d", length))
	}
	body := bytes.TrimRight(text, "=")
	for i, r := range string(body) {
		// This includes an "=" that is not at the end.
		if !isBase64(r) {
			return fail("Invalid Base64 character: '" + string(body[i:i+utf8.RuneLen(r)]) + "'")
		}
	}
	return fail("Invalid last non-pad Base64 character dectected")
}

func isBase64(r rune) bool {
	return ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || r == '+' || r == '/'
}
