package jsonscan

import (
	"bytes"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"
)

// Text returns the content of a string value, and any other value as written. The result may share raw's memory.
// In a string with escapes, invalid UTF-8 and half of a surrogate pair become U+FFFD, as in encoding/json.
func Text(raw []byte) []byte {
	if len(raw) < 2 || raw[0] != '"' {
		return raw
	}
	rest := raw[1 : len(raw)-1]
	if bytes.IndexByte(rest, '\\') < 0 {
		return rest
	}
	return unescapeAll(rest)
}

func unescapeAll(rest []byte) []byte {
	text := make([]byte, 0, len(rest))
	for i := bytes.IndexByte(rest, '\\'); i >= 0; i = bytes.IndexByte(rest, '\\') {
		r, size := Unescape(rest[i:])
		if size == 0 {
			return nil
		}
		text, rest = utf8.AppendRune(append(text, rest[:i]...), r), rest[i+size:]
	}
	text = append(text, rest...)
	if !utf8.Valid(text) {
		return []byte(string(bytes.Runes(text)))
	}
	return text
}

var shortEscapes = [256]byte{'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// Unescape decodes the escape at the start of text. size is 0 if there is no valid escape. r can be half of a surrogate pair.
func Unescape(text []byte) (r rune, size int) {
	if c := shortEscapes[at(text, 1)]; c != 0 && text[0] == '\\' {
		return rune(c), 2
	}
	r = codeUnit(text)
	if r < 0 {
		return 0, 0
	}
	if utf16.IsSurrogate(r) {
		if pair := utf16.DecodeRune(r, codeUnit(text[6:])); pair != utf8.RuneError {
			return pair, 12
		}
	}
	return r, 6
}

// codeUnit returns the value of a leading \uXXXX, or -1.
func codeUnit(text []byte) (r rune) {
	if len(text) < 6 || string(text[:2]) != `\u` {
		return -1
	}
	for _, c := range text[2:6] {
		if c-'0' >= 10 && (c|0x20)-'a' >= 6 {
			return -1
		}
		r = r<<4 | rune(c&0xf+c>>6*9) // only letters have bit 6, and their low bits count from 1
	}
	return r
}

// AppendString appends UTF-8 text as a JSON string. Unlike encoding/json, it escapes only what it must.
func AppendString[S string | []byte](b []byte, s S) []byte {
	b = append(b, '"')
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c >= ' ':
			b = append(b, c)
		case c == '\n':
			b = append(b, `\n`...)
		case c == '\t':
			b = append(b, `\t`...)
		default:
			b = fmt.Appendf(b, `\u%04x`, c)
		}
	}
	return append(b, '"')
}
