package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"shardstream/internal/values"
)

const (
	bufferSize = 256 << 10
	utf8BOM    = "\ufeff"
)

// signatures are the first bytes of files that people mistake for text.
var signatures = []struct{ start, what, cure string }{
	{"\x1f\x8b\x08", "compressed with gzip", "pipe it through gzip -dc"},
	{"\x28\xb5\x2f\xfd", "compressed with zstd", "pipe it through zstd -dc"},
	{"\xfd7zXZ\x00", "compressed with xz", "pipe it through xz -dc"},
	{"BZh91AY&SY", "compressed with bzip2", "pipe it through bzip2 -dc"},
	{"PK\x03\x04", "a zip archive or a spreadsheet (xlsx, ods)", "decompress it, or save the sheet as CSV"},
	{"\xd0\xcf\x11\xe0", "an Excel file (xls)", "save the sheet as CSV"},
	{"%PDF-1.", "a PDF file", "export the data as CSV or JSON"},
	{"SQLite format 3\x00", "an SQLite database", "export a table as CSV or JSON"},
	{"PAR1\x15", "a Parquet file", "export it as CSV or JSON"},
	{"\xff\xfe\x00\x00", "UTF-32", "save it as UTF-8"},
	{"\x00\x00\xfe\xff", "UTF-32", "save it as UTF-8"},
}

// open sets f.in to the content of in, without a BOM and with UTF-16 converted to UTF-8.
func (f *file) open(in io.Reader) error {
	f.setSource(&endOnce{in: in})
	start := f.peek(func(b []byte) bool { return len(b) >= 16 || bytes.ContainsAny(b, "\r\n") })
	for _, s := range signatures {
		if !bytes.HasPrefix(start, []byte(s.start)) {
			continue
		}
		if f.format != Lines || !f.isStdin {
			return fmt.Errorf("%s is %s: %s", f.name, s.what, s.cure)
		}
		if f.Format == "" && (!strings.HasPrefix(s.what, "compressed") || !f.eachLineStartsWith(s.start)) {
			return fmt.Errorf("%s is %s: %s; --format lines puts its bytes as lines", f.name, s.what, s.cure)
		}
		f.warn(f.here(), "this seems to be %s, but its bytes are put as lines; for its content, %s", s.what, s.cure)
		return nil
	}
	f.isUTF8 = bytes.HasPrefix(start, []byte(utf8BOM))
	f.isUTF16 = !bytes.HasSuffix(start, values.TextOf(start))
	if f.isUTF16 && f.format == Lines {
		if f.isStdin && !f.startsWithWideLine() {
			f.isUTF16 = false
			f.warn(f.here(), "this starts like UTF-16 but is no text, so its bytes are put as lines; to convert it, name the file")
			return nil
		}
		f.warn(f.here(), "the text is UTF-16, and is put as UTF-8")
	}
	f.setSource(values.Text(f.in))
	return nil
}

func (f *file) setSource(in io.Reader) {
	f.timed = &timedReader{in: in}
	f.in = bufio.NewReaderSize(f.timed, bufferSize)
}

// eachLineStartsWith tells compressed records, one on each line, from a compressed file that lines would cut into pieces.
func (f *file) eachLineStartsWith(signature string) bool {
	sample, _ := f.sample(patience)
	for line := range bytes.Lines(sample) {
		if len(line) >= len(signature) && !bytes.HasPrefix(line, []byte(signature)) {
			return false
		}
	}
	return true
}

// checkEncoding refuses a file in a code page such as Windows-1251 or Shift JIS. Those have whole words outside of ASCII,
// where Windows-1252 has single letters. Of a pipe, it sees the bytes that have arrived.
func (f *file) checkEncoding() error {
	sample := f.peek(func(b []byte) bool { return !f.isRegular && hasLine(b) })
	inWords, others := 0, 0
	for run := range bytes.FieldsFuncSeq(sample, func(c rune) bool { return c < utf8.RuneSelf }) {
		if len(run) >= 4 && 3*len(bytes.ToValidUTF8(run, nil)) < 2*len(run) && bytes.Count(run, run[:1]) < len(run) {
			inWords += len(run)
		} else {
			others += len(run)
		}
	}
	if inWords > others && !f.isUTF8 {
		return fmt.Errorf("%s is not text in UTF-8, UTF-16 or Windows-1252: "+
			"save it as UTF-8, or pipe it through iconv -f ENCODING -t UTF-8", f.name)
	}
	return nil
}

