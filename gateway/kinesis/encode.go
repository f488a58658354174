package kinesis

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"unicode/utf8"
)

// entry is a member of a structure, or an element of a map.
type entry struct {
	name  string
	shape *shape
	value reflect.Value
}

// entriesOf returns what a response has of a structure or a map. It leaves out the members without a value,
// except for a required list, map or blob, which is encoded as empty.
func entriesOf(s *shape, v reflect.Value) (entries []entry) {
	if s.kind == kindMap {
		m := v.Interface().(map[string]string)
		for _, key := range slices.Sorted(maps.Keys(m)) {
			entries = append(entries, entry{key, s.elem, reflect.ValueOf(m[key])})
		}
	}
	for _, m := range s.members {
		field := v.Field(m.field)
		isAlwaysSent := m.required && field.Kind() != reflect.Pointer
		if !absent(field) || isAlwaysSent {
			entries = append(entries, entry{m.name, m.shape, field})
		}
	}
	return entries
}

func appendJSONValue(dst []byte, s *shape, v reflect.Value) []byte {
	v = reflect.Indirect(v)
	switch s.kind {
	case kindString:
		return appendJSONString(dst, v.String())
	case kindInteger, kindLong:
		return strconv.AppendInt(dst, v.Int(), 10)
	case kindBoolean:
		return strconv.AppendBool(dst, v.Bool())
	case kindTimestamp:
		return appendSeconds(dst, Timestamp(v.Int()))
	case kindBlob:
		return append(AppendBase64(append(dst, '"'), v.Bytes()), '"')
	case kindList:
		dst = append(dst, '[')
		for i := range v.Len() {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendJSONValue(dst, s.elem, v.Index(i))
		}
		return append(dst, ']')
	case kindMap, kindStructure:
		dst = append(dst, '{')
		for i, e := range entriesOf(s, v) {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendJSONValue(append(appendJSONString(dst, e.name), ':'), e.shape, e.value)
		}
		return append(dst, '}')
	}
	panic(fmt.Sprintf("kinesis: kind %d of %s", s.kind, s.name))
}

func appendCBORValue(dst []byte, s *shape, v reflect.Value) []byte {
	v = reflect.Indirect(v)
	switch s.kind {
	case kindString:
		return appendCBORString(dst, v.String())
	case kindInteger, kindLong:
		return appendCBORInt(dst, v.Int())
	case kindBoolean:
		return appendCBORBool(dst, v.Bool())
	case kindTimestamp:
		return appendCBORTime(dst, Timestamp(v.Int()))
	case kindBlob:
		return appendCBORBytes(dst, v.Bytes())
	case kindList:
		dst = appendCBORHead(dst, cborArray, uint64(v.Len()))
		for i := range v.Len() {
			dst = appendCBORValue(dst, s.elem, v.Index(i))
		}
		return dst
	case kindMap, kindStructure:
		entries := entriesOf(s, v)
		dst = appendCBORHead(dst, cborMap, uint64(len(entries)))
		for _, e := range entries {
			dst = appendCBORValue(appendCBORString(dst, e.name), e.shape, e.value)
		}
		return dst
	}
	panic(fmt.Sprintf("kinesis: kind %d of %s", s.kind, s.name))
}

func appendCBORBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, cborTrue)
	}
	return append(dst, cborFalse)
}

// appendSeconds appends a time in seconds, with three decimals if it has milliseconds.
func appendSeconds(dst []byte, t Timestamp) []byte {
	ms := uint64(t)
	if t < 0 {
		dst = append(dst, '-')
		ms = -ms
	}
	dst = strconv.AppendUint(dst, ms/1000, 10)
	ms %= 1000
	if ms != 0 {
		dst = append(dst, '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10))
	}
	return dst
}

// AppendJSONString is appendJSONString for other packages.
func AppendJSONString[T string | []byte](dst []byte, s T) []byte { return appendJSONString(dst, s) }

// appendJSONString appends a JSON string. It escapes only the characters that JSON
// requires to be escaped. Invalid UTF-8 becomes U+FFFD.
func appendJSONString[T string | []byte](dst []byte, s T) []byte {
	dst = append(dst, '"')
	clean := 0 // s[clean:i] needs no escape
	for i := 0; i < len(s); {
		c := s[i]
		if c >= utf8.RuneSelf {
			r, n := utf8.DecodeRuneInString(string(s[i:min(len(s), i+utf8.UTFMax)]))
			if r == utf8.RuneError && n == 1 {
				dst = append(append(dst, s[clean:i]...), "\ufffd"...)
				clean = i + 1
			}
			i += n
			continue
		}
		i++
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		dst = append(dst, s[clean:i-1]...)
		clean = i
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\n':
			dst = append(dst, '\\', 'n')
		case '\r':
			dst = append(dst, '\\', 'r')
		case '\t':
			dst = append(dst, '\\', 't')
		default:
			const hex = "0123456789abcdef"
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&0xf])
		}
	}
	return append(append(dst, s[clean:]...), '"')
}
