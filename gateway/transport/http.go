package transport

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/stream"
)

const (
	exposedHeaders = "x-amzn-RequestId,x-amzn-ErrorType,x-amz-request-id,x-amz-id-2,x-amzn-ErrorMessage,Date"
	preflightAge   = "172800"

	// AccessDenied answers a request that names no operation.
	AccessDenied    = "<AccessDeniedException>\n  <Message>Unable to determine service/operation name to be authorized</Message>\n</AccessDeniedException>\n"
	xmlMissingToken = "<MissingAuthenticationTokenException>\n  <Message>Missing Authentication Token</Message>\n</MissingAuthenticationTokenException>\n"
)

// Header provides the header fields of a request.
type Header interface {
	Get(name string) string // name must be in canonical form
	// Append implements sigv4.Fields.
	Append(dst, name []byte, i int) ([]byte, bool)
}

// Request is a request whose body has been read, and the buffer of its answer.
type Request struct {
	server  *Server
	peer    *peer           // nil without authentication
	quick   *quickConn      // nil unless the request is on the quick path
	body    body            // the memory of Body
	Client  context.Context // ends when the client disconnects, except on the quick path
	Started time.Time
	Pause   time.Duration  // for how long the connection had no request before this one
	From    netip.AddrPort // the other end of the connection; zero if that is not TCP
	Header  Header
	Method  string
	Path    string // not decoded
	Query   string // the URL's raw query
	Body    []byte
	ID      [16]byte // the request id
	ForSite bool     // Config.Site serves the request

	// DroppedHash is the SHA-256 of a body that got no memory, or nil. If it is set, Body is nil, and
	// Config.Serve must refuse the request.
	DroppedHash []byte
	Owner       string // the access key that MarkAuthenticated has recorded, or ""

	Events *Events // if set, replaces the Reply; the quick path does not support it
	Out    []byte  // the answer's body; starts empty, may be replaced
	// held and large are the bytes that the answer has reserved from
	// Config.Memory and Server.large.
	held, large int64
	// MemoryPart names the part of the owner's share that pays for the response. It must not change after Reserve.
	MemoryPart string
}

// Host returns the host, with any port, that the client has asked for.
func (c *Request) Host() string {
	host, _ := c.Header.Append(nil, []byte("host"), 0)
	return string(host)
}

// IsTLS reports whether the request came over TLS that this server terminates. It trusts no header, and not the scheme of an
// HTTP/2 request. Without authentication it always returns false, because only policies need the result.
func (c *Request) IsTLS() bool { return c.peer != nil && c.peer.hasTLS }

type Reply struct {
	Status      int
	ContentType string // "" for none
	Body        []byte
	Fields      []Field // further header fields
}

// Field is a header field of an answer. The quick path does not escape it, so it must not contain
// text from the client.
type Field struct{ Name, Value string }

