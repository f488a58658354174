package payload

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// These are the readers' limits for Gunzip. They differ, because different memory is at stake.
const (
	MaxPrinted  = 64 << 20 // the command tail decodes one record at a time, on the user's machine
	MaxSearched = 10 << 20 // a gateway may have to return a match whole, so it is at most as large as the largest record
	MaxLive     = 1 << 20  // for all parts of a record: the console's live tail shows only their start, and has no budget of time
)

const (
	gzipMagic = "\x1f\x8b\x08"
	// minGzip is the size of gzip's header and trailer.
	minGzip = 18
	// maxRatio is the best compression that deflate can reach.
	maxRatio = 1032
)

type decoder struct {
	source bytes.Reader
	gzip   gzip.Reader
}

var decoders = sync.Pool{New: func() any { return new(decoder) }}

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

// IsPacked reports whether data starts as gzip or as an aggregate. After Parts and Gunzip, such data is damaged, too large
// or packed twice. No filter sees its content, so a reader must report it.
func IsPacked(data []byte) bool { return IsGzip(data) || LooksAggregated(data) }

// Gunzip returns the decoded form of gzip data in new memory. It returns data itself and false if data is not gzip,
// is damaged, or decodes to more than limit bytes.
func Gunzip(data []byte, limit int) (plain []byte, ok bool) {
	if !IsGzip(data) {
		return data, false
	}
	// The trailer has the size of the last member, which is usually the only one.
	size := int64(binary.LittleEndian.Uint32(data[len(data)-4:]))
	if size > int64(limit) || size > maxRatio*int64(len(data)) {
		return data, false
	}
	d := decoders.Get().(*decoder)
	defer func() {
		d.source.Reset(nil)
		decoders.Put(d)
	}()
	d.source.Reset(data)
	if d.gzip.Reset(&d.source) != nil {
		return data, false
	}
	plain = make([]byte, 0, size+1)
	for {
		plain = slices.Grow(plain, 1)
		n, err := d.gzip.Read(plain[len(plain):cap(plain)])
		plain = plain[:len(plain)+n]
		switch {
		case len(plain) > limit || err != nil && err != io.EOF:
			return data, false
		case err == io.EOF:
			return plain, true
		}
	}
}
