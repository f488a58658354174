package consumers

import (
	"bytes"
	"context"
	"errors"
	"time"

	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// This file sends a record above maxEventBytes. A slow client can need minutes for that event, so the gateway encodes it piece by
// piece, and never holds the whole frame. If memory becomes scarce meanwhile, the gateway frees the record and keeps only an
// excerpt, which is the next excerptBytes of its data. It reads the record from the leader again for each further excerpt.

const (
	// pieceData is the number of bytes whose base64 fills one piece.
	pieceData = transport.PieceSize / 4 * 3
	// excerptBytes is a whole number of pieces, so that only the last piece has padding.
	excerptBytes = 16 * pieceData
	// oversizedMemory is what the event needs besides its record.
	oversizedMemory = transport.PieceSize + excerptBytes
)

var errRecordGone = errors.New("the record was deleted while its event was being sent")

// isOversized reports whether a page is a single record above maxEventBytes.
func isOversized(page reader.Page) bool { return page.Records == 1 && page.Bytes > maxEventBytes }

// oversizedWrite is the state of such an event. subscription.mu guards its fields.
type oversizedWrite struct {
	target leaders.Target // as it was when the write began
	offset uint64
	began  time.Time

	size, sent int    // of the record's data
	unsent     []byte // the data from sent on, or an excerpt of that
	// buffer has the memory of the whole record. It is nil once unsent is an excerpt.
	buffer *reader.Buffer
}

// writeOversized sends an event whose batches are in s.pending and in buffer.
func (s *subscription) writeOversized(w *transport.EventWriter, e *kinesis.SubscribeEvent, buffer *reader.Buffer) {
	before, data, after := kinesis.SplitSubscribeEvent(*e)
	clear(e.Batches)
	o := &oversizedWrite{target: s.t, offset: uint64(e.To - 1), began: time.Now(), size: len(data), unsent: data, buffer: buffer}
	s.oversized = o
	defer func() { s.oversized = nil }()

	pieces := func(yield func([]byte, error) bool) {
		piece, more := make([]byte, 0, transport.PieceSize), yield(before, nil)
		for more && o.sent < o.size {
			more = yield(s.nextPiece(o, piece))
		}
		if more {
			yield(after, nil)
		}
	}
	if w.WritePieces(transport.SubscribeEvent, len(before)+(o.size+2)/3*4+len(after), pieces) {
		s.countEvent()
	}
}

// nextPiece appends the encoding of the record's next bytes to dst.
func (s *subscription) nextPiece(o *oversizedWrite, dst []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(o.began) > slowWrite {
		s.yieldPending()
	}
	if len(o.unsent) == 0 {
		if err := s.readExcerpt(o); err != nil {
			return nil, err
		}
	}
	n := min(len(o.unsent), pieceData)
	dst = kinesis.AppendBase64(dst, o.unsent[:n])
	o.unsent = o.unsent[n:]
	o.sent += n
	return dst, nil
}

// keepExcerpt copies the next bytes to send, and frees the record.
func (o *oversizedWrite) keepExcerpt() {
	o.unsent = bytes.Clone(o.unsent[:min(len(o.unsent), excerptBytes)])
	o.buffer.Release()
	o.buffer = nil
}

// readExcerpt reads the record again. The subscription's life may have ended, but its last event must still be whole.
func (s *subscription) readExcerpt(o *oversizedWrite) error {
	ctx, cancel := context.WithTimeout(s.c.Client, s.c.Config.RequestTimeout)
	defer cancel()
	defer context.AfterFunc(s.c.Draining, cancel)()
	var buffer reader.Buffer
	defer buffer.Release()
	one := reader.Size{Records: 1}
	query := reader.Query{From: o.offset, Committed: true, Fetch: one, Cut: one, Payment: reader.Free}
	page, err := s.records.Await(ctx, o.target, query, &buffer)
	if err != nil {
		return err
	}
	if page.Records == 0 || page.First() != o.offset {
		return errRecordGone
	}
	for offset, record := range page.Batches[0].Records() {
		if uint64(offset) == o.offset {
			o.unsent = record.Data[o.sent:]
		}
	}
	o.buffer = &buffer
	o.keepExcerpt()
	return nil
}
