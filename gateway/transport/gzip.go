package transport

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/stream"
)

// IsCompressed reports whether the request's body is gzip. A plain body with that header counts as plain.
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
		err = s.readBody(c.Client, inMemory{r}, -1, &content)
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

// inMemory is a bodyReader that never waits.
type inMemory struct{ io.Reader }

func (inMemory) SetReadDeadline(time.Time) error { return nil }
