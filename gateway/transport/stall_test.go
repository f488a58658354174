package transport

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// The pipe ignores deadlines, like the HTTP/2 stream of a frozen process.
func TestStallWatchTellsSlowFromPaused(t *testing.T) {
	const pieces = 10
	errPaused := errors.New("paused")
	for accepted, want := range map[int]error{pieces: nil, pieces / 2: errPaused} {
		synctest.Test(t, func(t *testing.T) {
			client, socket := io.Pipe()
			go func() {
				for range accepted {
					time.Sleep(4 * time.Second)
					_, _ = io.CopyN(io.Discard, client, PieceSize)
				}
			}()
			watch := stallWatch{rc: http.NewResponseController(httptest.NewRecorder()), socket: socket, threshold: 5 * time.Second}
			watch.check = func(s Stall) error {
				if s.Paused {
					return errPaused
				}
				return nil
			}
			watch.start(time.Now(), time.Now().Add(time.Hour))
			err := watch.write(socket, make([]byte, pieces*PieceSize))
			if reason := watch.stop(); reason != want || (err == nil) != (want == nil) {
				t.Errorf("the client read %d pieces: reason %v, error %v", accepted, reason, err)
			}
		})
	}
}
