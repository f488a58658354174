package text

import (
	"fmt"
	"io"
	"unicode/utf8"
)

// EscapeJSON returns JSON with the same value, in which the characters that a terminal obeys are escapes.
// Go's encoder escapes only those below the space.
func EscapeJSON(encoded []byte) []byte {
	var escaped []byte
	copied := 0
	for i, r := range string(encoded) {
		if r > '~' && isObeyed(r) {
			escaped, copied = fmt.Appendf(escaped, `%s\u%04x`, encoded[copied:i], r), i+utf8.RuneLen(r)
		}
	}
	if copied == 0 {
		return encoded
	}
	return append(escaped, encoded[copied:]...)
}

// JSONWriter applies EscapeJSON to each write. A write must have whole characters, as those of an encoder do.
type JSONWriter struct{ To io.Writer }

func (w JSONWriter) Write(encoded []byte) (int, error) {
	if _, err := w.To.Write(EscapeJSON(encoded)); err != nil {
		return 0, err
	}
	return len(encoded), nil
}
