package transport

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"shardstream/internal/membudget"
	"shardstream/stream"
)

// bufferSizes lists the sizes of pooled buffers. A body gets a buffer above
// firstRead only after firstRead bytes have arrived, so a declared length alone
// allocates little memory.
var bufferSizes = [...]int{16 << 10, 64 << 10, 128 << 10, 256 << 10, 512 << 10, firstRead, 4 << 20, 16 << 20}

// firstRead is the size in bytes above which a body counts as large. A record of 1 MiB in base64
// stays below this size.
const firstRead = 3 << 19

var bufferPools [len(bufferSizes)]sync.Pool

// sizeClass returns the index of the smallest buffer size for n bytes, or
// len(bufferSizes) if none is large enough.
func sizeClass(n int) int {
	class, _ := slices.BinarySearch(bufferSizes[:], n)
	return class
}

// GetBuffer returns an empty buffer with room for n bytes. Release it with
// PutBuffer.
func GetBuffer(n int) []byte {
	class := sizeClass(n)
	if class == len(bufferSizes) {
		return make([]byte, 0, n)
	}
	if b, ok := bufferPools[class].Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, bufferSizes[class])
}

// PutBuffer returns a buffer to its pool. The caller must not use the buffer
// afterwards.
func PutBuffer(b []byte) {
	// Round the capacity down to a class, because append may have grown the
	// buffer.
	class := sizeClass(cap(b)+1) - 1
	if class < 0 {
		return
	}
	b = b[:0]
	bufferPools[class].Put(&b)
}

var (
	errBodyTooLarge = errors.New("body too large")
	errSlowBody     = errors.New("body arrived too slowly")
)

// largeBudget returns how many bytes all bodies above firstRead may hold
// together. Slow clients can hold that memory for minutes, so the rest stays
// free for smaller requests.
func largeBudget(all int64, maxBody int) int64 {
	return min(all, max(BufferSize(maxBody), all/4*3))
}

// BufferSize returns the memory that GetBuffer(n) takes.
func BufferSize(n int) int64 {
	if class := sizeClass(n); class < len(bufferSizes) {
		return int64(bufferSizes[class])
	}
	return int64(n)
}

// body is a request's body. held and large are the bytes that it has reserved
// from Config.Memory and Server.large.
type body struct {
	bytes []byte
	held  int64
	large int64
	owner string // whose shares those bytes count against
	// unauthenticated is the bytes that the body has reserved from the share of source in Server.unauthenticated.
	unauthenticated int64
	source          string
	// window is how many bytes of an HTTP/2 connection's window the body can use while the server is
	// not reading. The value is 0 for HTTP/1.1.
	window int64
}

func (s *Server) releaseBody(b *body) {
	PutBuffer(b.bytes)
	b.bytes = nil
	s.cfg.Memory.For(b.owner).Release(b.held)
	s.large.For(b.owner).Release(b.large)
	s.unauthenticated.For(b.source).Release(b.unauthenticated)
	b.held, b.large, b.unauthenticated = 0, 0, 0
}

type bodyReader interface {
	io.Reader
	SetReadDeadline(time.Time) error
}

// httpBody adapts a net/http request to bodyReader.
type httpBody struct {
	io.Reader
	*http.ResponseController
}

