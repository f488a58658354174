package transport

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"io"
	"iter"
	"net/http"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/internal/tcp"
)

// The frames of application/vnd.amazon.eventstream, big-endian:
//
//	total length u32 | length of the headers u32 | CRC-32 of these eight bytes
//	headers: length of the name u8 | name | 7 | length of the value u16 | value
//	payload
//	CRC-32 of everything before
//
// Type 7 is a string. Java's SDK fails on headers of any other type.

const (
	contentTypeEventStream = "application/vnd.amazon.eventstream"

	preludeSize  = 12
	frameTrailer = 4
)

type frameHeaders []byte

func newFrameHeaders(pairs ...string) (h frameHeaders) {
	for i := 0; i < len(pairs); i += 2 {
		name, value := pairs[i], pairs[i+1]
		h = append(append(h, byte(len(name))), name...)
		h = binary.BigEndian.AppendUint16(append(h, 7), uint16(len(value)))
		h = append(h, value...)
	}
	return h
}

func eventHeaders(event string) frameHeaders {
	return newFrameHeaders(":event-type", event, ":content-type", kinesis.JSON.ContentType(), ":message-type", "event")
}

var (
	// Every event stream must start with initialResponse. botocore fails without
	// it.
	initialResponse = eventHeaders("initial-response")
	SubscribeEvent  = eventHeaders("SubscribeToShardEvent")
)

// BeginFrame starts a frame at the beginning of dst. The caller appends the
// payload and calls EndFrame.
func BeginFrame(dst []byte, h frameHeaders) []byte {
	return append(append(dst[:0], make([]byte, preludeSize)...), h...)
}

// EndFrame adds the lengths and checksums to a frame from BeginFrame.
func EndFrame(frame []byte, h frameHeaders) []byte {
	putPrelude(frame, h, len(frame)+frameTrailer)
	return binary.BigEndian.AppendUint32(frame, crc32.ChecksumIEEE(frame))
}

func putPrelude(frame []byte, h frameHeaders, frameSize int) {
	binary.BigEndian.PutUint32(frame, uint32(frameSize))
	binary.BigEndian.PutUint32(frame[4:], uint32(len(h)))
	binary.BigEndian.PutUint32(frame[8:], crc32.ChecksumIEEE(frame[:8]))
}

// InitialFrame returns the first frame of every event stream.
func InitialFrame() []byte {
	return EndFrame(append(BeginFrame(nil, initialResponse), "{}"...), initialResponse)
}

// ExceptionFrame returns the frame that ends an event stream with an error.
func ExceptionFrame(e *kinesis.Error) []byte {
	code := e.Code
	if code == kinesis.CodeInternalFailure || code == kinesis.CodeServiceUnavailable {
		code = kinesis.CodeInternalFailureException // the only server error that AWS defines for event streams
	}
	h := newFrameHeaders(":exception-type", code, ":content-type", kinesis.JSON.ContentType(), ":message-type", "exception")
	payload, _ := json.Marshal(struct { // a string always encodes
		Message string `json:"message"`
	}{e.Message})
	return EndFrame(append(BeginFrame(nil, h), payload...), h)
}

// EventWriter writes an event stream to a client, and flushes after each frame.
type EventWriter struct {
	server *Server
	events *Events
	w      http.ResponseWriter
	rc     *http.ResponseController
	conn   *combiningConn
	stall  *stallWatch
	Spoke  time.Time // when the last frame was written
	Failed bool      // a write has failed
}

// Events is an answer in the form of an event stream.
type Events struct {
	Run func(*EventWriter)
	// CheckStall returns why the server must stop waiting for a client that does not read, or nil. The server calls it
	// repeatedly while a Write is stalled. It runs in another goroutine, but Write does not return during the call.
	CheckStall func(Stall) error
	// Disconnected reports that a client has lost its event stream while it was not reading.
	Disconnected func(reason error)
}

func (s *Server) serveEvents(w http.ResponseWriter, r *http.Request, e *Events) {
	h := w.Header()
	h["Content-Type"] = []string{contentTypeEventStream}
	h["X-Accel-Buffering"] = []string{"no"} // nginx would hold events back until its buffer is full
	ew := &EventWriter{
		server: s, events: e, w: w, rc: http.NewResponseController(w),
		conn: new(combiningConn), // has no effect, for a request that did not come through the listener
	}
	ew.stall = &stallWatch{check: e.CheckStall, rc: ew.rc, threshold: s.cfg.BodyGrace / stallsPerGrace}
	if q, ok := r.Context().Value(connKey{}).(*quickConn); ok {
		tcp.LimitUnsent(q.socket)
		ew.conn, ew.stall.socket = q.combiner, q.socket
	}
	w.WriteHeader(http.StatusOK)
	e.Run(ew)
	if !ew.Failed {
		_ = ew.rc.SetWriteDeadline(s.newPace().deadline(0)) // net/http still has to write the end of the response
	}
}

// Write writes one frame. It returns false if the client has disconnected or
// Events.CheckStall has ended the wait. The caller must then end the event stream.
func (w *EventWriter) Write(frame []byte) bool {
	return w.send(len(frame), func() error { return w.stall.write(w.w, frame) })
}

// WritePieces is like Write, for a frame whose payload is never in memory as a whole. Only pieces of at least PieceSize count
// as the client's progress. An error of the payload fails the writer.
func (w *EventWriter) WritePieces(h frameHeaders, payloadSize int, payload iter.Seq2[[]byte, error]) bool {
	head := BeginFrame(nil, h)
	frameSize := len(head) + payloadSize + frameTrailer
	putPrelude(head, h, frameSize)
	return w.send(frameSize, func() error {
		checksum := crc32.NewIEEE()
		out := io.MultiWriter(checksum, w.w)
		if err := w.stall.write(out, head); err != nil {
			return err
		}
		for piece, err := range payload {
			if err == nil {
				err = w.stall.write(out, piece)
			}
			if err != nil {
				return err
			}
		}
		return w.stall.write(w.w, checksum.Sum(nil))
	})
}

// send calls write under the stall watch, and flushes the frame.
func (w *EventWriter) send(frameSize int, write func() error) bool {
	pace := w.server.newPace()
	w.stall.start(pace.start, pace.deadline(frameSize))
	w.conn.beginEvent()
	err := write()
	if err == nil {
		err = w.rc.Flush()
	}
	err = cmp.Or(err, w.conn.endEvent())
	reason := w.stall.stop()
	// net/http closes an HTTP/2 connection that accepts no bytes for BodyGrace, and the write then fails with an ordinary error.
	// This write may have begun after the connection stalled. So a failure after half of that time already counts as a client
	// that was not reading.
	if reason == nil && err != nil && time.Since(pace.start) > pace.grace/2 {
		reason = errClosedInStall
	}
	if reason != nil {
		w.events.Disconnected(reason)
		err = reason
	}
	if err != nil {
		w.server.cfg.Log.Debug("cannot write an event to the client", "error", err)
		w.Failed = true
		return false
	}
	w.Spoke = time.Now()
	return true
}
