package input

import (
	"bytes"
	"errors"
	"io"
	"time"
)

// How long the reader waits for the next lines of a pipe, if they can change the meaning of the lines so far.
const (
	patience     = 500 * time.Millisecond
	longPatience = 5 * time.Second // the lines so far may be only a report's title
)

var errIdle = errors.New("no input in time")

// A timedReader adds a deadline to a reader that has none, such as stdin.
type timedReader struct {
	in       io.Reader
	deadline <-chan time.Time // nil for none
	stop     <-chan struct{}  // ends the wait for a deadline early

	pending chan struct{} // closed when the read in the background has set rest and err
	rest    []byte
	err     error
}

// Read returns errIdle at the deadline. Its goroutine then stays until input arrives, and the next Read takes that input.
func (r *timedReader) Read(p []byte) (int, error) {
	if r.pending == nil && len(r.rest) == 0 && r.err == nil {
		if r.deadline == nil {
			return r.in.Read(p)
		}
		r.pending = make(chan struct{})
		go func() {
			defer close(r.pending)
			b := make([]byte, 4<<10)
			n, err := r.in.Read(b)
			r.rest, r.err = b[:n], err
		}()
	}
	if r.pending != nil {
		select {
		case <-r.pending:
			r.pending = nil
		case <-r.deadline:
			return 0, errIdle
		case <-r.stop:
			return 0, errIdle
		}
	}
	if len(r.rest) == 0 {
		return 0, r.err
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// peekWithin is peekUntil with a bound on the wait for a pipe.
func (f *file) peekWithin(wait time.Duration, enough func([]byte) bool) ([]byte, error) {
	if !f.isRegular {
		f.timed.deadline, f.timed.stop = time.After(wait), f.Stop
		defer func() { f.timed.deadline, f.timed.stop = nil, nil }()
	}
	return f.peekUntil(enough)
}

// sample returns the next bytes, and the reason why there are no more: io.EOF, errIdle, a full buffer or a failure.
func (f *file) sample(wait time.Duration) ([]byte, error) {
	return f.peekWithin(wait, func([]byte) bool { return false })
}

// isIdle reports whether a pipe neither ends nor brings another line in time.
func (f *file) isIdle() bool {
	_, err := f.peekWithin(patience, func(b []byte) bool { return hasLine(bytes.TrimLeft(b, "\r\n")) })
	return err == errIdle
}

func hasLine(b []byte) bool { return bytes.ContainsAny(b, "\r\n") }

// firstLine returns the first line that is not blank, without the white space around it.
func firstLine(b []byte) []byte {
	b = bytes.TrimSpace(b)
	if i := bytes.IndexAny(b, "\r\n"); i >= 0 {
		return bytes.TrimSpace(b[:i])
	}
	return b
}