// serveRequest answers a request, or returns the event stream that answers it.
func (s *Server) serveRequest(w http.ResponseWriter, r *http.Request, p *peer, forSite bool) *Events {
	started := time.Now()
	id := newRequestID()
	h := w.Header()
	setIDs(h, id)
	h["Date"] = []string{string(s.cfg.AppendDate(nil))}
	// allowed means that the request comes from a web page whose origin the operator has listed.
	allowed := !forSite && s.setCORS(h, r)

	// Without authentication, any web page that a user visits could otherwise call the API through the user's browser.
	if s.cfg.Screen == nil && !forSite && !allowed && s.isFromForeignPage(r) {
		s.finish(w, r, foreignPageRefusal(r))
		s.cfg.Metrics.Observe("none", "ForeignOrigin", started)
		return nil
	}
	if r.Method == http.MethodOptions && allowed {
		servePreflight(h, r)
		s.finish(w, r, Reply{Status: http.StatusOK})
		return nil
	}
	// Most APIs use only POST, with a header X-Amz-Target that makes a browser send a CORS preflight first. Lambda's API and the
	// query protocol use other methods too, and have no such header. So their requests are refused if they come from a web page
	// that is not allowed.
	refused := r.Method != http.MethodPost
	if IsLambda(sentPath(r), httpFields{r}) {
		refused = !allowed && r.Header.Get("Origin") != ""
	} else if r.Method == http.MethodGet && sentPath(r) == "/" && HasQueryAction(r.URL.RawQuery, httpFields{r}) {
		// A page's request for an image has no Origin, but has Sec-Fetch-Site. The response can contain a secret, so no cache may
		// keep it.
		refused = !allowed && (r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "")
		h.Set("Cache-Control", "no-store")
	}
	c := &Request{server: s, peer: p, Client: r.Context(), Started: started, Header: httpFields{r}, Method: r.Method, Path: sentPath(r), Query: r.URL.RawQuery, ID: id, ForSite: forSite}
	if refused && !forSite {
		answer, other := RefuseOtherService(c)
		switch {
		case other:
			s.discardBody(w, r, p) // such as an object for S3
		case isSigned(r):
			answer = Reply{Status: http.StatusForbidden, Body: []byte(AccessDenied)}
		default:
			answer = Reply{Status: http.StatusForbidden, Body: []byte(xmlMissingToken)}
		}
		s.finish(w, r, answer)
		s.cfg.Metrics.Observe("none", "BadMethod", started)
		return nil
	}

	b := &c.body
	// Until the body is read, it can occupy this much of the connection's flow-control window. See maxUnread.
	if r.ProtoMajor == 2 {
		b.window = streamWindow
		if r.ContentLength >= 0 {
			b.window = min(r.ContentLength, streamWindow)
		}
	}
	defer s.releaseBody(b)
	c.From, _ = netip.ParseAddrPort(r.RemoteAddr)
	if q, ok := r.Context().Value(connKey{}).(*quickConn); ok {
		c.Pause = q.idle.takeEnded()
	}
	if p.isUnauthenticated() && r.ProtoMajor == 1 {
		p.inBody.Store(true)
		defer p.inBody.Store(false)
	}
	if err := s.receive(c, httpBody{r.Body, http.NewResponseController(w)}, r.ContentLength); err != nil {
		s.releaseBody(b)
		if errors.Is(err, errBodyTooLarge) {
			s.discardBody(w, r, p)
		}
		s.refuseBody(w, r, err, started)
		return nil
	}
	defer c.freeAnswer()
	if answer := s.serve(c); c.Events == nil {
		s.finish(w, r, answer)
	}
	c.Body = nil
	return c.Events
}

func (c *Request) freeAnswer() {
	PutBuffer(c.Out)
	c.Out = nil
	c.server.cfg.Memory.For(c.Owner).Part(c.MemoryPart).Release(c.held)
	c.server.large.For(c.Owner).Part(c.MemoryPart).Release(c.large)
	c.held, c.large = 0, 0
}

// Reserve makes room in c.Out for about n bytes. Operations must call it before
// they build a large answer. Reserve calls ctx only if it must wait.
func (c *Request) Reserve(ctx func() context.Context, n int) error {
	if n <= cap(c.Out) {
		return nil
	}
	c.freeAnswer() // waiting while holding memory could deadlock
	if n > firstRead {
		need := min(BufferSize(n), c.server.large.Size)
		if err := c.server.acquire(ctx, c.server.large.For(c.Owner).Part(c.MemoryPart), need); err != nil {
			return err
		}
		c.large = need
	}
	need := min(BufferSize(n), c.server.cfg.Memory.Size)
	if err := c.server.acquire(ctx, c.server.cfg.Memory.For(c.Owner).Part(c.MemoryPart), need); err != nil {
		return err
	}
	c.held = need
	c.Out = GetBuffer(n)
	return nil
}

// HasRoom reports whether a large answer of n bytes could be reserved without waiting.
func (c *Request) HasRoom(n int) bool {
	return c.server.large.For(c.Owner).Part(c.MemoryPart).Has(min(BufferSize(n), c.server.large.Size))
}

// maxDiscarded limits discardBody, as a multiple of Config.MaxBody.
const maxDiscarded = 4

