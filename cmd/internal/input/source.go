package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/runes"
	"golang.org/x/text/transform"

	"shardstream/internal/values"
)

const bufferSize = 256 << 10

// errLong is what a parser gets from a source once it has used up its budget.
var errLong = errors.New("the record is too long")

// A source reads a file as UTF-8, in chunks. A chunk is a line with its end, or a part of a line that exceeds the buffer.
//
// As an io.Reader, it gives a parser one chunk at a time. So the parser never holds input beyond the current line, and
// the source knows the line at which each record ends.
type source struct {
	name        string
	in          *bufio.Reader
	isConverted bool  // invalid input has become U+FFFD
	err         error // ended the input; io.EOF at its regular end

	chunk                []byte // valid until the next call of advance or peek
	used                 int    // bytes of chunk that have been consumed
	startsLine, endsLine bool   // describe chunk
	line                 int64  // the line of chunk

	budget    int   // bytes that Read may still return
	firstLine int64 // the first line with content that Read has returned since startRecord, or 0
}

func newSource(name string, in io.Reader) *source {
	s := &source{name: name, in: bufio.NewReaderSize(in, bufferSize), endsLine: true}
	// values.Text decodes the input by its byte order mark. It waits for three bytes, which would hold back a short first line
	// of a pipe, so skip it if the first byte is ASCII. The marks of UTF-16 begin with 0xfe or 0xff.
	if start, _ := s.peek(func(b []byte) bool { return len(b) > 0 }); len(start) > 0 && start[0] >= utf8.RuneSelf {
		s.in, s.isConverted = bufio.NewReaderSize(values.Text(s.in), bufferSize), start[0] >= 0xfe
	}
	return s
}

// peek returns the input after the current chunk. It waits for more only until enough returns true. isFinal means that
// the input has ended, or that the buffer is full.
func (s *source) peek(enough func([]byte) bool) (b []byte, isFinal bool) {
	for b, _ = s.in.Peek(s.in.Buffered()); !enough(b); b, _ = s.in.Peek(s.in.Buffered()) {
		b, err := s.in.Peek(len(b) + 1)
		// A terminal reports its end only once, and Peek has consumed that report. Replay the buffered bytes and the error.
		if err != nil && err != bufio.ErrBufferFull {
			s.in = bufio.NewReaderSize(io.MultiReader(bytes.NewReader(b), endedReader{err}), bufferSize)
		}
		if err != nil {
			return b, true
		}
	}
	return b, false
}

type endedReader struct{ err error }

func (r endedReader) Read([]byte) (int, error) { return 0, r.err }

func hasLine(b []byte) bool { return bytes.IndexByte(b, '\n') >= 0 }

// acceptCR makes CR a line end if the first line ends with CR alone, as in Excel's "CSV (Macintosh)".
func (s *source) acceptCR() {
	start, _ := s.peek(hasLine)
	if line, _, _ := bytes.Cut(start, []byte("\n")); bytes.ContainsRune(bytes.TrimRight(line, "\r"), '\r') {
		toLF := runes.If(runes.Predicate(func(c rune) bool { return c == '\r' }), runes.Map(func(rune) rune { return '\n' }), nil)
		s.in = bufio.NewReaderSize(transform.NewReader(s.in, toLF), bufferSize)
	}
}

// advance moves to the next chunk, and reports whether there is one. It drops a line that an I/O error has cut.
func (s *source) advance() bool {
	if s.err != nil {
		return false
	}
	s.chunk, s.used = nil, 0
	chunk, err := s.in.ReadSlice('\n')
	if err != bufio.ErrBufferFull {
		s.err = err
	}
	if len(chunk) > 0 && s.endsLine {
		s.line++
	}
	if len(chunk) == 0 || s.failure() != nil {
		return false
	}
	s.chunk, s.startsLine, s.endsLine = chunk, s.endsLine, err != bufio.ErrBufferFull
	return true
}

// fill reports whether input is left, and makes sure that the current chunk has some. It drops a byte order mark at the
// start of a line, which files that were joined with cat have, and the second CR that Python's csv can write on Windows.
func (s *source) fill() bool {
	for s.used == len(s.chunk) && s.advance() {
		if s.startsLine {
			s.chunk = bytes.TrimPrefix(s.chunk, []byte("\ufeff"))
		}
		if line, ok := bytes.CutSuffix(s.chunk, []byte("\r\r\n")); ok {
			s.chunk = append(line, '\n')
		}
	}
	return s.used < len(s.chunk)
}

func (s *source) skipLine() {
	s.advance()
	s.finishLine()
}

// finishLine consumes the rest of the current line.
func (s *source) finishLine() {
	for !s.endsLine && s.advance() {
	}
	s.used = len(s.chunk)
}

// startRecord lets a parser read about budget bytes for its next record.
func (s *source) startRecord(budget int) { s.budget, s.firstLine = budget, 0 }

func (s *source) Read(p []byte) (int, error) {
	if s.budget < 0 {
		return 0, errLong
	}
	if !s.fill() {
		return 0, s.err
	}
	n := copy(p, s.chunk[s.used:])
	if s.firstLine == 0 && len(bytes.TrimRight(p[:n], "\r\n")) > 0 {
		s.firstLine = s.line
	}
	s.used += n
	s.budget -= n
	return n, nil
}

// here returns the current line, and from returns the range from a line to it.
func (s *source) here() LineRange { return s.from(s.line) }

func (s *source) from(line int64) LineRange { return LineRange{File: s.name, Line: line, Last: s.line} }

// failure returns the I/O error that ended the input, or nil.
func (s *source) failure() error {
	if s.err == nil || s.err == io.EOF {
		return nil
	}
	return fmt.Errorf("can't read %s: %w", s.here(), s.err)
}

// checkText fails unless b is intact text.
func (s *source) checkText(b []byte) error {
	switch {
	case bytes.IndexByte(b, 0) >= 0:
		return errors.New("not text, because of a NUL byte: decompress a compressed file, and save a spreadsheet, UTF-32 or " +
			"UTF-16 without a byte order mark as text in UTF-8; --format lines puts any bytes as lines")
	case !utf8.Valid(b), s.isConverted && bytes.ContainsRune(b, utf8.RuneError):
		return errors.New("not valid UTF-8 or UTF-16, but binary data or another encoding: save the file as UTF-8, " +
			"or convert it with iconv; --format lines puts any bytes as lines")
	}
	return nil
}

// checkStart fails unless the input that has arrived in the buffer is text. So a binary file, or a file in another
// encoding, is usually refused before any of its lines is put.
func (s *source) checkStart() error {
	start, _ := s.peek(hasLine)
	start = bytes.TrimRightFunc(start, func(c rune) bool { return c >= utf8.RuneSelf }) // the last character may be cut
	for i, line := range bytes.Split(start, []byte("\n")) {
		if err := s.checkText(line); err != nil {
			return fmt.Errorf("%s, line %d: %w", s.name, i+1, err)
		}
	}
	return nil
}
