package transport

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/stream"
)

// IsCompressed reports whether the request's body is gzip. It needs both Content-Encoding and gzip's magic number, so an
// uncompressed body with that header counts as uncompressed.
func (c *Request) IsCompressed() bool {
	return bytes.HasPrefix(c.Body, []byte{0x1f, 0x8b}) && strings.EqualFold(c.Header.Get("Content-Encoding"), "gzip")
}

// Inflate replaces a compressed Body with its content. The content has the size limit of any body, and
// its memory counts against the owner's share. So call Inflate only for an authenticated caller.
func (c *Request) Inflate() *kinesis.Error {
	if !c.IsCompressed() {
		return nil
	}
	s, content := c.server, body{owner: c.Owner}
	r, err := gzip.NewReader(bytes.NewReader(c.Body))
	if err == nil {
		err = s.readBody(c.Client, inMemory{r}, c.inflatedLength(), &content)
	}
	s.releaseBody(&c.body)
	c.body, c.Body = content, content.bytes
	switch {
	case err == nil:
		return nil
	case errors.Is(err, stream.Throttled):
		return Busy()
	case errors.Is(err, errBodyTooLarge):
		e := kinesis.Validation("The request's body has more than " + strconv.Itoa(s.cfg.MaxBody) + " bytes after decompression.")
		e.Status = http.StatusRequestEntityTooLarge
		return e
	}
	e := kinesis.MalformedBody()
	e.Message = "The request's body is not valid gzip: " + err.Error() + "."
	return e
}

// inflatedLength returns the length to pass to readBody for the decompressed body, or -1 for "unknown".
//
// Above firstRead, a body of unknown length reserves memory for Config.MaxBody, and fails if that is not free. With a known
// length, it reserves only what it needs, and may wait. So inflatedLength measures large content by decompressing it once. It
// does not do so if the compressed body holds memory of Server.large itself: bodies that wait for that budget while they hold
// some of it could block each other.
func (c *Request) inflatedLength() int64 {
	// The last four bytes of gzip state the length. They are only a hint: they may be wrong, or cover only the last of several
	// concatenated gzip streams.
	if c.body.large > 0 || binary.LittleEndian.Uint32(c.Body[len(c.Body)-4:]) <= firstRead {
		return -1
	}
	r, _ := gzip.NewReader(bytes.NewReader(c.Body)) // Inflate has read this header
	n, err := io.Copy(io.Discard, io.LimitReader(r, int64(c.server.cfg.MaxBody)+1))
	if err != nil {
		return -1
	}
	return n
}

// inMemory is a bodyReader that never waits.
type inMemory struct{ io.Reader }

func (inMemory) SetReadDeadline(time.Time) error { return nil }