// readBody reads the whole body into a pooled buffer. length is the declared length, or -1 if it is unknown. The caller must call
// releaseBody, even after an error. The error is errBodyTooLarge, errSlowBody, Kind Throttled if no memory is free, or the
// connection's error.
//
// A body of known length starts in a buffer of at most firstRead bytes. If it is larger, it moves to a buffer of its full size
// once the first one is full. A body of unknown length starts in the smallest buffer, and moves to one of firstRead bytes, and
// then to one of Config.MaxBody. Each buffer is reserved from Config.Memory, and one above firstRead also from Server.large.
func (s *Server) readBody(ctx context.Context, r bodyReader, length int64, b *body) error {
	limit := s.cfg.MaxBody
	if length > int64(limit) {
		return errBodyTooLarge
	}
	if length == 0 {
		return nil
	}
	want := min(limit, bufferSizes[0])
	if length > 0 {
		want = int(length)
	}
	if length > firstRead {
		// Reserve all that the body needs before it holds any memory. Otherwise large
		// bodies could block each other.
		n := min(BufferSize(int(length)), s.large.Size)
		if err := s.acquireFor(ctx, b, s.large, n); err != nil {
			return err
		}
		b.large = n
	}
	pace := s.newPace()
	if err := s.growBody(ctx, b, min(want, firstRead)); err != nil {
		return err
	}
	var err error
	for length < 0 || len(b.bytes) < int(length) {
		if len(b.bytes) == cap(b.bytes) {
			if len(b.bytes) >= limit {
				// The body has reached the limit, so one more byte makes it too large.
				var one [1]byte
				n, e := io.ReadFull(r, one[:])
				if n > 0 {
					err = errBodyTooLarge
				} else if e != io.EOF {
					err = e
				}
				break
			}
			next := min(limit, firstRead)
			switch {
			case length > 0:
				next = max(want, cap(b.bytes)+1)
			case cap(b.bytes) >= firstRead:
				next = limit
				// Don't wait: the body already holds memory that others may wait for.
				n := min(BufferSize(limit), s.large.Size)
				if !s.large.For(b.owner).TryAcquire(n) {
					return stream.Errorf(stream.Throttled, "gateway.readBody", "no room for a body of unknown length")
				}
				b.large = n
			}
			if err = s.growBody(ctx, b, next); err != nil {
				break
			}
		}
		// Extend the deadline as bytes arrive, so that only slow senders time out.
		// Ignore the error, because not every ResponseWriter supports deadlines.
		_ = r.SetReadDeadline(pace.deadline(len(b.bytes)))
		room := b.bytes[len(b.bytes):min(cap(b.bytes), len(b.bytes)+256<<10)]
		n, e := r.Read(room)
		b.bytes = b.bytes[:len(b.bytes)+n]
		if e == io.EOF && int64(len(b.bytes)) >= length {
			break
		}
		if e != nil {
			err = e
			break
		}
	}
	switch {
	case err == nil && len(b.bytes) > limit:
		err = errBodyTooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = errSlowBody
	}
	if err == nil {
		// Clear the deadline, or net/http's background read would time out and
		// cancel the request.
		_ = r.SetReadDeadline(time.Time{})
	}
	return err
}

// acquire reserves n bytes from a budget, waiting up to RequestTimeout. It
// calls ctx only if it must wait.
func (s *Server) acquire(ctx func() context.Context, b membudget.Share, n int64) error {
	if b.TryAcquire(n) {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx(), s.cfg.RequestTimeout)
	defer cancel()
	return b.Acquire(waiting, n)
}

// acquireFor acquires memory for a body that has unread bytes. It fails instead of waiting if the
// waiting bodies could then use more than maxUnread.
func (s *Server) acquireFor(ctx context.Context, b *body, from *membudget.Budget, n int64) error {
	if from.For(b.owner).TryAcquire(n) {
		return nil
	}
	if !s.unread.For(b.owner).TryAcquire(b.window) {
		return stream.Errorf(stream.Throttled, "gateway.readBody", "too many bodies wait for memory")
	}
	defer s.unread.For(b.owner).Release(b.window)
	return s.acquire(func() context.Context { return ctx }, from.For(b.owner), n)
}

// growBody moves the body to a buffer with room for n bytes.
func (s *Server) growBody(ctx context.Context, b *body, n int) error {
	need := min(BufferSize(n), s.cfg.Memory.Size)
	if err := s.acquireFor(ctx, b, s.cfg.Memory, need-b.held); err != nil {
		return err
	}
	b.held = need
	b.bytes = moveBuffer(b.bytes, n) // allocate only after acquire, because any number of requests may be waiting
	return nil
}

// moveBuffer copies b, which may be nil, to a buffer with room for n bytes, and releases b.
func moveBuffer(b []byte, n int) []byte {
	larger := append(GetBuffer(n), b...)
	PutBuffer(b)
	return larger
}

// pace computes transfer deadlines from a grace period and a minimum rate in
// bytes per second.
type pace struct {
	start time.Time
	grace time.Duration
	rate  int
}

func (s *Server) newPace() pace {
	// Connection deadlines use the local clock, not the cluster's time.
	return pace{start: time.Now(), grace: s.cfg.BodyGrace, rate: s.cfg.BodyRate}
}

func (p pace) deadline(n int) time.Time {
	return p.start.Add(p.grace + time.Duration(n)*time.Second/time.Duration(p.rate))
}
