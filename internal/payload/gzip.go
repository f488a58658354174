package payload

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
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

// IsGzip reports whether data starts as gzip does.
func IsGzip(data []byte) bool {
	return len(data) >= minGzip && string(data[:len(gzipMagic)]) == gzipMagic
}

// Gunzip returns the decoded form of gzip data in new memory. ok is false if data is not gzip, is
// damaged, or decodes to more than limit bytes.
func Gunzip(data []byte, limit int) (plain []byte, ok bool) {
	if !IsGzip(data) {
		return nil, false
	}
	// The trailer has the size of the last member, which is usually the only one.
	size := int64(binary.LittleEndian.Uint32(data[len(data)-4:]))
	if size > int64(limit) || size > maxRatio*int64(len(data)) {
		return nil, false
	}
	d := decoders.Get().(*decoder)
	defer func() {
		d.source.Reset(nil)
		decoders.Put(d)
	}()
	d.source.Reset(data)
	if d.gzip.Reset(&d.source) != nil {
		return nil, false
	}
	plain = make([]byte, 0, size+1)
	for {
		plain = slices.Grow(plain, 1)
		n, err := d.gzip.Read(plain[len(plain):cap(plain)])
		plain = plain[:len(plain)+n]
		switch {
		case len(plain) > limit || err != nil && err != io.EOF:
			return nil, false
		case err == io.EOF:
			return plain, true
		}
	}
}
