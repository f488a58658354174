package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
)

// TestResponsesShareAConnection alternates between both framings of a body, at sizes around that of the read buffer.
func TestResponsesShareAConnection(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if strings.HasSuffix(r.Header.Get("X-Amz-Target"), "Length") {
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		}
		w.Write(body[:len(body)/2])
		w.(http.Flusher).Flush()
		w.Write(body[len(body)/2:])
	}))
	defer server.Close()
	target, err := NewTarget(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	conn := target.NewConn()
	defer conn.Close()
	for _, size := range []int{0, 1, 200_000, 64 << 10, 10} {
		for _, op := range []string{"Chunks", "Length"} {
			sent := strings.Repeat(op, size)[:size]
			status, body, err := conn.Do(t.Context(), target.NewRequest(op, []byte(sent)))
			if err != nil || status != http.StatusOK || string(body) != sent || conn.net == nil {
				t.Fatalf("%s of %d bytes: status %d with %d bytes, connection %v: %v", op, size, status, len(body), conn.net, err)
			}
		}
	}
}