// startsWithWideLine reports whether the first line is valid UTF-16. Binary lines can start with the same bytes.
func (f *file) startsWithWideLine() bool {
	start := f.peek(func(b []byte) bool { return bytes.ContainsRune(values.TextOf(b), '\n') })
	line, _, hasEnd := bytes.Cut(values.TextOf(start), []byte("\n"))
	return hasEnd == bytes.ContainsRune(start, '\n') && !bytes.ContainsRune(line, utf8.RuneError)
}

// endOnce repeats the first error of a reader. A bufio.Reader reports an error only once, even to Peek, and a
// terminal can be read again after its end.
type endOnce struct {
	in  io.Reader
	err error
}

func (r *endOnce) Read(p []byte) (n int, err error) {
	if r.err == nil {
		n, r.err = r.in.Read(p)
	}
	return n, r.err
}

// peek returns the next bytes of f.in. It waits for more only until they are enough, or the buffer is full.
func (f *file) peek(enough func([]byte) bool) []byte {
	b, _ := f.peekUntil(enough)
	return b
}

// peekUntil is peek with the reason why the bytes are not enough.
func (f *file) peekUntil(enough func([]byte) bool) ([]byte, error) {
	for {
		b, _ := f.in.Peek(f.in.Buffered())
		if enough(b) {
			return b, nil
		}
		if b, err := f.in.Peek(len(b) + 1); err != nil {
			return b, err
		}
	}
}

// next returns the next byte of JSON or CSV, with "\n" for each kind of line end. ok is false at the end.
func (f *file) next() (c byte, ok bool) {
	if len(f.unread) > 0 {
		c, f.unread = f.unread[0], f.unread[1:]
	} else {
		if c, f.err = f.in.ReadByte(); c == '\n' && f.sawCR {
			c, f.err = f.in.ReadByte()
		}
		if f.sawCR = c == '\r'; f.sawCR {
			c = '\n'
		}
		if f.err != nil {
			return 0, false
		}
	}
	if c == '\n' {
		f.line++
	}
	return c, true
}

// finishLineEnd reads the "\n" after a "\r" that next has returned, so that peek starts at a line.
func (f *file) finishLineEnd() {
	if !f.sawCR {
		return
	}
	if b, _ := f.in.Peek(1); string(b) == "\n" {
		_, _ = f.in.Discard(1)
		f.sawCR = false
	}
}

// back makes next return b again.
func (f *file) back(b ...byte) {
	f.line -= int64(bytes.Count(b, []byte("\n")))
	f.unread = append(bytes.Clone(b), f.unread...)
}

// skipLine reads past the next line end.
func (f *file) skipLine() {
	for c, ok := f.next(); ok && c != '\n'; {
		c, ok = f.next()
	}
}

// decoder returns the function that converts the parts of a record to UTF-8. raw is the whole record.
func (f *file) decoder(at LineRange, raw []byte) (func([]byte) []byte, error) {
	if utf8.Valid(raw) {
		f.isUTF8 = f.isUTF8 || utf8.RuneCount(raw) < len(raw)
		return func(b []byte) []byte { return b }, nil
	}
	decode := func(b []byte) []byte {
		b, _ = charmap.Windows1252.NewDecoder().Bytes(b) // replaces undefined bytes
		return b
	}
	if f.isUTF8 || bytes.ContainsRune(decode(raw), utf8.RuneError) {
		return nil, errors.New("not valid UTF-8: save the file as UTF-8")
	}
	f.warn(at, "the text is not UTF-8, and is read as Windows-1252; convert other encodings first, for example with iconv")
	return decode, nil
}
