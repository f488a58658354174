package transport

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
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
	binary.BigEndian.PutUint32(frame, uint32(len(frame)+frameTrailer))
	binary.BigEndian.PutUint32(frame[4:], uint32(len(h)))
	binary.BigEndian.PutUint32(frame[8:], crc32.ChecksumIEEE(frame[:8]))
	return binary.BigEndian.AppendUint32(frame, crc32.ChecksumIEEE(frame))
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
	payload, err := json.Marshal(struct {
		Message string `json:"message"`
	}{e.Message})
	if err != nil { // marshalling a string cannot fail
		panic(err)
	}
	return EndFrame(append(BeginFrame(nil, h), payload...), h)
}

// EventWriter writes an event stream to a client, and flushes after each frame.
type EventWriter struct {
	server *Server
	w      http.ResponseWriter
	rc     *http.ResponseController
	conn   *combiningConn
	grace  time.Duration
	Spoke  time.Time // when the last frame was written
	by     time.Time // the current write deadline
	Failed bool      // a write has failed
}

// Events is an answer in the form of an event stream.
type Events struct {
	Silence time.Duration // the longest time between two frames
	Run     func(*EventWriter)
}

func (s *Server) serveEvents(w http.ResponseWriter, r *http.Request, e *Events) {
	h := w.Header()
	h["Content-Type"] = []string{contentTypeEventStream}
	h["X-Accel-Buffering"] = []string{"no"} // nginx would hold events back until its buffer is full
	ew := &EventWriter{
		server: s, w: w, rc: http.NewResponseController(w),
		conn: new(combiningConn), // has no effect, for a request that did not come through the listener
		// Allow for the silence between frames, because HTTP/2 resets even an idle
		// stream at its write deadline.
		grace: max(s.cfg.BodyGrace, 2*e.Silence),
	}
	if q, ok := r.Context().Value(connKey{}).(*quickConn); ok {
		tcp.LimitUnsent(q.socket)
		ew.conn = q.combiner
	}
	w.WriteHeader(http.StatusOK)
	e.Run(ew)
}

// Write writes one frame. It returns false if the client has disconnected or
// reads too slowly. The caller must then end the event stream.
func (w *EventWriter) Write(frame []byte) bool {
	now := time.Now()
	// The deadline disconnects a client that stops reading. It includes some
	// slack, so that most writes need not move it.
	by := pace{now, w.grace, w.server.cfg.BodyRate}.deadline(len(frame))
	if left := w.by.Sub(by); left < 0 || left > w.grace {
		w.by = by.Add(w.grace / 2)
		_ = w.rc.SetWriteDeadline(w.by)
	}
	w.conn.beginEvent()
	_, err := w.w.Write(frame)
	if err == nil {
		err = w.rc.Flush()
	}
	err = cmp.Or(err, w.conn.endEvent())
	if err != nil {
		w.server.cfg.Log.Debug("cannot write an event to the client", "error", err)
		w.Failed = true
		return false
	}
	w.Spoke = time.Now()
	return true
}
