package values

import (
	"bytes"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text returns r without a leading byte order mark, and converted to UTF-8 if the mark is that of UTF-16.
// Input without a mark stays as it is.
func Text(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// TextOf is Text for a whole file.
func TextOf(b []byte) []byte {
	text, _ := io.ReadAll(Text(bytes.NewReader(b))) // the decoder replaces invalid input, and does not fail
	return text
}
