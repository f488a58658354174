package objects

import (
	"bytes"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// This file writes the content of a channel's objects. It also compares an existing object with the records that it should
// have, by which a retry recognises the object of an earlier attempt.

type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

// compressors use their fastest levels, because delivery shares the CPU with puts. They start no
// goroutines. Their constructors fail only for invalid options.
var compressors = map[string]*sync.Pool{
	"GZIP": {New: func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed)
		return w
	}},
	"ZSTD": {New: func() any {
		w, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
		return w
	}},
}

var newline = []byte{'\n'}

// encoder turns records into the bytes of an object.
type encoder struct {
	content io.Writer // takes the uncompressed bytes
	lines   bool      // each record ends with a newline
	out     countingWriter
	pool    *sync.Pool // of content; nil without compression
}

type countingWriter struct {
	io.Writer
	bytes uint64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	w.bytes += uint64(len(p))
	return w.Writer.Write(p)
}

// newEncoder begins an object. The caller must call release.
func newEncoder(out io.Writer, compression string, lines bool) *encoder {
	e := &encoder{lines: lines, out: countingWriter{Writer: out}, pool: compressors[compression]}
	e.content = &e.out
	if e.pool != nil {
		c := e.pool.Get().(compressor)
		c.Reset(&e.out)
		e.content = c
	}
	return e
}

func (e *encoder) add(data []byte) error {
	_, err := e.content.Write(data)
	if err == nil && e.lines && !bytes.HasSuffix(data, newline) {
		_, err = e.content.Write(newline)
	}
	return err
}

func (e *encoder) finish() error {
	if e.pool == nil {
		return nil
	}
	return e.content.(compressor).Close()
}

func (e *encoder) release() {
	if e.pool != nil {
		e.content.(compressor).Reset(io.Discard)
		e.pool.Put(e.content)
	}
}

// matcher searches an existing object for records, in their order. It tolerates other bytes between them, and notes those as
// surplus, because the object of an earlier attempt can have records that have expired since. With lines, it searches for a
// record with the newlines on both sides, so that the record can't match a part of a longer line.
type matcher struct {
	source  failureReader
	content io.Reader // nil at the end, and if the object is not in its format
	lines   bool
	unread  []byte // with lines, it begins at the newline before the next record
	wanted  []byte
	missing bool // the object lacks a record
	surplus bool // the object has more than the records
}

// failureReader keeps a failure of the store, which says nothing about the object's content.
type failureReader struct {
	io.Reader
	err error
}

func (r *failureReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

func newMatcher(object io.Reader, compression string, lines bool) *matcher {
	m := &matcher{source: failureReader{Reader: object}, lines: lines}
	var err error
	m.content = &m.source
	switch compression {
	case "GZIP":
		m.content, err = gzip.NewReader(m.content)
	case "ZSTD": // without concurrency, the decoder needs no Close
		m.content, err = zstd.NewReader(m.content, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
	}
	if err != nil {
		m.content, m.missing = nil, true
	}
	if lines {
		m.unread = slices.Clone(newline)
	}
	return m
}

// add searches the rest of the object for the next record. It fails only if the store does.
func (m *matcher) add(data []byte) error {
	wanted, overlap := data, 0
	if m.lines {
		m.wanted = append(append(append(m.wanted[:0], '\n'), bytes.TrimSuffix(data, newline)...), '\n')
		wanted, overlap = m.wanted, 1
	}
	for !m.missing {
		if i := bytes.Index(m.unread, wanted); i >= 0 {
			m.surplus = m.surplus || i > 0
			m.unread = m.unread[i+len(wanted)-overlap:]
			break
		}
		if passed := len(m.unread) - len(wanted); passed > 0 {
			m.surplus = true
			m.unread = m.unread[passed:]
		}
		if !m.fill(len(wanted)) {
			m.missing = true
		}
	}
	return m.source.err
}

// fill reads at least n more bytes, unless the object ends before. It reports whether it has read any.
func (m *matcher) fill(n int) bool {
	if m.content == nil {
		return false
	}
	buffer := bytes.NewBuffer(m.unread)
	read, err := io.CopyN(buffer, m.content, int64(max(n, 64<<10)))
	m.unread = buffer.Bytes()
	if err != nil {
		m.content = nil
		m.missing = m.missing || err != io.EOF
	}
	return read > 0
}

// result reports whether the object has all added records. If exactly is true, it must have nothing else.
func (m *matcher) result(exactly bool) (bool, error) {
	if m.lines {
		m.unread = bytes.TrimPrefix(m.unread, newline)
	}
	surplus := m.surplus || len(m.unread) > 0 || m.fill(1)
	return !m.missing && !(exactly && surplus), m.source.err
}
