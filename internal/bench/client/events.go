package client

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"slices"
)

// EventClient opens event streams: over HTTP/1.1 with one connection each, or over
// HTTP/2 with many on one connection.
type EventClient struct {
	target *Target
	http   *http.Client
}

// NewEventClient returns a client that the caller must close.
func (t *Target) NewEventClient(http2 bool) *EventClient {
	tr := &http.Transport{Protocols: new(http.Protocols), TLSClientConfig: t.tls.Clone(), DisableCompression: true}
	tr.Protocols.SetHTTP1(!http2)
	tr.Protocols.SetHTTP2(http2)
	tr.Protocols.SetUnencryptedHTTP2(http2)
	if tr.TLSClientConfig != nil {
		tr.TLSClientConfig.NextProtos = nil
	}
	return &EventClient{t, &http.Client{Transport: tr}}
}

func (c *EventClient) Close() { c.http.CloseIdleConnections() }

// Events is an open SubscribeToShard.
type Events struct {
	body io.ReadCloser
	r    *bufio.Reader
	buf  []byte
}

// Subscribe sends a SubscribeToShard with the JSON body and opens its event stream. The
// stream ends with ctx. If the endpoint refuses, the error has its status and code.
func (c *EventClient) Subscribe(ctx context.Context, body []byte) (*Events, error) {
	const op = "SubscribeToShard"
	r, err := c.target.httpRequest(ctx, op, body)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		answer, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // a part is enough for the error code
		return nil, fmt.Errorf("%s: HTTP %d %s", op, resp.StatusCode, ErrorCode(answer))
	}
	return &Events{body: resp.Body, r: bufio.NewReaderSize(resp.Body, 4<<10)}, nil
}

func (e *Events) Close() { _ = e.body.Close() }

// maxEvent is the maximum size of an event in bytes.
const maxEvent = 20 << 20

// Next returns the payload of the next event, which is valid until the next call. It returns io.EOF
// when the stream ends normally, and an error if the server sends an exception.
func (e *Events) Next() ([]byte, error) {
	for {
		// A frame has its total length, the length of its headers and a checksum, in four bytes each. Then come the headers, the
		// payload, and another checksum of four bytes. So an empty frame has 16 bytes. The checksums are not verified.
		var prelude [12]byte
		if _, err := io.ReadFull(e.r, prelude[:]); err != nil {
			return nil, err
		}
		total, headers := binary.BigEndian.Uint32(prelude[:]), binary.BigEndian.Uint32(prelude[4:])
		if total < 16 || total > maxEvent || headers > total-16 {
			return nil, fmt.Errorf("an event frame of %d bytes with %d bytes of headers", total, headers)
		}
		n := int(total) - len(prelude)
		e.buf = slices.Grow(e.buf[:0], n)[:n]
		if _, err := io.ReadFull(e.r, e.buf); err != nil {
			return nil, io.ErrUnexpectedEOF
		}
		head, payload := e.buf[:headers], e.buf[headers:len(e.buf)-4]
		switch {
		case bytes.Contains(head, []byte("SubscribeToShardEvent")):
			return payload, nil
		case !bytes.Contains(head, []byte("initial-response")):
			return nil, fmt.Errorf("the event stream ended with: %s", payload)
		}
	}
}
