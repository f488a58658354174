package payload

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// These are the readers' values of Decoder.MaxGzip. They differ, because different memory is at stake.
const (
	MaxPrinted   = 64 << 20 // the command tail decodes one record at a time, on the user's machine
	MaxSearched  = 10 << 20 // a gateway may have to return a match whole, so it is at most as large as the largest record
	MaxDelivered = 10 << 20 // in each job of a channel; it is part of the rules of keys.Version
	MaxLive      = 1 << 20  // for all parts of a record: the console's live tail shows only their start, and has no budget of time
)

const (
	gzipMagic = "\x1f\x8b\x08"
	// minGzip is the size of gzip's header and trailer.
	minGzip = 18
	// maxRatio is the best compression that deflate can reach.
	maxRatio = 1032
)

type gzipReader struct {
	source bytes.Reader
	gzip   gzip.Reader
}

var gzipReaders = sync.Pool{New: func() any { return new(gzipReader) }}

var encoders = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// Gzip returns data compressed, in new memory.
func Gzip(data []byte) []byte {
	var packed bytes.Buffer
	w := encoders.Get().(*gzip.Writer)
	defer encoders.Put(w)
	w.Reset(&packed)
	_, _ = w.Write(data) // a Buffer does not fail
	_ = w.Close()
	return packed.Bytes()
}

// IsGzip reports whether data starts as gzip does.
func IsGzip(data []byte) bool {
	return len(data) >= minGzip && string(data[:len(gzipMagic)]) == gzipMagic
}

// gunzip returns the decoded form of gzip data in new memory. It returns data itself and false if data is not gzip,
// is corrupt, or decodes to more than limit bytes.
func gunzip(data []byte, limit int) (plain []byte, ok bool) {
	if !IsGzip(data) {
		return data, false
	}
	// The trailer has the decoded size of the last gzip member, which is usually the only one. The size is untrusted and decides
	// the allocation below, so refuse one that deflate can't reach. The loop enforces the limit on the real size.
	size := int64(binary.LittleEndian.Uint32(data[len(data)-4:]))
	if size > int64(limit) || size > maxRatio*int64(len(data)) {
		return data, false
	}
	d := gzipReaders.Get().(*gzipReader)
	defer func() {
		d.source.Reset(nil)
		gzipReaders.Put(d)
	}()
	d.source.Reset(data)
	if d.gzip.Reset(&d.source) != nil {
		return data, false
	}
	// The extra byte lets the read that finds the end proceed without growing the buffer.
	plain = make([]byte, 0, size+1)
	for {
		plain = slices.Grow(plain, 1)
		n, err := d.gzip.Read(plain[len(plain):cap(plain)])
		plain = plain[:len(plain)+n]
		switch {
		case len(plain) > limit || (err != nil && err != io.EOF):
			return data, false
		case err == io.EOF:
			return plain, true
		}
	}
}
