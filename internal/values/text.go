package values

import (
	"bytes"
	"io"

	"golang.org/x/text/encoding/unicode"
)

// Text returns r without a leading byte order mark, and converted to UTF-8 if r is UTF-16.
// It recognises UTF-16 by the mark, or by four ASCII characters at the start. Other input stays as it is.
// The reader waits for more input only while the first bytes leave the encoding open.
func Text(r io.Reader) io.Reader { return &textReader{source: r} }

// TextOf is Text for a whole file. It returns a part of b unless it converts.
func TextOf(b []byte) []byte {
	e, _ := detect(b, true)
	if !e.wide {
		return b[e.mark:]
	}
	text, _ := io.ReadAll(Text(bytes.NewReader(b)))
	return text
}

type textReader struct {
	source io.Reader
	text   io.Reader // nil until the encoding is known
}

func (t *textReader) Read(p []byte) (int, error) {
	if t.text == nil {
		t.text = t.open()
	}
	return t.text.Read(p)
}

func (t *textReader) open() io.Reader {
	head, rest := make([]byte, 0, wideBytes), t.source
	for {
		n, err := t.source.Read(head[len(head):cap(head)])
		if head = head[:len(head)+n]; err != nil {
			rest = failedReader{err} // a terminal reports its end only once
		}
		e, known := detect(head, err != nil)
		if !known {
			continue
		}
		text := io.MultiReader(bytes.NewReader(head[e.mark:]), rest)
		if e.wide {
			return unicode.UTF16(e.order, unicode.IgnoreBOM).NewDecoder().Reader(text)
		}
		return text
	}
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

type encoding struct {
	mark  int  // length of the byte order mark
	wide  bool // UTF-16
	order unicode.Endianness
}

// wideBytes is how many bytes show UTF-16 without a mark.
const wideBytes = 8

var marks = map[string]encoding{
	"\xef\xbb\xbf": {mark: 3},
	"\xff\xfe":     {2, true, unicode.LittleEndian},
	"\xfe\xff":     {2, true, unicode.BigEndian},
}

// detect returns the encoding of input that starts with head, and whether more input cannot change the answer.
func detect(head []byte, whole bool) (e encoding, known bool) {
	head = head[:min(len(head), wideBytes)]
	for mark, e := range marks {
		if bytes.HasPrefix(head, []byte(mark)) {
			return e, true
		}
		if bytes.HasPrefix([]byte(mark), head) {
			return encoding{}, whole
		}
	}
	for zeroAt, order := range []unicode.Endianness{unicode.BigEndian, unicode.LittleEndian} {
		if isWideASCII(head, zeroAt) {
			if len(head) == wideBytes || whole && len(head) >= 4 && len(head)%2 == 0 {
				return encoding{wide: true, order: order}, true
			}
			return encoding{}, whole
		}
	}
	return encoding{}, true
}

// isWideASCII reports whether zeros alternate with ASCII text. A first line end does not count as
// text, because an empty line of UTF-8 must not wait for the next line.
func isWideASCII(head []byte, zeroAt int) bool {
	for i, c := range head {
		isText := c >= ' ' && c <= '~' || c == '\t' || c == '\r' || c == '\n' && i > 0
		if i%2 == zeroAt && c != 0 || i%2 != zeroAt && !isText {
			return false
		}
	}
	return true
}
