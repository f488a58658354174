package transport

import (
	"crypto/sha256"
	"hash"
	"hash/maphash"
	"io"
	"sync/atomic"
	"time"
)

// SmallBody is the size in bytes up to which a server with authentication reads anybody's body. That
// memory is part of connCost and requestCost.
const SmallBody = 16 << 10

// unauthenticatedOwner owns all unauthenticated bodies in Config.Memory. No access key contains a slash.
const unauthenticatedOwner = "/unproven"

// receive reads a request's body into c.body, and sets c.Body or c.DroppedHash. The caller must call
// releaseBody. The errors are those of readBody.
//
// A signature covers the body, and access key ids are not secret. So a body uses a key's share only
// if its sender has already signed correctly with that key.
//
// Any other body above SmallBody gets memory from the share of the client's address, provided that Config.Screen finds its
// headers plausible. A body that gets no memory is dropped, and only its hash is kept. That request is refused, but its signature
// can still authenticate the connection, so that the client's retry gets the key's share.
func (s *Server) receive(c *Request, r bodyReader, length int64) (err error) {
	b := &c.body
	switch {
	case s.guard == nil || length == 0 || length > int64(s.cfg.MaxBody):
		err = s.readBody(c.Client, r, length, b)
	case 0 < length && length <= SmallBody:
		err = s.readUnauthenticated(c, r, length, b, false)
	default:
		key := s.cfg.Screen(c)
		if key != "" && (key == c.peer.authenticatedKey() || s.retries.take(key, c)) {
			c.peer.markAuthenticated(key)
			b.owner = key
			err = s.readBody(c.Client, r, length, b)
			break
		}
		c.peer.declare(length)
		err = s.readUnauthenticated(c, r, length, b, key != "")
	}
	if c.DroppedHash == nil {
		c.Body = b.bytes
	}
	return err
}

// readUnauthenticated reads a body without ever waiting for memory. If grow is set, the buffer grows as bytes
// arrive, within the share of the client's address. If the body does not fit, readUnauthenticated keeps only
// its hash, which is enough to verify the signature.
func (s *Server) readUnauthenticated(c *Request, r bodyReader, length int64, b *body, grow bool) error {
	b.bytes = GetBuffer(SmallBody)
	var dropped hash.Hash
	pace := s.newPace()
	for total := 0; int64(total) != length; {
		if len(b.bytes) == cap(b.bytes) && (dropped != nil || !grow || !s.growUnauthenticated(c, b)) {
			if dropped == nil {
				dropped = sha256.New()
			}
			dropped.Write(b.bytes)
			s.releaseBody(b)
			b.bytes = GetBuffer(SmallBody)
		}
		_ = r.SetReadDeadline(pace.deadline(total))
		n, err := r.Read(b.bytes[len(b.bytes):cap(b.bytes)])
		b.bytes = b.bytes[:len(b.bytes)+n]
		c.peer.charge(-n*byteCost, 0) // the bytes have left the connection's buffers
		total += n
		if total > s.cfg.MaxBody {
			return errBodyTooLarge
		}
		if err == io.EOF && int64(total) >= length {
			break
		}
		if err != nil {
			return err
		}
	}
	if dropped != nil {
		dropped.Write(b.bytes)
		c.DroppedHash = dropped.Sum(nil)
	}
	_ = r.SetReadDeadline(time.Time{})
	return nil
}

// growUnauthenticated moves a body to the next larger buffer, and reports whether there was memory for it.
func (s *Server) growUnauthenticated(c *Request, b *body) bool {
	size := BufferSize(cap(b.bytes) + 1)
	if sizeClass(int(size)) == len(bufferSizes) {
		return false
	}
	if c.peer != nil && c.peer.allowance == s.guard.turns.unknown && !s.unauthenticated.Has(s.unauthenticated.Size/4) {
		return false // the last quarter is for known addresses
	}
	b.owner, b.source = unauthenticatedOwner, sourceOf(c.From.Addr())
	if !s.unauthenticated.For(b.source).TryAcquire(size - b.unauthenticated) {
		return false
	}
	b.unauthenticated = size
	if !s.cfg.Memory.For(b.owner).TryAcquire(size - b.held) {
		return false
	}
	b.held = size
	b.bytes = moveBuffer(b.bytes, int(size))
	return true
}

// MarkAuthenticated records that the request has a valid signature of this access key. From then on, the body,
// the answer and the connection use the key's shares.
func (c *Request) MarkAuthenticated(key string) {
	c.Owner = key
	c.peer.markAuthenticated(key)
	if s, b := c.server, &c.body; b.unauthenticated > 0 && b.held <= firstRead && s.cfg.Memory.For(key).TryAcquire(b.held) {
		// A larger body stays in its address's share, because it has reserved nothing from Server.large.
		s.cfg.Memory.For(b.owner).Release(b.held)
		s.unauthenticated.For(b.source).Release(b.unauthenticated)
		b.owner, b.unauthenticated = key, 0
	}
	if c.DroppedHash != nil {
		c.server.retries.expect(key, c)
	}
}

// serve answers a request, and informs the guard if the request had no valid signature.
func (s *Server) serve(c *Request) (reply Reply) {
	if c.ForSite {
		reply = s.cfg.Site.Respond(c)
	} else {
		reply = s.cfg.Serve(c)
	}
	if c.Owner == "" {
		c.peer.charge(0, refusalWork)
	}
	if c.Owner == "" && c.ForSite && c.peer.isUnauthenticated() {
		// Pay now, because one read can bring hundreds of requests for a large public file.
		c.peer.charge(0, len(reply.Body))
		c.peer.awaitTurn()
	}
	return reply
}

// retries remembers correctly signed requests whose bodies were dropped. An SDK may retry on a new connection, which is still
// unauthenticated. The retry has the same random invocation id, which nobody else can guess, so that id authenticates the new
// connection, once. A newer entry may replace an older one, whose retry is then treated like a first attempt.
type retries struct {
	seed maphash.Seed
	sums [4096]atomic.Uint64
}

// place returns the entry of a request and its value, or nil if the request has no invocation id.
func (r *retries) place(key string, c *Request) (*atomic.Uint64, uint64) {
	id := c.Header.Get("Amz-Sdk-Invocation-Id")
	if id == "" {
		return nil, 0
	}
	sum := maphash.Comparable(r.seed, [2]string{key, id})
	return &r.sums[sum%uint64(len(r.sums))], sum
}

func (r *retries) expect(key string, c *Request) {
	if entry, sum := r.place(key, c); entry != nil {
		entry.Store(sum)
	}
}

func (r *retries) take(key string, c *Request) bool {
	entry, sum := r.place(key, c)
	return entry != nil && entry.CompareAndSwap(sum, 0)
}
