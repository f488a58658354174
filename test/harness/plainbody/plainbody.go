// Package plainbody works around a bug in the AWS SDK for Go, for tests that do not retry.
//
// The SDK (smithy-go 1.28) closes a request's body when the answer's header arrives. If net/http
// has not reached the end of the body by then, the body's WriteTo returns EOF, and net/http closes
// the connection. A client that is still reading a large answer then fails with "use of closed
// network connection". Retries hide the bug.
package plainbody

import (
	"io"
	"net/http"
)

// Doer is the interface that the SDK needs from an HTTP client.
type Doer interface {
	Do(*http.Request) (*http.Response, error)
}

// Client returns a client that sends bodies without WriteTo.
func Client(c Doer) Doer { return client{c} }

type client struct{ Doer }

func (c client) Do(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		r.Body = struct{ io.ReadCloser }{r.Body}
	}
	return c.Doer.Do(r)
}