// discardBody reads the rest of a refused body. Many HTTP/1.1 clients read the answer only after they
// have sent everything. If the server closed the connection earlier, they would see a reset and retry.
func (s *Server) discardBody(w http.ResponseWriter, r *http.Request, p *peer) {
	limit := maxDiscarded * s.cfg.MaxBody
	awaitsContinue := r.ContentLength > 0 && r.Header.Get("Expect") != ""
	if r.ProtoMajor != 1 || r.ContentLength > int64(limit) || awaitsContinue {
		return
	}
	p.declare(r.ContentLength)
	buf, pace, rc := GetBuffer(SmallBody), s.newPace(), http.NewResponseController(w)
	defer PutBuffer(buf)
	for total := 0; total <= limit; {
		_ = rc.SetReadDeadline(pace.deadline(total))
		n, err := r.Body.Read(buf[:cap(buf)])
		p.charge(-n*byteCost, 0) // the bytes have left the connection's buffers
		total += n
		if err != nil {
			return
		}
	}
}

func (s *Server) refuseBody(w http.ResponseWriter, r *http.Request, err error, started time.Time) {
	code := "BodyFailed"
	switch {
	case errors.Is(err, errBodyTooLarge):
		// Like AWS, send no body, no request id and no Content-Length.
		code = "BodyTooLarge"
		h := w.Header()
		clear(h)
		h["Content-Type"] = nil
		w.WriteHeader(http.StatusRequestEntityTooLarge)
		_ = http.NewResponseController(w).Flush() // forces chunked encoding
	case errors.Is(err, stream.Throttled):
		code = kinesis.CodeServiceUnavailable
		w.Header().Set("Connection", "close")
		s.finish(w, r, refusal(r.Header.Get("Content-Type")))
	default:
		// The client is too slow or has disconnected, so abort without an answer.
		s.cfg.Metrics.Observe("none", code, started)
		panic(http.ErrAbortHandler)
	}
	s.cfg.Metrics.Observe("none", code, started)
}

// finish writes an answer. The write deadline grows with the answer's length,
// and disconnects a client that stops reading.
func (s *Server) finish(w http.ResponseWriter, r *http.Request, a Reply) {
	h := w.Header()
	if a.ContentType == "" {
		h["Content-Type"] = nil // keeps net/http from guessing the type
	} else {
		h["Content-Type"] = []string{a.ContentType}
	}
	for _, f := range a.Fields {
		h.Set(f.Name, f.Value)
	}
	if a.Status != http.StatusNoContent {
		h["Content-Length"] = []string{strconv.Itoa(len(a.Body))}
	}
	rc := http.NewResponseController(w)
	_ = rc.SetWriteDeadline(s.newPace().deadline(len(a.Body)))
	w.WriteHeader(a.Status)
	_, err := w.Write(a.Body)
	if r.ProtoMajor < 2 {
		// Flush, then clear the deadline for the connection's next request. In
		// HTTP/2 the deadline ends with the stream.
		if err == nil {
			err = rc.Flush()
		}
		_ = rc.SetWriteDeadline(time.Time{})
	}
	if err != nil {
		s.cfg.Log.Debug("cannot write the response to the client", "error", err)
	}
}

// MediaType returns a Content-Type without its parameters.
func MediaType(s string) string {
	s, _, _ = strings.Cut(s, ";")
	return strings.TrimSpace(s)
}

// FormatOf returns the format of a media type, JSON for an unknown type.
func FormatOf(contentType string) kinesis.Format {
	if contentType == kinesis.CBOR.ContentType() {
		return kinesis.CBOR
	}
	return kinesis.JSON
}

// refusal returns the Busy error in the request's format.
func refusal(contentType string) Reply { return errorReply(Busy(), contentType) }

func errorReply(e *kinesis.Error, contentType string) Reply {
	format := FormatOf(MediaType(contentType))
	a := Reply{Status: e.Status, ContentType: format.ContentType(), Body: e.AppendBody(nil, format)}
	if MediaType(contentType) == DynamoDBType {
		return a.WithChecksum()
	}
	return a
}

// IsLambda reports whether a request is for Lambda's API, whose paths begin with a date, as in /2015-03-31/functions.
func IsLambda(path string, h Header) bool {
	return len(path) > 12 && path[:3] == "/20" && path[5] == '-' && path[8] == '-' && path[11] == '/' && h.Get("X-Amz-Target") == ""
}

// HasQueryAction reports whether a request names its operation in the URL, as AWS's query protocol allows.
func HasQueryAction(query string, h Header) bool {
	return (strings.HasPrefix(query, "Action=") || strings.Contains(query, "&Action=")) && h.Get("X-Amz-Target") == ""
}

