package text

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Printable returns b as one line that a terminal shows and does not obey. Control characters,
// characters that change the direction of text, and invalid UTF-8 become escapes such as \n, \x1b and
// \u202e. Backslashes stay, so that JSON stays readable.
func Printable(b []byte) string {
	var s strings.Builder
	s.Grow(len(b))
	for len(b) > 0 {
		r, size := utf8.DecodeRune(b)
		switch {
		case r >= ' ' && r <= '~':
			s.WriteByte(b[0])
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&s, `\x%02x`, b[0])
		case isObeyed(r):
			s.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		default:
			s.Write(b[:size])
		}
		b = b[size:]
	}
	return s.String()
}

func isObeyed(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}
