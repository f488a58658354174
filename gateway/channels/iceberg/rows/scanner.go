package rows

import (
	"encoding/hex"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// scanner reads JSON text that is valid UTF-8. encoding/json would take several times as long.
type scanner struct {
	text  []byte
	at    int
	arena []byte // holds the values that are not a part of text
}

// peek skips white space, and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.at < len(s.text); s.at++ {
		if b := s.text[s.at]; b != ' ' && b != '\n' && b != '\t' && b != '\r' {
			return b
		}
	}
	return 0
}

// word consumes w if it comes next.
func (s *scanner) word(w string) bool {
	if s.peek() != w[0] || len(s.text)-s.at < len(w) || string(s.text[s.at:s.at+len(w)]) != w {
		return false
	}
	s.at += len(w)
	return true
}

// items calls visit before each value of the object or array that comes next. visit consumes the value.
func (s *scanner) items(visit func(key []byte) *Problem) *Problem {
	object, end := s.peek() == '{', "]"
	if s.at++; object {
		end = "}"
	}
	for more := !s.word(end); more; {
		var key []byte
		if object {
			var ok bool
			if key, ok = s.string(); !ok || !s.word(":") {
				return notJSON
			}
		}
		if p := visit(key); p != nil {
			return p
		}
		if more = s.word(","); !more && !s.word(end) {
			return notJSON
		}
	}
	return nil
}

// skip consumes a value of any type.
func (s *scanner) skip(depth int) *Problem {
	ok := false
	switch s.peek() {
	case '{', '[':
		if depth == maxNesting {
			return tooDeep
		}
		return s.items(func([]byte) *Problem { return s.skip(depth + 1) })
	case '"':
		_, ok = s.string()
	default:
		ok = s.word("null") || s.word("true") || s.word("false") || s.number() != nil
	}
	if !ok {
		return notJSON
	}
	return nil
}

// number returns the text of the number that comes next, or nil.
func (s *scanner) number() []byte {
	s.peek()
	start := s.at
	one := func(a, b byte) bool {
		found := s.at < len(s.text) && (s.text[s.at] == a || s.text[s.at] == b)
		if found {
			s.at++
		}
		return found
	}
	digits := func() bool {
		from := s.at
		for s.at < len(s.text) && s.text[s.at]-'0' <= 9 {
			s.at++
		}
		return s.at > from
	}
	if one('-', '-'); !one('0', '0') && !digits() || one('.', '.') && !digits() {
		return nil
	}
	if one('e', 'E') {
		if one('+', '-'); !digits() {
			return nil
		}
	}
	return s.text[start:s.at]
}

// string returns the content of the string that comes next.
func (s *scanner) string() (content []byte, ok bool) {
	if !s.word(`"`) {
		return nil, false
	}
	for start := len(s.arena); ; {
		rest, n := s.text[s.at:], 0
		for n < len(rest) && rest[n] != '"' && rest[n] != '\\' && rest[n] >= ' ' {
			n++
		}
		if n == len(rest) || rest[n] < ' ' {
			return nil, false
		}
		if s.at += n + 1; rest[n] == '"' && len(s.arena) == start {
			return rest[:n], true
		}
		if s.arena = append(s.arena, rest[:n]...); rest[n] == '"' {
			return s.arena[start:], true
		}
		r, size := unescape(rest[n:])
		if size == 0 {
			return nil, false
		}
		s.at, s.arena = s.at+size-1, utf8.AppendRune(s.arena, r)
	}
}

// unescape decodes the escape at the start of text. size is 0 if it is invalid. Half of a surrogate
// pair becomes U+FFFD, as in encoding/json.
func unescape(text []byte) (r rune, size int) {
	if len(text) >= 2 {
		if i := strings.IndexByte(`"\/bfnrt`, text[1]); i >= 0 {
			return rune("\"\\/\b\f\n\r\t"[i]), 2
		}
	}
	if r = codeUnit(text); r < 0 {
		return 0, 0
	}
	if pair := utf16.DecodeRune(r, codeUnit(text[6:])); pair != utf8.RuneError {
		return pair, 12
	}
	return r, 6
}

func codeUnit(text []byte) rune {
	var b [2]byte
	if len(text) < 6 || string(text[:2]) != `\u` {
		return -1
	}
	if _, err := hex.Decode(b[:], text[2:6]); err != nil {
		return -1
	}
	return rune(b[0])<<8 | rune(b[1])
}