// isSigned reports whether a request claims to be signed.
func isSigned(r *http.Request) bool {
	return r.Header.Get("Authorization") != "" || r.URL.Query().Has("X-Amz-Algorithm")
}

// newRequestID returns a random UUID. The runtime seeds the generator per
// process, so the ids of different gateways do not collide.
func newRequestID() (id [16]byte) {
	binary.LittleEndian.PutUint64(id[:8], rand.Uint64())
	binary.LittleEndian.PutUint64(id[8:], rand.Uint64())
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id
}

// FormatID returns an id in the form 8-4-4-4-12.
func FormatID(id [16]byte) string { return string(appendID(nil, id)) }

func appendID(dst []byte, id [16]byte) []byte {
	var s [36]byte
	hex.Encode(s[0:8], id[0:4])
	hex.Encode(s[9:13], id[4:6])
	hex.Encode(s[14:18], id[6:8])
	hex.Encode(s[19:23], id[8:10])
	hex.Encode(s[24:], id[10:])
	s[8], s[13], s[18], s[23] = '-', '-', '-', '-'
	return append(dst, s[:]...)
}

// setIDs sets the two ids that every answer carries, in AWS's spelling.
func setIDs(h http.Header, id [16]byte) {
	h["x-amzn-RequestId"] = []string{FormatID(id)}
	h["x-amz-id-2"] = []string{string(appendExtendedID(nil))}
}

func appendExtendedID(dst []byte) []byte {
	var extended [72]byte
	for i := 0; i < len(extended); i += 8 {
		binary.LittleEndian.PutUint64(extended[i:], rand.Uint64())
	}
	return base64.StdEncoding.AppendEncode(dst, extended[:])
}

// setCORS reports whether the request has an allowed origin, and if so sets the CORS headers.
func (s *Server) setCORS(h http.Header, r *http.Request) bool {
	origin := r.Header.Get("Origin")
	switch {
	case origin == "":
		return false
	case slices.Contains(s.cfg.CORSOrigins, "*"):
		origin = "*"
	case slices.Contains(s.cfg.CORSOrigins, origin):
		h.Set("Vary", "Origin")
	default:
		return false
	}
	h.Set("Access-Control-Allow-Origin", origin)
	if r.Method != http.MethodOptions {
		h.Set("Access-Control-Expose-Headers", exposedHeaders)
	}
	return true
}

func servePreflight(h http.Header, r *http.Request) {
	delete(h, "x-amz-id-2")
	if v := r.Header.Get("Access-Control-Request-Headers"); v != "" {
		h.Set("Access-Control-Allow-Headers", v)
	}
	if v := r.Header.Get("Access-Control-Request-Method"); v != "" {
		h.Set("Access-Control-Allow-Methods", v)
	}
	h.Set("Access-Control-Max-Age", preflightAge)
}

// httpFields adapts a net/http request to Header.
type httpFields struct{ *http.Request }

func (f httpFields) Get(name string) string { return f.Header.Get(name) }

// Append implements sigv4.Fields. net/http stores Host and Content-Length in
// fields of their own.
func (f httpFields) Append(dst, name []byte, i int) ([]byte, bool) {
	switch string(name) {
	case "host":
		return append(dst, f.Host...), i == 0
	case "content-length":
		if i == 0 && f.ContentLength >= 0 {
			return strconv.AppendInt(dst, f.ContentLength, 10), true
		}
		return dst, false
	}
	values := f.Header[textproto.CanonicalMIMEHeaderKey(string(name))]
	if i >= len(values) {
		return dst, false
	}
	return append(dst, values[i]...), true
}

// sentPath returns the undecoded path from the request line.
func sentPath(r *http.Request) string {
	if path, _, _ := strings.Cut(r.RequestURI, "?"); strings.HasPrefix(path, "/") {
		return path
	}
	return r.URL.EscapedPath() // the request line has an absolute URL
}

// Busy returns the error for a request that gets no memory for its body or
// answer.
func Busy() *kinesis.Error {
	e := kinesis.ServiceUnavailable()
	e.Message = "Too many bytes of requests are in flight. An operator can raise the gateway's --max-in-flight, or add a gateway."
	return e
}
